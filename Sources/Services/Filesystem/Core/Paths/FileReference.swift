// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

/// Names a file by its path and, optionally, by the id of a file that the caller found before.
package struct FileReference: Hashable, Sendable {
  /// A file or directory that the caller found before, or a name in such a directory.
  package struct KnownFileID: Hashable, Sendable {
    package let file: FileID
    /// A name in the directory `file`; nil for `file` itself.
    package let name: PathComponent?

    package init(_ file: FileID, name: PathComponent? = nil) {
      self.file = file
      self.name = name
    }
  }

  /// The file's path; with ``fileByID``, the path where the caller last saw the file.
  package let path: TreePath
  /// The file that is meant, even if it was moved; nil for any file at the path.
  package let fileByID: KnownFileID?

  /// - Parameter path: must end with the name in `known`, if that has one.
  package init(_ path: TreePath, _ known: KnownFileID? = nil) {
    self.path = path
    self.fileByID = known
  }
}

/// A value that names a file: a path or a ``FileReference``.
package protocol FileReferenceConvertible: Sendable {
  var fileReference: FileReference { get }
}

extension FileReference: FileReferenceConvertible {
  package var fileReference: FileReference { self }
}

extension TreePath: FileReferenceConvertible {
  package var fileReference: FileReference { FileReference(self) }
}

extension FileReferenceConvertible where Self == TreePath {
  /// The root directory.
  package static var root: TreePath { TreePath(found: []) }
}
