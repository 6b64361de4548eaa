// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import FUSE
internal import FoundationEssentials
internal import Glibc
internal import Mount

/// A local folder at which a directory is mounted or will be.
struct MountFolder: Sendable {
  /// An absolute path without symbolic links.
  let path: String

  /// - Parameter advice: a hint for the user if the folder does not exist.
  init(_ folder: String, ifMissing advice: String? = nil) throws {
    guard let path = LocalFile.withPath(folder, { realpath($0, nil) }) else {
      let (code, reason) = (errno, String(cString: strerror(errno)))
      throw CommandFailure("\(folder): \(reason)\(code == ENOENT ? advice.map { "; \($0)" } ?? "" : "")")
    }
    defer { free(path) }
    // The list of mounts has paths as text.
    guard let text = String(validatingCString: path) else {
      throw CommandFailure("\(folder): the name of a mounted folder must be UTF-8")
    }
    self.path = text
  }

  /// - Parameter path: the path in the system's list of mounts.
  init(mounted path: String) { self.path = path }

  /// The log file of the mount; nil if no errors were written.
  var existingLogPath: String? {
    guard let path = try? self.logPath(makingDirectory: false), access(path, F_OK) == 0 else { return nil }
    return path
  }

  /// The path of the log file: one for each folder, in the ``stateDirectory``.
  func logPath(makingDirectory: Bool) throws -> String {
    let directory = Self.stateDirectory
    if makingDirectory {
      do {
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
      } catch {
        throw CommandFailure("\(directory): the directory for logs cannot be created; name a log file with --log")
      }
    }
    return "\(directory)/\(MountLog.fileName(forMountAt: self.path))"
  }

  /// `$XDG_STATE_HOME/blocktree` or `~/.local/state/blocktree`.
  static var stateDirectory: String {
    let environment = ProcessInfo.processInfo.environment
    var base = environment["XDG_STATE_HOME"] ?? ""
    if !base.hasPrefix("/") { base = "\(environment["HOME"] ?? Self.home)/.local/state" }
    return "\(base)/blocktree"
  }

  /// The user's home directory according to the system. A mount at the start of the machine has no `$HOME`.
  private static var home: String { getpwuid(getuid())?.pointee.pw_dir.map { String(cString: $0) } ?? "" }

  /// Unmounts on a signal. The first signal waits until no program uses the folder; the second unmounts it at once.
  func unmount(on signals: AsyncStream<Int32>, note: @escaping @Sendable (String) -> Void) async {
    var isFirst = true
    for await _ in signals {
      do {
        try await FUSEMount.unmount(self.path, ofType: DomainMount.type, isFirst ? .whenUnused : .byForce)
      } catch  where isFirst {
        note("\(error) It ends when no program uses it any more; interrupt again to end it at once.")
        try? await FUSEMount.unmount(self.path, ofType: DomainMount.type, .lazily)
      } catch {
        // After a lazy unmount, the folder cannot be found any more. Ending this process ends the mount.
        exit(1)
      }
      isFirst = false
    }
  }
}
