// SPDX-License-Identifier: Apache-2.0

internal import Support

/// A path in a certain domain: `bt://<domain id>/a/b`.
///
/// The canonical text, which certificates carry, is a URI. Bytes that RFC 3986 calls unreserved (letters, digits, `-`,
/// `.`, `_`, `~`) stand for themselves. Each other byte of a component is written as `%` and two upper-case hexadecimal
/// digits. So each path has exactly one canonical text, which decodes to exactly its bytes.
package struct DomainPath: Hashable, Comparable, Sendable, CustomStringConvertible {
  package static let scheme = "bt://"

  package let domain: DomainID
  package let path: TreePath

  package init(domain: DomainID, path: TreePath) {
    self.domain = domain
    self.path = path
  }

  /// Parses input from people and programs: the canonical text, but also bytes that should have been percent-encoded
  /// (`bt://…/my file`) and hexadecimal digits of either case. A `%` always begins an encoded byte.
  package init(parsing text: String) throws(PathError) {
    let bytes = Array(text.utf8)
    guard bytes.starts(with: Self.scheme.utf8) else { throw .invalidURI }
    let domainEnd = Self.scheme.utf8.count + DomainID.characterCount
    guard bytes.count > domainEnd else { throw .invalidURI }
    self.domain = try DomainID(parsing: bytes[Self.scheme.utf8.count..<domainEnd])
    // Split before decoding: an encoded slash is part of a name, and refused as such.
    let encoded = bytes[domainEnd...]
    guard encoded.first == UInt8(ascii: "/") else { throw .invalidURI }
    if encoded.count == 1 {
      self.path = .root
      return
    }
    var components: [PathComponent] = []
    for part in encoded.dropFirst().split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false) {
      guard let name = percentDecoded(part) else { throw .invalidURI }
      components.append(try PathComponent(bytes: name))
    }
    self.path = try TreePath(components)
  }

  /// Parses the path in a certificate: the canonical text and nothing else.
  package init(canonical text: String) throws(PathError) {
    let parsed = try DomainPath(parsing: text)
    guard parsed.uri.utf8.elementsEqual(text.utf8) else { throw .invalidURI }
    self = parsed
  }

  /// The canonical text.
  package var uri: String {
    Self.scheme + self.domain.description
      + percentEncoded(self.path.bytes) { $0 == UInt8(ascii: "/") || Self.isUnreserved($0) }
  }

  package var description: String { self.uri }

  package static func < (left: Self, right: Self) -> Bool {
    (left.domain, left.path) < (right.domain, right.path)
  }

  // Whether a URI contains this byte as it is, not percent-encoded (RFC 3986, 2.3).
  private static func isUnreserved(_ byte: UInt8) -> Bool {
    switch byte {
    case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
      UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "."), UInt8(ascii: "_"),
      UInt8(ascii: "~"):
      true
    default: false
    }
  }
}
