// SPDX-License-Identifier: Apache-2.0

package import Trust

extension FileOperations {
  package func parsedPath(_ text: String) throws -> TreePath { try TreePath(parsing: self.treePath(text)) }

  /// Describes a file; nil if it does not exist.
  package func statIfPresent(_ path: TreePath, followsLink: Bool = false) async throws -> FileInfo? {
    do {
      return try await self.stat(path.description, followsLink: followsLink)
    } catch let error as BlocktreeError where error.reason == .notFound || error.reason == .notDirectory {
      return nil
    }
  }

  /// Describes a file; nil if it does not exist, or if the caller may not look at it.
  func statIfVisible(_ path: TreePath, followsLink: Bool = false) async throws -> FileInfo? {
    do {
      return try await self.stat(path.description, followsLink: followsLink)
    } catch  where LookupFailure(error) != .unknown {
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
    let way = try await path.walk(from: TreePath.root, at: .root, isDirectory: { _ in true }) { name, directory, _ in
      let next = try directory.child(name.description)
      guard try await self.statIfVisible(next)?.type == .symbolicLink else { return .file(next) }
      return .link(target: Array(try await self.readSymbolicLink(next.description).utf8))
    }
    return way.last ?? path
  }
}
