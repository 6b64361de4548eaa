// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Names a version of a file (RFC 9110, 8.8.3): `"1-17-3-TIME-TOKEN"`.
///
/// Generation, number and version repeat after a restore, so the tag also has the content token. In a tag without
/// a token, the time of the last change takes its place in comparisons.
package struct EntityTag: Hashable, Sendable, CustomStringConvertible {
  /// All parts but the token.
  private let record: String
  /// Empty if it is unknown.
  private let token: String

  package init(_ info: FileInfo) {
    let time: String = String(UInt64(bitPattern: info.changed.nanoseconds), radix: 36)
    self.record = "\(info.id.generation)-\(info.id.inode)-\(info.version)-\(time)"
    self.token = info.contentToken ?? ""
  }

  /// Nil if the tag is weak, or has another form than this server's tags.
  package init?(_ text: some StringProtocol) {
    guard text.hasPrefix("\""), text.hasSuffix("\""), text.utf8.count > 2 else { return nil }
    let parts: [Substring] = String(text).dropFirst().dropLast().split(separator: "-", omittingEmptySubsequences: false)
    guard parts.count == 5 else { return nil }
    (self.record, self.token) = (parts.dropLast().joined(separator: "-"), String(parts[4]))
  }

  package var description: String { "\"\(self.record)-\(self.token)\"" }

  /// Whether the file has not changed at all since it had this tag.
  func namesVersion(_ info: FileInfo) -> Bool {
    let present: EntityTag = EntityTag(info)
    return self.record == present.record && (self.token == present.token || self.token.isEmpty || present.token.isEmpty)
  }

  /// Whether the file certainly has the content that it had with this tag.
  func namesContent(of info: FileInfo) -> Bool { self.token == info.contentToken || self.namesVersion(info) }

  /// The valid tags in a list.
  ///
  /// - Parameter comparesWeakly: whether `W/"TAG"` counts as `"TAG"`, as `If-None-Match` requires.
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
  var entityTag: String { EntityTag(self).description }
}
