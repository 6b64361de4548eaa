// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// A path below the base directory of a snapshot or a transaction.
struct RelativePath: Hashable, Sendable {
  static let depthMax: Int = 32

  /// The names that lead from the base to the file's directory.
  let directory: [PathComponent]
  /// Nil for the base itself.
  let name: PathComponent?

  init(_ name: PathComponent) { (self.directory, self.name) = ([], name) }

  init(request text: String) throws(FilesystemError) {
    guard !text.isEmpty, text.utf8.first != UInt8(ascii: "/") else { throw .notRelative }
    let names: [PathComponent] = text == "." ? [] : try TreePath(request: "/" + text).components
    guard names.count <= Self.depthMax else { throw .tooLarge("depth", limit: Self.depthMax, found: names.count) }
    guard !names.contains(where: \.isInTrash) else { throw .invalid(field: "path") }
    (self.directory, self.name) = (names.dropLast(), names.last)
  }

  func isAncestor(of other: RelativePath) -> Bool {
    self.name.map { other.directory.starts(with: self.directory + [$0]) } ?? true
  }
}
