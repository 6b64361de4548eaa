// SPDX-License-Identifier: Apache-2.0

/// Reads an ``XMLElement`` from the body of a request.
package struct XMLReader {
  package enum Fault: Error, Hashable, Sendable {
    /// The document is not well-formed, or neither UTF-8 nor UTF-16.
    case malformed
    /// The document has a document type.
    case documentType
    /// The document exceeds a limit for elements, attributes or nesting.
    case limitExceeded
  }

  static let xmlNamespace = "http://www.w3.org/XML/1998/namespace"
  private static let levelsMax = 32
  private static let elementCountMax = 4_096
  private static let attributeCountMax = 64

  private let bytes: [UInt8]
  private var position = 0
  private var elementCount = 0

  private init(_ bytes: [UInt8]) { self.bytes = bytes }

  /// Reads a document, and returns its root element.
  package static func read(_ bytes: [UInt8]) throws(Fault) -> XMLElement {
    // Reject invalid bytes: other readers could interpret a stored property differently.
    guard let text = XMLCharacterEncoding.utf8(bytes) else { throw .malformed }
    var reader = XMLReader(Self.normalizedLineEnds(text))
    try reader.skipMiscellany()
    let root = try reader.readElement(["xml": Self.xmlNamespace], level: 0)
    try reader.skipMiscellany()
    guard reader.position == reader.bytes.count else { throw .malformed }
    return root
  }

  /// Replaces CR LF and CR by LF, as XML 1.0 requires (2.11). A CR that is meant is written as a character reference.
  private static func normalizedLineEnds(_ bytes: [UInt8]) -> [UInt8] {
    let (feed, carriageReturn) = (UInt8(ascii: "\n"), UInt8(ascii: "\r"))
    guard bytes.contains(carriageReturn) else { return bytes }
    var result: [UInt8] = []
    result.reserveCapacity(bytes.count)
    var previous: UInt8?
    for byte in bytes {
      if byte != feed || previous != carriageReturn { result.append(byte == carriageReturn ? feed : byte) }
      previous = byte
    }
    return result
  }

  // MARK: Bytes

  private var nextByte: UInt8? { self.position < self.bytes.count ? self.bytes[self.position] : nil }

  private func isAt(_ text: StaticString) -> Bool {
    text.withUTF8Buffer { self.bytes[self.position...].starts(with: $0) }
  }

  private mutating func skip(_ text: StaticString) throws(Fault) {
    guard self.isAt(text) else { throw .malformed }
    self.position += text.utf8CodeUnitCount
  }

  /// Returns the bytes before `end`, and skips `end`.
  private mutating func take(until end: StaticString) throws(Fault) -> ArraySlice<UInt8> {
    let start = self.position
    while self.position < self.bytes.count {
      if self.isAt(end) {
        defer { self.position += end.utf8CodeUnitCount }
        return self.bytes[start..<self.position]
      }
      self.position += 1
    }
    throw .malformed
  }

  private static func isSpace(_ byte: UInt8) -> Bool { [0x20, 0x09, 0x0A, 0x0D].contains(byte) }

  private mutating func skipSpace() {
    while let byte = self.nextByte, Self.isSpace(byte) { self.position += 1 }
  }

  /// Skips comments, processing instructions and space. Refuses a document type.
  private mutating func skipMiscellany() throws(Fault) {
    while true {
      self.skipSpace()
      if self.isAt("<?") {
        _ = try self.take(until: "?>")
      } else if self.isAt("<!--") {
        _ = try self.take(until: "-->")
      } else if self.isAt("<!") {
        throw .documentType
      } else {
        return
      }
    }
  }

  // MARK: Elements

  private struct RawName {
    var prefix: String
    var local: String
  }

  private mutating func readName() throws(Fault) -> RawName {
    let start = self.position
    while let byte = self.nextByte, !Self.isSpace(byte), !"<>/=\"'&".utf8.contains(byte) { self.position += 1 }
    let parts = self.bytes[start..<self.position].split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false)
    let names = parts.map { String(decoding: $0, as: UTF8.self) }
    guard (1...2).contains(names.count), names.allSatisfy(Self.isName) else { throw .malformed }
    return names.count == 2 ? RawName(prefix: names[0], local: names[1]) : RawName(prefix: "", local: names[0])
  }

  /// The characters with which a name may begin in XML 1.0, without the colon.
  private static let nameStartCharacters: [ClosedRange<Unicode.Scalar>] = [
    "A"..."Z", "_"..."_", "a"..."z", "\u{C0}"..."\u{D6}", "\u{D8}"..."\u{F6}", "\u{F8}"..."\u{2FF}",
    "\u{370}"..."\u{37D}", "\u{37F}"..."\u{1FFF}", "\u{200C}"..."\u{200D}", "\u{2070}"..."\u{218F}",
    "\u{2C00}"..."\u{2FEF}", "\u{3001}"..."\u{D7FF}", "\u{F900}"..."\u{FDCF}", "\u{FDF0}"..."\u{FFFD}",
    "\u{10000}"..."\u{EFFFF}",
  ]
  /// Further characters that a name may contain.
  private static let otherNameCharacters: [ClosedRange<Unicode.Scalar>] = [
    "-"...".", "0"..."9", "\u{B7}"..."\u{B7}", "\u{300}"..."\u{36F}", "\u{203F}"..."\u{2040}",
  ]

  /// Checks names strictly: clients may store properties, and an invalid name would make later responses unreadable.
  private static func isName(_ text: String) -> Bool {
    guard let first = text.unicodeScalars.first, self.nameStartCharacters.contains(where: { $0.contains(first) }) else {
      return false
    }
    return text.unicodeScalars.allSatisfy { scalar in
      (self.nameStartCharacters + self.otherNameCharacters).contains { $0.contains(scalar) }
    }
  }

  private mutating func readElement(_ scope: [String: String], level: Int) throws(Fault) -> XMLElement {
    self.elementCount += 1
    guard level < Self.levelsMax, self.elementCount <= Self.elementCountMax else { throw .limitExceeded }
    try self.skip("<")
    let name = try self.readName()
    var scope = scope
    var attributes: [(RawName, String)] = []
    while true {
      let start = self.position
      self.skipSpace()
      guard let byte = self.nextByte else { throw .malformed }
      if byte == UInt8(ascii: ">") || byte == UInt8(ascii: "/") { break }
      guard self.position > start else { throw .malformed }
      let (key, value) = try self.readAttribute()
      if key.prefix.isEmpty, key.local == "xmlns" {
        scope[""] = value
      } else if key.prefix == "xmlns" {
        // RFC 4918 and Namespaces in XML 1.0: a prefix cannot be undeclared.
        guard !value.isEmpty, key.local != "xml" else { throw .malformed }
        scope[key.local] = value
      } else {
        attributes.append((key, value))
      }
      guard attributes.count <= Self.attributeCountMax, scope.count <= Self.attributeCountMax else {
        throw .limitExceeded
      }
    }
    var element = XMLElement(try Self.resolveNamespace(name, scope, isAttribute: false))
    for (key, value) in attributes {
      element.attributes.append(.init(name: try Self.resolveNamespace(key, scope, isAttribute: true), value: value))
    }
    if self.isAt("/>") {
      self.position += 2
      return element
    }
    try self.skip(">")
    element.content = try self.readContent(scope, level: level)
    let end = try self.readName()
    guard end.prefix == name.prefix, end.local == name.local else { throw .malformed }
    self.skipSpace()
    try self.skip(">")
    return element
  }

  private static func resolveNamespace(
    _ name: RawName, _ scope: [String: String], isAttribute: Bool
  ) throws(Fault) -> XMLElement.Name {
    if name.prefix.isEmpty { return XMLElement.Name(isAttribute ? "" : scope[""] ?? "", name.local) }
    guard let namespace = scope[name.prefix] else { throw .malformed }
    return XMLElement.Name(namespace, name.local)
  }

  private mutating func readAttribute() throws(Fault) -> (RawName, String) {
    let key = try self.readName()
    self.skipSpace()
    try self.skip("=")
    self.skipSpace()
    let value: ArraySlice<UInt8>
    if self.isAt("\"") {
      self.position += 1
      value = try self.take(until: "\"")
    } else {
      try self.skip("'")
      value = try self.take(until: "'")
    }
    guard !value.contains(UInt8(ascii: "<")) else { throw .malformed }
    // XML 1.0, 3.3.3: a line end or tab becomes a space unless it is a character reference.
    return (key, try Self.decodedText(value.map { Self.isSpace($0) ? UInt8(ascii: " ") : $0 }[...]))
  }

  /// Reads up to the name in the end tag.
  private mutating func readContent(_ scope: [String: String], level: Int) throws(Fault) -> [XMLElement.Content] {
    var content: [XMLElement.Content] = []
    var text = ""
    func flush() {
      if !text.isEmpty { content.append(.text(text)) }
      text = ""
    }
    while self.nextByte != nil {
      if self.isAt("</") {
        self.position += 2
        flush()
        return content
      } else if self.isAt("<![CDATA[") {
        try self.skip("<![CDATA[")
        text += String(decoding: try self.take(until: "]]>"), as: UTF8.self)
      } else if self.isAt("<!--") {
        _ = try self.take(until: "-->")
      } else if self.isAt("<?") {
        _ = try self.take(until: "?>")
      } else if self.isAt("<!") {
        throw .documentType
      } else if self.isAt("<") {
        flush()
        content.append(.element(try self.readElement(scope, level: level + 1)))
      } else {
        let start = self.position
        while let byte = self.nextByte, byte != UInt8(ascii: "<") { self.position += 1 }
        text += try Self.decodedText(self.bytes[start..<self.position])
      }
    }
    throw .malformed
  }

  // MARK: Characters

  private static let entities: [String: Unicode.Scalar] = ["lt": "<", "gt": ">", "amp": "&", "quot": "\"", "apos": "'"]

  private static func decodedText(_ bytes: ArraySlice<UInt8>) throws(Fault) -> String {
    guard bytes.contains(UInt8(ascii: "&")) else { return String(decoding: bytes, as: UTF8.self) }
    var result = String.UnicodeScalarView()
    var rest = bytes
    while let sign = rest.firstIndex(of: UInt8(ascii: "&")) {
      result += String(decoding: rest[..<sign], as: UTF8.self).unicodeScalars
      guard let end = rest[sign...].firstIndex(of: UInt8(ascii: ";")) else { throw .malformed }
      let name = String(decoding: rest[(sign + 1)..<end], as: UTF8.self)
      guard let scalar = Self.entities[name] ?? Self.numericReferenceCharacter(name) else { throw .malformed }
      result.append(scalar)
      rest = rest[(end + 1)...]
    }
    result += String(decoding: rest, as: UTF8.self).unicodeScalars
    return String(result)
  }

  /// Decodes a character reference: `#65` or `#x41`.
  private static func numericReferenceCharacter(_ reference: String) -> Unicode.Scalar? {
    guard reference.hasPrefix("#") else { return nil }
    let digits = reference.dropFirst()
    let value = digits.hasPrefix("x") ? UInt32(digits.dropFirst(), radix: 16) : UInt32(digits)
    guard let value, value >= 0x20 || [0x09, 0x0A, 0x0D].contains(value) else { return nil }
    return Unicode.Scalar(value)
  }
}
