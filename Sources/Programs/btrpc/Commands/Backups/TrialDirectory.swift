// SPDX-License-Identifier: Apache-2.0

private import Foundation
private import Glibc
internal import Trees

/// A temporary directory for the restored store of a trial. It is locked while the trial runs, so that the next trial
/// can remove what an interrupted one has left.
package struct TrialDirectory: Sendable {
  private static let prefix = "btrpc-trial-"

  package let path: String
  /// Keeps the lock. A negative number if the directory could not be opened.
  private let descriptor: CInt

  package var storePath: String { Self.storePath(in: self.path) }

  /// Creates a directory below `parent`.
  package init(in parent: String) throws {
    self.path = "\(parent)/\(Self.prefix)\(UUID().uuidString)"
    guard mkdir(self.path, 0o700) == 0 else {
      let reason: String = String(cString: strerror(errno))
      throw CommandFailure("cannot write to \(parent): \(reason); name another directory with --temporary")
    }
    self.descriptor = Self.open(self.path)
    // Another trial can have the lock for a moment, but does not remove a directory without a store. Some network
    // filesystems cannot lock directories; there, nothing is ever removed.
    while flock(self.descriptor, LOCK_EX) != 0, errno == EINTR {}
  }

  package func remove() {
    try? FileManager.default.removeItem(atPath: self.path)
    if self.descriptor >= 0 { close(self.descriptor) }
  }

  /// Removes the directories of this user's interrupted trials. Ignores errors: if they leave too little room, the next
  /// trial reports that.
  package static func removeAbandoned(in parent: String) {
    let names = (try? FileManager.default.contentsOfDirectory(atPath: parent)) ?? []
    for name in names where name.hasPrefix(Self.prefix) {
      let path = "\(parent)/\(name)"
      let directory = Self.open(path)
      guard directory >= 0 else { continue }
      defer { close(directory) }
      var status = stat()
      guard fstat(directory, &status) == 0, status.st_uid == geteuid(), flock(directory, LOCK_EX | LOCK_NB) == 0 else {
        continue
      }
      // A trial that has no store yet may be about to lock its directory.
      if access(Self.storePath(in: path), F_OK) == 0 { try? FileManager.default.removeItem(atPath: path) }
    }
  }

  private static func storePath(in directory: String) -> String { "\(directory)/store" }

  private static func open(_ path: String) -> CInt {
    Glibc.open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
  }
}
