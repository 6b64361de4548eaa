// SPDX-License-Identifier: Apache-2.0

/// A part of a page. All text is escaped; markup comes only from this program's own source.
///
/// ```swift
/// HTML("a", ["href": "/files" + path.encoded, "class": "name"], .text(entry.name))
/// ```
package struct HTML: Sendable, ExpressibleByStringInterpolation {
  /// Encoded as UTF-8.
  package private(set) var bytes: [UInt8]

  /// Elements without an end tag.
  private static let voidElements: Set<String> = ["br", "hr", "img", "input", "link", "meta"]

  private init(bytes: [UInt8]) { self.bytes = bytes }

  /// A literal is text, not markup.
  package init(stringLiteral text: String) { self = .text(text) }

  /// An element.
  ///
  /// - Parameter attributes: those with the value nil are left out.
  package init(_ name: StaticString, _ attributes: KeyValuePairs<StaticString, String?> = [:], _ content: HTML...) {
    self.init(name, attributes, content)
  }

  package init(_ name: StaticString, _ attributes: KeyValuePairs<StaticString, String?>, _ content: [HTML]) {
    self.bytes = Array("<\(name)".utf8)
    for case (let key, let value?) in attributes {
      self.bytes += Array(" \(key)=\"".utf8)
      Self.escape(value, into: &self.bytes)
      self.bytes.append(UInt8(ascii: "\""))
    }
    self.bytes.append(UInt8(ascii: ">"))
    if Self.voidElements.contains("\(name)") { return }
    for part in content { self.bytes += part.bytes }
    self.bytes += Array("</\(name)>".utf8)
  }

  package static func text(_ text: String) -> HTML {
    var bytes: [UInt8] = []
    Self.escape(text, into: &bytes)
    return HTML(bytes: bytes)
  }

  /// An empty part.
  package static let none = HTML(bytes: [])

  package static func all(_ parts: [HTML]) -> HTML { HTML(bytes: parts.flatMap(\.bytes)) }

  package static func all(_ parts: HTML...) -> HTML { .all(parts) }

  package static let documentType = HTML(bytes: Array("<!DOCTYPE html>".utf8))

  /// Escapes by bytes: Swift combines a quotation mark and a following accent into one character, browsers do not.
  private static func escape(_ text: String, into bytes: inout [UInt8]) {
    for byte in text.utf8 {
      switch byte {
      case UInt8(ascii: "<"): bytes += Array("&lt;".utf8)
      case UInt8(ascii: ">"): bytes += Array("&gt;".utf8)
      case UInt8(ascii: "&"): bytes += Array("&amp;".utf8)
      case UInt8(ascii: "\""): bytes += Array("&quot;".utf8)
      case UInt8(ascii: "'"): bytes += Array("&#39;".utf8)
      default: bytes.append(byte)
      }
    }
  }
}
