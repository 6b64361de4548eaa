// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Support

/// The local files that a command has written so far. The command must not overwrite its own output.
///
/// Files are identified as the disk does it. If the disk treats `A` and `a`, or two encodings of an accent, as the same
/// name, they are the same file here, too.
package final class OverwriteProtectedFiles: Sendable {
  private struct Written {
    var paths: [LocalFile.Identity: String] = [:]
    var spellings: WrittenSpellings = WrittenSpellings()
    var unchangedPaths: Set<[UInt8]> = []

    mutating func insert(_ path: String, _ identity: LocalFile.Identity) {
      self.paths[identity] = path
      self.spellings.insert(path)
    }

    /// The path under which the command has written an existing file.
    func formerPath(of path: String, _ identity: LocalFile.Identity) throws -> String? {
      try self.paths[identity] ?? self.spellings.twin(of: path, list: LocalFile.list)
    }
  }

  private let written: Mutex<Written> = Mutex(Written())

  package init() {}

  /// Writes a path with the given function, while other writes wait.
  ///
  /// - Throws: ``BlocktreeError`` with the reason `localFile` if this command has already written the existing file;
  ///   the errors of the function.
  func requireFirstWrite(_ path: String, _ write: () throws -> Void) throws {
    try self.written.withLock { written in
      if let present = Self.identity(path), let former = try written.formerPath(of: path, present) {
        throw BlocktreeError.wouldOverwriteOwnCopy(path, former)
      }
      try write()
      if let taken = Self.identity(path) { written.insert(path, taken) }
    }
  }

  /// Treats a file that needs no copy as written. Returns false if the command has already written its name.
  ///
  /// - Parameters:
  ///   - coversAllNames: false if the command may still give the file's other names to new files.
  ///   - adjust: sets the file's attributes. If it returns false, so does this method.
  func claimUnchanged(_ path: String, _ identity: LocalFile.Identity, coversAllNames: Bool, _ adjust: () -> Bool) throws
    -> Bool
  {
    try self.written.withLock { written in
      guard try written.spellings.twin(of: path, list: LocalFile.list) == nil,
        !coversAllNames || written.paths[identity] == nil, adjust()
      else { return false }
      if coversAllNames { written.paths[identity] = path }
      written.spellings.insert(path)
      written.unchangedPaths.insert(Array(path.utf8))
      return true
    }
  }

  private static func identity(_ path: String) -> LocalFile.Identity? {
    var status = stat()
    guard LocalFile.withPath(path, { lstat($0, &status) }) == 0 else { return nil }
    return LocalFile.Identity(
      device: UInt64(truncatingIfNeeded: status.st_dev), number: UInt64(truncatingIfNeeded: status.st_ino))
  }

  /// Whether this command has written the file at a path, or found it unchanged.
  package func contains(_ path: String) -> Bool {
    guard let identity = Self.identity(path) else { return false }
    return self.written.withLock { $0.paths[identity] != nil || $0.unchangedPaths.contains(Array(path.utf8)) }
  }

  /// Creates a directory that only its owner may change, or accepts an existing one. One created by this command is
  /// accepted only under the same name.
  ///
  /// - Parameter mode: the final mode. If all users may read the directory then, they may do so at once, because the
  ///   repetition of an interrupted copy leaves the permissions alone.
  /// - Returns: whether the directory is new.
  package func makeDirectory(_ path: String, mode: FileMode = 0o700) throws -> Bool {
    try self.written.withLock { written in
      let isNew = try LocalFile.makeDirectory(path, isPublic: mode.rawValue & 0o055 == 0o055)
      let identity = try LocalFile.describe(path).identity
      if !isNew, let former = try written.formerPath(of: path, identity), !former.utf8.elementsEqual(path.utf8) {
        throw BlocktreeError.wouldOverwriteOwnCopy(path, former)
      }
      written.insert(path, identity)
      return isNew
    }
  }
}

extension BlocktreeError {
  fileprivate static func wouldOverwriteOwnCopy(_ path: String, _ former: String) -> BlocktreeError {
    let isSame = path.utf8.elementsEqual(former.utf8)
    return BlocktreeError(
      code: .alreadyExists, reason: .localFile,
      message: isSame
        ? "\(path): this was just written, and is not overwritten; copy the second file to another directory"
        : "\(path): on this disk, the name equals \(former), which was just written; copy one of them elsewhere",
      metadata: ["path": path, "errno": "\(EEXIST)"])
  }
}
