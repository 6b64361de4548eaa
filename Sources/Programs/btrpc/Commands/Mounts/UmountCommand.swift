// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import FUSE
private import Glibc
internal import Mount

/// `btrpc umount`
struct UmountCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "umount",
    abstract: "Unmount folders that 'btrpc mount' has mounted.",
    discussion: """
      EXAMPLES:
        btrpc umount ~/projects
        btrpc umount --lazy ~/projects

      The command fails while a program uses the folder. With --force, data in open files may be lost.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(help: "Unmount even if programs are using it; they can still use their open files.")
  var lazy = false

  @Flag(help: "Unmount even if programs are using it; they will get errors.")
  var force = false

  @Argument(help: "Folders of this machine.", completion: .directory)
  var folders: [String]

  func validate() throws {
    if self.lazy, self.force { throw ValidationError("Choose --lazy or --force.") }
  }

  func run() async throws {
    let way: FUSEMount.UnmountMode = self.force ? .byForce : self.lazy ? .lazily : .whenUnused
    var hasFailed = false
    for folder in self.folders {
      do {
        let isComplete: Bool = try way != .whenUnused || Self.waitUntilStored(folder)
        let status = way == .whenUnused ? try? await MountStatusReport(of: folder) : nil
        try await FUSEMount.unmount(folder, ofType: DomainMount.type, way)
        guard isComplete else {
          throw CommandFailure("\(folder): unmounted, but some files were not stored as written; see the mount's log")
        }
        if let count = status?.uncopiedFileCount, count > 0 {
          CommandOutput.printError(
            Terminal.escaped("btrpc: warning: \(folder): \(count) files were still to be copied to this machine"))
        }
      } catch {
        FailureOutput.print(error)
        hasFailed = true
      }
    }
    if hasFailed { throw ExitCode.failure }
  }

  /// Waits until a mount with `--async` has stored the contents of closed files.
  ///
  /// - Returns: false if the mount has a failure to report.
  private static func waitUntilStored(_ folder: String) throws -> Bool {
    do { return try MountStatus.waitUntilStored(folder) } catch {
      // Ignore other errors: other filesystems cannot answer, and a process that has ended stores nothing more.
      guard error.errorNumber == EIO || error.errorNumber == ETIMEDOUT else { return true }
      throw CommandFailure("\(folder): some written data is not stored yet; try again, or use --lazy")
    }
  }
}
