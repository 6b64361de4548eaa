// SPDX-License-Identifier: Apache-2.0

package import Trust

/// Identifies a file for a request by its path and, if the file or its directory was found before, by file id. The id
/// still works after renames.
package struct PathAndFileID: Hashable, Sendable, CustomStringConvertible {
  /// A file or directory that was found before, or a name in such a directory.
  package struct KnownFileID: Hashable, Sendable {
    package let file: FileID
    /// A name in the directory `file`; nil for `file` itself.
    package let name: PathComponent?

    package init(_ file: FileID, name: PathComponent? = nil) {
      self.file = file
      self.name = name
    }
  }

  /// The path, as far as it is known.
  package let path: TreePath
  /// The expected file; nil for any file at the path.
  package let knownFile: KnownFileID?
  /// Whether `path` no longer leads to the file: it is only the last known path of the file or of a directory above it,
  /// or the file lies deeper than a path can express.
  package let hasStalePath: Bool

  package init(_ path: TreePath, _ known: KnownFileID? = nil, isLost: Bool = false) {
    self.path = path
    self.knownFile = known
    self.hasStalePath = isLost && known != nil
  }

  /// The path, to pass to operations called through ``FileOperations/at(_:)``.
  package var description: String { self.path.description }
}

/// File operations that also send the file ids of their paths.
package struct FileOperationsWithIDs<Base: FileOperations>: FileOperations {
  fileprivate let base: Base
  /// In the order of the operation's paths.
  fileprivate let references: [PathAndFileID]

  package var domain: String { self.base.domain }

  package func perform(_ request: FileRequest) async throws -> FileResponse {
    var request = request
    request.call.setFileReferences(self.references)
    return try await self.base.perform(request)
  }
}

extension FileOperations {
  /// Operations on these files. Each operation still takes paths: pass those of `places`.
  package func at(_ places: PathAndFileID...) -> FileOperationsWithIDs<Self> {
    FileOperationsWithIDs(base: self, references: places)
  }
}
