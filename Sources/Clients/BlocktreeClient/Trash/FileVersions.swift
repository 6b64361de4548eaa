// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The former versions of the file at a path, separated from other items that had its name.
package struct FileVersions: Sendable {
  package let path: TreePath
  /// Nil if the path does not exist.
  package let present: FileInfo?
  /// The oldest version comes first. Without a present file, these are the last removed file and its versions, or else
  /// the versions that stayed behind.
  package private(set) var versions: [TrashedFile] = []
  /// Other files that had the name, and their versions.
  package private(set) var others: [TrashedFile] = []

  /// - Parameter items: the trash of the file's directory, the oldest item first.
  init(of path: TreePath, present: FileInfo?, among items: [TrashedFile]) {
    self.path = path
    self.present = present
    let namesakes = items.filter { $0.originalPath == path && $0.entry.type == .file }
    let file: TreePath? = present?.type == .file ? path : namesakes.last { !$0.isVersion }?.currentPath
    for item in namesakes {
      if item.currentPath == file || item.pathOfFile == file || item.item.kind == .unknown && item.pathOfFile == nil {
        self.versions.append(item)
      } else {
        self.others.append(item)
      }
    }
  }

  /// The version or other item with an id.
  package func item(withID id: String) -> TrashedFile? { (self.others + self.versions).last { $0.id == id } }
}
