// SPDX-License-Identifier: Apache-2.0

package import Trust

extension TreePath {
  /// Runs a `PathWalker` from `first`, the file at `start`, and throws its failures as ``BlocktreeError``.
  package func walk<File>(
    from first: File, at start: TreePath, isDirectory: (File) -> Bool,
    lookUp: (PathComponent, inout File, PathWalker) async throws -> PathWalker.Entry<File>
  ) async throws -> [File] {
    var walker = PathWalker(self, from: start)
    var link: (path: TreePath, target: String) = (self, "")
    do {
      return try await walker.run(from: first, isDirectory: isDirectory) { name, directory, position in
        let entry = try await lookUp(name, &directory, position)
        if case .link(let target) = entry {
          link = (TreePath(found: position.directory + [name]), String(decoding: target, as: UTF8.self))
        }
        return entry
      }
    } catch let failure as PathWalker.Failure {
      var metadata: [String: String] = ["path": "\(self)"]
      let (reason, message): (BlocktreeError.Reason, String)
      switch failure {
      case .invalidName(let error): throw BlocktreeError.invalidPath("\(error)", path: link.target)
      case .loop: (reason, message) = (.loop, "Too many symbolic links.")
      case .notDirectory: (reason, message) = (.notDirectory, "This is not a directory.")
      case .outside:
        (reason, metadata["target"]) = (.noKey, link.target)
        message = "the symbolic link \(link.path) leads out of \(start), which the key is for: name the path itself"
      }
      throw BlocktreeError(code: .failedPrecondition, reason: reason, message: message, metadata: metadata)
    }
  }
}
