// SPDX-License-Identifier: Apache-2.0

private import CExpat

/// Reads an ``XMLElement`` from the body of a request, with expat.
///
/// This type resolves namespaces itself. expat would copy a namespace for each attribute before it reports the element,
/// so a small request could take hundreds of megabytes.
package final class XMLReader {
  package enum Fault: Error, Hashable, Sendable {
    /// The document is not well-formed, or neither UTF-8 nor UTF-16.
    case malformed
    /// The document has a document type.
    case documentType
    /// The document exceeds a limit for elements, attributes, names or nesting.
    case limitExceeded
  }

  static let xmlNamespace: String = "http://www.w3.org/XML/1998/namespace"
  private static let levelsMax: Int = 32
  private static let elementCountMax: Int = 4_096
  private static let attributeCountMax: Int = 64

  private let parser: XML_Parser
  /// The elements that have not ended yet, the root first, each with the namespaces of its prefixes.
  private var open: [(element: XMLElement, scope: [String: String])] = []
  /// The text since the last tag. expat reports it in parts.
  private var text: String = ""
  private var elementCount: Int = 0
  /// The remaining bytes for names.
  private var nameByteCountLeft: Int
  private var root: XMLElement?
  private var fault: Fault?

  private init(_ parser: XML_Parser, nameByteCountMax: Int) {
    (self.parser, self.nameByteCountLeft) = (parser, nameByteCountMax)
  }

  /// Reads a document, and returns its root element.
  ///
  /// - Parameter nameByteCountMax: the limit for all names together, each with its namespace. A document declares a
  ///   namespace once, but the server writes it for each name.
  package static func read(_ bytes: [UInt8], nameByteCountMax: Int = 128 << 10) throws(Fault) -> XMLElement {
    // Naming an encoding overrides the document's declaration, which can be wrong. expat still recognizes UTF-16.
    guard let count = CInt(exactly: bytes.count), let parser = XML_ParserCreate("UTF-8") else { throw .limitExceeded }
    defer { XML_ParserFree(parser) }
    let reader: XMLReader = XMLReader(parser, nameByteCountMax: nameByteCountMax)
    XML_SetUserData(parser, Unmanaged.passUnretained(reader).toOpaque())
    XML_SetStartDoctypeDeclHandler(parser) { data, _, _, _, _ in
      XMLReader.handle(data) { _ throws(Fault) in throw .documentType }
    }
    XML_SetStartElementHandler(parser) { data, name, attributes in
      XMLReader.handle(data) { reader throws(Fault) in try reader.beginElement(name, attributes) }
    }
    XML_SetEndElementHandler(parser) { data, _ in XMLReader.handle(data) { $0.endElement() } }
    XML_SetCharacterDataHandler(parser) { data, text, count in
      let bytes: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: text, count: Int(count))
      XMLReader.handle(data) { $0.text += String(decoding: bytes, as: UTF8.self) }
    }
    let status: XML_Status = XML_Parse(parser, bytes.map { CChar(truncatingIfNeeded: $0) }, count, 1)
    if let fault = reader.fault { throw fault }
    guard status == XML_STATUS_OK, let root = reader.root else { throw .malformed }
    return root
  }

  /// Passes an event to the reader, and stops expat at the first fault. Ignores the events that follow it.
  private static func handle(_ data: UnsafeMutableRawPointer?, _ event: (XMLReader) throws(Fault) -> Void) {
    guard let data else { return }
    let reader: XMLReader = Unmanaged<XMLReader>.fromOpaque(data).takeUnretainedValue()
    guard reader.fault == nil else { return }
    do { try event(reader) } catch {
      reader.fault = error
      XML_StopParser(reader.parser, 0)
    }
  }

  /// - Parameter list: the name and the value of each attribute, followed by nil.
  private func beginElement(_ name: UnsafePointer<CChar>?, _ list: UnsafePointer<UnsafePointer<CChar>?>?) throws(Fault)
  {
    guard let name, var list else { throw .malformed }
    self.elementCount += 1
    guard self.open.count < Self.levelsMax, self.elementCount <= Self.elementCountMax else { throw .limitExceeded }
    var scope: [String: String] = self.open.last?.scope ?? ["xml": Self.xmlNamespace]
    var attributes: [(name: PrefixedName, value: String)] = []
    while let key = list[0], let text = list[1] {
      list += 2
      let (key, value): (PrefixedName, String) = (try PrefixedName(key), String(cString: text))
      if key.prefix.isEmpty, key.local == "xmlns" {
        scope[""] = value
      } else if key.prefix == "xmlns" {
        // RFC 4918 and Namespaces in XML 1.0: a prefix cannot be undeclared.
        guard !value.isEmpty, key.local != "xml" else { throw .malformed }
        scope[key.local] = value
      } else {
        attributes.append((key, value))
      }
      guard max(attributes.count, scope.count) <= Self.attributeCountMax else { throw .limitExceeded }
    }
    var element: XMLElement = XMLElement(try PrefixedName(name).resolved(in: scope, default: scope[""] ?? ""))
    for (name, value) in attributes {
      element.attributes.append(XMLElement.Attribute(name: try name.resolved(in: scope, default: ""), value: value))
    }
    for name in [element.name] + element.attributes.map(\.name) {
      self.nameByteCountLeft -= name.namespace.utf8.count + name.local.utf8.count
    }
    guard self.nameByteCountLeft >= 0 else { throw .limitExceeded }
    self.endText()
    self.open.append((element, scope))
  }

  private func endElement() {
    self.endText()
    guard let element = self.open.popLast()?.element else { return }
    if self.open.isEmpty { self.root = element } else { self.append(.element(element)) }
  }

  private func endText() {
    if !self.text.isEmpty { self.append(.text(self.text)) }
    self.text = ""
  }

  private func append(_ content: XMLElement.Content) {
    if let last = self.open.indices.last { self.open[last].element.content.append(content) }
  }
}

/// The name of an element or attribute, as the document spells it.
private struct PrefixedName {
  /// Empty if the name has none.
  let prefix: String
  let local: String

  /// - Parameter name: a name whose characters expat has checked.
  init(_ name: UnsafePointer<CChar>) throws(XMLReader.Fault) {
    let parts: [String] = String(cString: name).unicodeScalars.split(separator: ":", omittingEmptySubsequences: false)
      .map { String($0) }
    // Clients may store properties, and a name such as `a:1` would make later responses unreadable.
    guard parts.count <= 2, let local = parts.last,
      parts.allSatisfy({ $0.unicodeScalars.prefix(1).contains { $0 == "_" || $0.properties.isIDStart } })
    else { throw .malformed }
    (self.prefix, self.local) = (parts.count == 2 ? parts[0] : "", local)
  }

  func resolved(in scope: [String: String], default namespace: String) throws(XMLReader.Fault) -> XMLElement.Name {
    guard let namespace = self.prefix.isEmpty ? namespace : scope[self.prefix] else { throw .malformed }
    return XMLElement.Name(namespace, self.local)
  }
}
