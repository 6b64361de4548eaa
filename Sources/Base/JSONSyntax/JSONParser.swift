// SPDX-License-Identifier: Apache-2.0

/// Parses JSON by RFC 8259. A byte order mark is accepted. A name that is repeated in an object is not.
package struct JSONParser {
  private let bytes: ArraySlice<UInt8>
  private let allowsLastComma: Bool
  private let depthMax: Int
  private var position: Int

  private static let shownNameByteCountMax: Int = 100
  private static let notUTF8: String = "this is not UTF-8; save the text as UTF-8"
  private static let escapes: [UInt8: UInt8] = Dictionary(
    uniqueKeysWithValues: zip("\"\\/bfnrt".utf8, "\"\\/\u{8}\u{c}\n\r\t".utf8))

  /// - Parameters:
  ///   - bytes: the text, in UTF-8.
  ///   - allowsLastComma: whether to accept a comma after the last element, as Foundation does.
  ///   - depthMax: how many objects and arrays may enclose a value.
  package static func parse(
    _ bytes: [UInt8], allowsLastComma: Bool = false, depthMax: Int = JSONFault.depthMax
  ) throws(JSONFault) -> JSONValue {
    let text: ArraySlice<UInt8> = bytes.trimmingPrefix("\u{feff}".utf8)
    var parser = JSONParser(
      bytes: text, allowsLastComma: allowsLastComma, depthMax: depthMax, position: text.startIndex)
    if text.prefix(8).contains(0) { throw parser.fault(self.notUTF8) }
    let value = try parser.value(depth: 0)
    parser.skipSpace()
    guard parser.next == nil else { throw parser.fault("unexpected text after the end") }
    return value
  }

  private var next: UInt8? { self.position < self.bytes.endIndex ? self.bytes[self.position] : nil }

  private func fault(_ problem: String, at position: Int? = nil) -> JSONFault {
    let before = self.bytes[..<(position ?? self.position)]
    return JSONFault(before.count == self.bytes.count ? "the text ends too soon: \(problem)" : problem, after: before)
  }

  private mutating func skipSpace() {
    while let next, " \t\n\r".utf8.contains(next) { self.position += 1 }
  }

  private mutating func take(_ token: String) -> Bool {
    guard self.bytes[self.position...].starts(with: token.utf8) else { return false }
    self.position += token.utf8.count
    return true
  }

  private mutating func value(depth: Int) throws(JSONFault) -> JSONValue {
    guard depth <= self.depthMax else { throw self.fault("this is nested more than \(self.depthMax) levels deep") }
    self.skipSpace()
    let start = self.position
    let content = try self.content(depth: depth)
    return JSONValue(content: content, source: self.bytes[start..<self.position])
  }

  private mutating func content(depth: Int) throws(JSONFault) -> JSONValue.Content {
    if self.take("\"") { return .string(try self.string()) }
    if self.take("[") {
      var elements: [JSONValue] = []
      while try self.hasElement(before: "]", isFirst: elements.isEmpty) {
        elements.append(try self.value(depth: depth + 1))
      }
      return .array(elements)
    }
    if self.take("{") {
      var members: [JSONValue.Member] = []
      var names: Set<[UInt8]> = []
      while try self.hasElement(before: "}", isFirst: members.isEmpty) {
        members.append((try self.name(notIn: &names), try self.value(depth: depth + 1)))
      }
      return .object(members)
    }
    if self.take("null") { return .null }
    if self.take("true") { return .bool(true) }
    if self.take("false") { return .bool(false) }
    guard self.take("-") || self.isAtDigit else {
      throw self.fault("a value belongs here; text must be in double quotes")
    }
    try self.unsignedNumber()
    return .number
  }

  /// Moves to the next element of an object or array, or past its closing bracket.
  private mutating func hasElement(before bracket: String, isFirst: Bool) throws(JSONFault) -> Bool {
    self.skipSpace()
    if self.take(bracket) { return false }
    let comma = self.position
    guard isFirst || self.take(",") else { throw self.fault("a comma or \(bracket) belongs here") }
    self.skipSpace()
    guard self.take(bracket) else { return true }
    guard self.allowsLastComma else { throw self.fault("remove the comma after the last element", at: comma) }
    return false
  }

  private mutating func name(notIn names: inout Set<[UInt8]>) throws(JSONFault) -> [UInt8] {
    let start: Int = self.position
    guard self.take("\"") else { throw self.fault("a name in double quotes belongs here") }
    let name = try self.string()
    guard names.insert(name).inserted else {
      throw self.fault(JSONFault.repetition(of: String(utf8: name.prefix(Self.shownNameByteCountMax))), at: start)
    }
    self.skipSpace()
    guard self.take(":") else { throw self.fault("a colon belongs here") }
    return name
  }

  /// Reads a string after its opening quote.
  private mutating func string() throws(JSONFault) -> [UInt8] {
    var text: [UInt8] = []
    while true {
      let run = self.bytes[self.position...].prefix {
        $0 >= 0x20 && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "\\")
      }
      guard String(validating: run, as: UTF8.self) != nil else { throw self.fault(Self.notUTF8) }
      text += run
      self.position = run.endIndex
      if self.take("\"") { return text }
      guard self.take("\\") else { throw self.fault("a double quote at the end of the text belongs here") }
      text += try self.escape()
    }
  }

  private mutating func escape() throws(JSONFault) -> [UInt8] {
    if let next, let byte = Self.escapes[next] {
      self.position += 1
      return [byte]
    }
    guard self.take("u") else { throw self.fault("a backslash is written as \\\\") }
    var units = [try self.codeUnit()]
    if UTF16.isLeadSurrogate(units[0]), self.take("\\u") { units.append(try self.codeUnit()) }
    guard let text = String(validating: units, as: UTF16.self) else {
      throw self.fault("a surrogate pair is incomplete")
    }
    return Array(text.utf8)
  }

  private mutating func codeUnit() throws(JSONFault) -> UInt16 {
    var unit: UInt16 = 0
    for _ in 0..<4 {
      guard let next, let digit = Character(Unicode.Scalar(next)).hexDigitValue else {
        throw self.fault("four hexadecimal digits belong after \\u")
      }
      unit = unit << 4 | UInt16(digit)
      self.position += 1
    }
    return unit
  }

  private mutating func unsignedNumber() throws(JSONFault) {
    // A number must not continue after a leading zero.
    if !self.take("0") { try self.digits() }
    if self.take(".") { try self.digits() }
    if self.take("e") || self.take("E") {
      if !self.take("+") { _ = self.take("-") }
      try self.digits()
    }
  }

  private var isAtDigit: Bool { self.next.map((UInt8(ascii: "0")...UInt8(ascii: "9")).contains) ?? false }

  private mutating func digits() throws(JSONFault) {
    guard self.isAtDigit else { throw self.fault("a digit belongs here") }
    while self.isAtDigit { self.position += 1 }
  }
}
