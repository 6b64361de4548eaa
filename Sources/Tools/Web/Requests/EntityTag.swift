// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Names a version of a file (RFC 9110, 8.8.3): `"1-17-3"`, for the generation, number and version of its record.
package struct EntityTag: Hashable, Sendable, CustomStringConvertible {
  package let id: FileID
  package let version: UInt64

  package init(id: FileID, version: UInt64) { (self.id, self.version) = (id, version) }

  /// Nil if the tag is weak, or has another form than this server's tags.
  package init?(_ text: some StringProtocol) {
    guard text.hasPrefix("\""), text.hasSuffix("\""), text.utf8.count > 2 else { return nil }
    let numbers = text.dropFirst().dropLast().split(separator: "-", omittingEmptySubsequences: false)
    guard numbers.count == 3, let generation = UInt64(numbers[0]), let inode = UInt64(numbers[1]),
      let version = UInt64(numbers[2])
    else { return nil }
    self.init(id: FileID(generation: generation, inode: inode), version: version)
  }

  package var description: String { "\"\(self.id.generation)-\(self.id.inode)-\(self.version)\"" }

  /// The valid tags in a list.
  ///
  /// - Parameter comparesWeakly: whether `W/"1-17-3"` counts as `"1-17-3"`, as `If-None-Match` requires.
  package static func list(_ text: String, comparesWeakly: Bool = false) -> [EntityTag] {
    // Tags of this server contain no commas.
    text.split(separator: ",").compactMap { part in
      var part = part
      while part.first == " " || part.first == "\t" { part.removeFirst() }
      while part.last == " " || part.last == "\t" { part.removeLast() }
      return EntityTag(comparesWeakly && part.hasPrefix("W/") ? part.dropFirst(2) : part)
    }
  }
}

extension FileInfo {
  /// Changes with each change of the file.
  var entityTag: String { EntityTag(id: self.id, version: self.version).description }
}
