// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Finds a file with the caller's own key. Starts at the nearest directory at or above it for which the caller has a
/// readcap, and decrypts the directories from there down to the file.
struct SealedPathWalk {
  private let inodes: SealedInodeReader
  private let path: TreePath

  /// A file, and the path of the readcap that was used.
  struct FoundFile {
    let content: SealedContent
    let readcapPath: TreePath
  }

  init(_ inodes: SealedInodeReader, _ path: TreePath) {
    self.inodes = inodes
    self.path = path
  }

  /// Finds the file at the path.
  func run() async throws -> FoundFile {
    let (start, file) = try await self.inodes.nearestReadcap(of: self.path)
    let first = try await self.open(FileIDWithKeys(file), at: start)
    let way = try await self.path.walk(from: first, at: start, isDirectory: { $0.type == .directory }) {
      name, directory, position in
      let entry = try await ChangeDuringRead.detectingChanges { try await directory.entry(name) }
      guard let entry else { throw self.error(.notFound, .notFound, "The file does not exist.") }
      var content = try await self.open(FileIDWithKeys(entry), at: self.treePath(position.directory + [name]))
      guard content.type == .symbolicLink else { return .file(content) }
      let target = try await ChangeDuringRead.detectingChanges {
        try await content.read(0..<UInt64(RecordLimits.inlineContentByteCountMax))
      }
      return .link(target: target)
    }
    return FoundFile(content: way.last ?? first, readcapPath: start)
  }

  private func open(_ inode: FileIDWithKeys, at place: TreePath) async throws -> SealedContent {
    try await self.inodes.lazyContent(of: self.inodes.record(of: inode, at: place), inode, at: place)
  }

  private func treePath(_ components: [PathComponent]) throws -> TreePath {
    do { return try TreePath(components) } catch {
      throw BlocktreeError.invalidPath(error.rawValue, path: "\(self.path)")
    }
  }

  // MARK: Errors

  private func error(
    _ code: BlocktreeError.Code, _ reason: BlocktreeError.Reason, _ message: String
  ) -> BlocktreeError {
    BlocktreeError(code: code, reason: reason, message: message, metadata: ["path": "\(self.path)"])
  }
}
