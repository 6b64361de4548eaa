// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Support

/// A path in the domain as used in URLs: the bytes of each name, percent-encoded where necessary.
package struct WebPath: Hashable, Sendable {
  /// The names as used in the library. They contain no slashes.
  package let names: [String]
  /// Whether the path ended with a slash, which means a directory.
  package let meansDirectory: Bool

  package static let root = WebPath(names: [], meansDirectory: true)

  package init(names: [String], meansDirectory: Bool = false) {
    self.names = names
    self.meansDirectory = meansDirectory || names.isEmpty
  }

  /// Parses the path after the prefix in a URL. Nil if the encoding is invalid, a name is `.` or `..`, or a name
  /// contains a slash or NUL.
  package init?(encoded: some StringProtocol) {
    var names: [String] = []
    let parts = encoded.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: true)
    for part in parts {
      guard let bytes = percentDecoded(part) else { return nil }
      guard !bytes.contains(0), !bytes.contains(UInt8(ascii: "/")) else { return nil }
      let name = LocalNameEncoding.stored(bytes)
      guard name != ".", name != ".." else { return nil }
      names.append(name)
    }
    self.init(names: names, meansDirectory: encoded.hasSuffix("/"))
  }

  /// Parses a path of the tree, such as `/a/b`; nil if it is invalid.
  package init?(tree path: String) {
    guard path.utf8.first == UInt8(ascii: "/") else { return nil }
    let names = path.utf8.split(separator: UInt8(ascii: "/")).map { String(Substring($0)) }
    guard names.allSatisfy({ $0 != "." && $0 != ".." && !$0.utf8.contains(0) }) else { return nil }
    self.init(names: names)
  }

  /// The path as the library takes it, such as `/a/b`.
  package var text: String { "/" + self.names.joined(separator: "/") }

  /// The last name; nil for the root.
  package var name: String? { self.names.last }

  /// The parent directory; nil for the root.
  package var parent: WebPath? {
    self.names.isEmpty ? nil : WebPath(names: Array(self.names.dropLast()), meansDirectory: true)
  }

  package func appending(_ name: String, meansDirectory: Bool = false) -> WebPath {
    WebPath(names: self.names + [name], meansDirectory: meansDirectory)
  }

  /// Whether this path equals `other` or lies below it. Compares bytes, as the tree does.
  package func isAtOrBelow(_ other: WebPath) -> Bool {
    self.names.count >= other.names.count
      && zip(self.names, other.names).allSatisfy { $0.utf8.elementsEqual($1.utf8) }
  }

  /// The path for a URL, with a slash at the end for a directory.
  package var encoded: String {
    if self.names.isEmpty { return "/" }
    let path = self.names.map { "/" + PercentEncoding.encoded(LocalNameEncoding.bytes($0)) }.joined()
    return self.meansDirectory ? path + "/" : path
  }

  package static func == (left: WebPath, right: WebPath) -> Bool {
    left.names.count == right.names.count && left.isAtOrBelow(right)
  }

  package func hash(into hasher: inout Hasher) {
    for name in self.names { for byte in name.utf8 { hasher.combine(byte) } }
  }
}

/// Percent-encoding (RFC 3986, 2.1).
package enum PercentEncoding {
  package static func encoded(_ bytes: some Sequence<UInt8>) -> String {
    percentEncoded(bytes) { byte in
      switch Unicode.Scalar(byte) {
      case "a"..."z", "A"..."Z", "0"..."9", "-", ".", "_", "~": true
      default: false
      }
    }
  }
}

/// The fields of a form, or of a URL's query: `a=1&b=2`. A name may occur several times.
package struct FormFields: Sendable {
  private let fields: [(name: String, value: [UInt8])]

  static let countMax = 10_000

  /// Nil if the encoding is invalid, or the number of fields exceeds the limit.
  package init?(encoded: some Sequence<UInt8>) {
    var fields: [(String, [UInt8])] = []
    for field in Array(encoded).split(separator: UInt8(ascii: "&")) {
      let parts = field.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
      guard fields.count < Self.countMax, let name = percentDecoded(parts[0], plusIsSpace: true),
        let value = percentDecoded(parts.count > 1 ? parts[1] : [], plusIsSpace: true)
      else { return nil }
      fields.append((String(decoding: name, as: UTF8.self), value))
    }
    self.fields = fields
  }

  package func contains(_ name: String) -> Bool { self.fields.contains { $0.name == name } }

  /// The first value of a field, as text; nil if the field does not exist.
  package subscript(_ name: String) -> String? {
    self.fields.first { $0.name == name }.map { String(decoding: $0.value, as: UTF8.self) }
  }

  /// The paths in fields that the page itself has written, as ``WebPath/encoded``. Nil if one is invalid.
  package func paths(_ name: String) -> [WebPath]? {
    let places = self.fields.filter { $0.name == name }.map {
      WebPath(encoded: String(decoding: $0.value, as: UTF8.self))
    }
    return places.contains(nil) ? nil : places.compactMap(\.self)
  }
}
