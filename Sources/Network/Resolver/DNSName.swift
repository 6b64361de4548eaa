// SPDX-License-Identifier: Apache-2.0

/// An absolute DNS name, without the dot at its end: labels of 1 to 63 letters, digits, `-` and `_`, separated by dots.
/// Names with other characters must be given in their ASCII form (`xn--...`).
package struct DNSName: Hashable, Sendable, CustomStringConvertible {
  /// RFC 1035, 2.3.4: 255 bytes on the wire, where each label has a length byte, and so has the root.
  package static let byteCountMax = 253
  package static let labelByteCountMax = 63

  /// In lower case, because DNS ignores case.
  package let description: String

  /// Parses a name. A dot at the end is allowed and removed, because all names are absolute.
  package init(parsing text: String) throws(ResolverError) {
    // Allow one more byte for the dot at the end. The error quotes only a part of a longer text.
    guard text.utf8.count <= Self.byteCountMax + 1 else { throw .malformedName(String(text.prefix(64)) + "...") }
    let name = text.hasSuffix(".") ? String(text.dropLast()) : text
    let labels = name.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    guard name.utf8.count <= Self.byteCountMax, labels.allSatisfy(Self.isLabel) else { throw .malformedName(text) }
    self.description = name.lowercased()
  }

  /// The name under which a service is announced: `_blocktree._tcp.example.org`.
  package func serviceName(_ service: String) throws(ResolverError) -> DNSName {
    try DNSName(parsing: "\(service).\(self.description)")
  }

  private static func isLabel(_ label: some Collection<UInt8>) -> Bool {
    guard (1...Self.labelByteCountMax).contains(label.count) else { return false }
    return label.allSatisfy { byte in
      switch byte {
      case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
        UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"):
        true
      default: false
      }
    }
  }
}
