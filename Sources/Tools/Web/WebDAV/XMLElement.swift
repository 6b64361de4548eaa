// SPDX-License-Identifier: Apache-2.0

/// An XML element, as sent by file managers: names with namespaces, text and child elements.
///
/// ``XMLReader`` skips comments and processing instructions. It refuses document types, so that clients cannot define
/// entities.
package struct XMLElement: Hashable, Sendable {
  package struct Name: Hashable, Sendable {
    /// Empty if the name has no namespace.
    package var namespace: String
    package var local: String

    package init(_ namespace: String, _ local: String) { (self.namespace, self.local) = (namespace, local) }

    package static func dav(_ local: String) -> Name { Name("DAV:", local) }
  }

  package enum Content: Hashable, Sendable {
    case text(String)
    case element(XMLElement)
  }

  package var name: Name
  /// Without namespace declarations.
  package var attributes: [Attribute] = []
  package var content: [Content] = []

  package struct Attribute: Hashable, Sendable {
    package var name: Name
    package var value: String
  }

  package init(_ name: Name, _ content: [Content] = []) { (self.name, self.content) = (name, content) }

  package var elements: [XMLElement] {
    self.content.compactMap { if case .element(let element) = $0 { element } else { nil } }
  }

  package var directText: String {
    self.content.map { if case .text(let text) = $0 { text } else { "" } }.joined()
  }

  package func first(_ name: Name) -> XMLElement? { self.elements.first { $0.name == name } }

  // MARK: Writing

  /// The element as XML text. It declares all its namespaces, so that it can be inserted anywhere.
  package var standaloneXML: String {
    var text = "<\(Self.tag(self.name, "n"))"
    if !self.name.namespace.isEmpty { text += " xmlns:n=\"\(Self.escapedAttribute(self.name.namespace))\"" }
    for (index, attribute) in self.attributes.enumerated() {
      // The prefix `xml` is predefined and has no alternative.
      let isOwn = attribute.name.namespace == XMLReader.xmlNamespace
      let prefix = isOwn ? "xml" : "a\(index)"
      if !isOwn, !attribute.name.namespace.isEmpty {
        text += " xmlns:\(prefix)=\"\(Self.escapedAttribute(attribute.name.namespace))\""
      }
      text += " \(Self.tag(attribute.name, prefix))=\"\(Self.escapedAttribute(attribute.value))\""
    }
    return text + ">" + self.innerXML + "</\(Self.tag(self.name, "n"))>"
  }

  /// The content as XML text.
  package var innerXML: String {
    self.content.map { part in
      switch part {
      case .text(let text): Self.escaped(text)
      case .element(let element): element.standaloneXML
      }
    }.joined()
  }

  private static func tag(_ name: Name, _ prefix: String) -> String {
    name.namespace.isEmpty ? name.local : "\(prefix):\(name.local)"
  }

  /// Escapes the value of an attribute. Readers would turn unescaped line ends and tabs into spaces.
  static func escapedAttribute(_ value: String) -> String {
    self.escaped(value).replacing("\n", with: "&#10;").replacing("\t", with: "&#9;")
  }

  /// Escapes the text of an element. Characters that are invalid in XML become U+FFFD.
  package static func escaped(_ text: String) -> String {
    var result = String.UnicodeScalarView()
    for scalar in text.unicodeScalars {
      switch scalar {
      case "<": result += "&lt;".unicodeScalars
      case ">": result += "&gt;".unicodeScalars
      case "&": result += "&amp;".unicodeScalars
      case "\"": result += "&quot;".unicodeScalars
      case "\r": result += "&#13;".unicodeScalars
      case "\n", "\t": result.append(scalar)
      case "\0"..<" ", "\u{FFFE}", "\u{FFFF}": result.append("\u{FFFD}")
      default: result.append(scalar)
      }
    }
    return String(result)
  }
}
