// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
private import Glibc
internal import Mount

/// `btrpc mount --rescue`: moves the kept files that were set aside after a recovery to a folder of this machine.
struct KeptFilesRescue {
  let copies: [SetAsideCopy]
  let folder: String

  /// Prints the path of each file. A copy stays set aside unless all of its files were written.
  func run(asJSON: Bool) async throws {
    if self.copies.isEmpty {
      CommandOutput.printError("btrpc: no kept files of this directory are set aside")
    }
    let readable = self.copies.filter(\.isReadable)
    if !readable.isEmpty { try self.makeEmptyFolder() }
    var (paths, hasFailed) = ([String](), false)
    for copy in readable {
      let target = readable.count == 1 ? self.folder : "\(self.folder)/\(copy.number)"
      let results = try await LocalFile.onThread { try copy.decrypt(to: target) }
      for case (let path, let error?) in results {
        hasFailed = true
        CommandOutput.printError(Terminal.escaped("btrpc: \(path) was not written: \(Self.reason(error))"))
      }
      paths += results.filter { $0.error == nil }.map(\.path)
      if !hasFailed { try await LocalFile.onThread { try copy.remove() } }
    }
    if asJSON {
      try JSONOutput.print(paths)
    } else {
      for path in paths { try CommandOutput.printLine(Terminal.escaped(path)) }
    }
    if hasFailed { throw CommandFailure("some files were not written, and stay set aside") }
    guard readable.count == self.copies.count else {
      throw CommandFailure("files that were kept with other keys stay set aside; name their profile with --profile")
    }
  }

  private func makeEmptyFolder() throws {
    if mkdir(self.folder, 0o700) == 0 { return }
    guard errno == EEXIST else { throw BlocktreeError.localFile(self.folder, errno) }
    guard try LocalFile.list(self.folder).isEmpty else {
      throw CommandFailure("\(self.folder) is not empty; name a new folder with --to")
    }
  }

  private static func reason(_ error: any Error) -> String {
    guard let error = error as? OfflineStoreError else { return "\(error)" }
    return error == .diskFull ? "the disk is full" : "its copy is damaged"
  }
}
