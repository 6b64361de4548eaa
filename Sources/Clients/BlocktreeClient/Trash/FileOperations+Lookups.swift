// SPDX-License-Identifier: Apache-2.0

internal import Trust

extension FileOperations {
  /// The most symbolic links in one path, as in the processes.
  private static var symbolicLinksMax: Int { 40 }

  func parsedPath(_ text: String) throws -> TreePath { try TreePath(parsing: self.treePath(text)) }

  /// Describes a file; nil if it does not exist.
  func statIfPresent(_ path: TreePath, followsLink: Bool = false) async throws -> FileInfo? {
    do {
      return try await self.stat(path.description, followsLink: followsLink)
    } catch let error as BlocktreeError where error.reason == .notFound || error.reason == .notDirectory {
      return nil
    }
  }

  /// Describes a file; nil if it does not exist, or if the caller cannot look at it.
  func statIfVisible(_ path: TreePath, followsLink: Bool = false) async throws -> FileInfo? {
    do {
      return try await self.stat(path.description, followsLink: followsLink)
    } catch let error as BlocktreeError where error.affectsOneFile {
      return nil
    }
  }

  func forEachEntry(in directory: TreePath, _ body: (DirectoryEntry) throws -> Void) async throws {
    for try await entry in self.list(directory.description) { try body(entry) }
  }

  /// The path of the file that a write to `path` would replace or create.
  func followingLink(at path: TreePath) async throws -> TreePath {
    guard try await self.statIfVisible(path)?.type == .symbolicLink else { return path }
    // Start at the root, because ".." in a target refers to the real parent of the link.
    var (resolved, names, linkCount) = (TreePath.root, path.components.map(\.description)[...], 0)
    while let name = names.popFirst() {
      if name == ".." { resolved = resolved.parent ?? .root }
      if name == "." || name == ".." { continue }
      let next = try resolved.child(name)
      guard try await self.statIfVisible(next)?.type == .symbolicLink else {
        resolved = next
        continue
      }
      linkCount += 1
      guard linkCount <= Self.symbolicLinksMax else {
        throw BlocktreeError(code: .failedPrecondition, reason: .loop, message: "Too many symbolic links.")
      }
      let target = try await self.readSymbolicLink(next.description).utf8
      if target.first == UInt8(ascii: "/") { resolved = .root }
      names = (target.split(separator: UInt8(ascii: "/")).map { String(Substring($0)) } + Array(names))[...]
    }
    return resolved
  }
}
