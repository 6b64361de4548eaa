// SPDX-License-Identifier: Apache-2.0

/// The first syntax error in a JSON text and its position, for people who have edited a file by hand.
package struct JSONFault: Error, Hashable, Sendable, CustomStringConvertible {
  /// Deeper nesting is an error.
  package static let depthMax = 512

  /// Starts at 1.
  package let line: Int
  /// Starts at 1, in characters of the line.
  package let column: Int
  /// A description without capital letter and full stop.
  package let problem: String

  package var description: String { "line \(self.line), column \(self.column): \(self.problem)" }

  /// Finds the first error by RFC 8259; nil if there is none. A byte order mark is accepted.
  ///
  /// - Parameter allowsLastComma: whether to accept a comma after the last element, as Foundation does.
  package init?(in bytes: [UInt8], allowsLastComma: Bool = true) {
    var scanner = JSONScanner(bytes)
    scanner.allowsLastComma = allowsLastComma
    do throws(JSONScanner.Fault) {
      try scanner.scan()
      return nil
    } catch {
      let before = scanner.bytes.prefix(error.position)
      let line = before.lastIndex(of: UInt8(ascii: "\n")).map { before[before.index(after: $0)...] } ?? before
      self.line = before.count { $0 == UInt8(ascii: "\n") } + 1
      // Do not count continuation bytes of UTF-8 characters.
      self.column = line.count { $0 & 0xc0 != 0x80 } + 1
      self.problem = error.problem
    }
  }

  /// Finds the first value of a well-formed text that a decoder refuses, for decoders whose errors name no field. It
  /// searches for the shortest refused beginning of the text.
  ///
  /// - Returns: a name such as `entries.2.path`; empty for the outermost value.
  package static func refusedField(in bytes: [UInt8], isAccepted: ([UInt8]) -> Bool) -> String {
    var (low, high, field) = (0, bytes.count, "")
    while low < high {
      let middle = (low + high) / 2
      var scanner = JSONScanner(bytes)
      if let beginning = scanner.beginning(throughValueFrom: middle) {
        if isAccepted(beginning) {
          low = middle + 1
          continue
        }
        field = scanner.path.map(\.name).joined(separator: ".")
      }
      high = middle
    }
    return field
  }

  /// Why a decoder refused a text: the first syntax error, or else the missing or invalid value.
  package static func explain(_ error: any Error, in bytes: some Sequence<UInt8>) -> String {
    if let fault = JSONFault(in: Array(bytes)) { return "\(fault)" }
    switch error as? DecodingError {
    case .keyNotFound(let key, let context): return "\(self.name(context.codingPath + [key])) is missing"
    case .typeMismatch(_, let context), .valueNotFound(_, let context), .dataCorrupted(let context):
      return "\(self.name(context.codingPath)) has an invalid value"
    default: return "it has an invalid value"
    }
  }

  private static func name(_ path: [any CodingKey]) -> String {
    let name = path.map { $0.intValue.map { "\($0)" } ?? $0.stringValue }.joined(separator: ".")
    return name.isEmpty ? "it" : "\"\(name)\""
  }
}

/// Scans a text up to the first syntax error.
private struct JSONScanner {
  struct Fault: Error {
    let position: Int
    let problem: String
  }

  let bytes: [UInt8]
  var allowsLastComma: Bool = true
  /// The names and indices that lead to the current value, each with the bracket that ends its object or array.
  private(set) var path: [(name: String, bracket: UInt8)] = []
  /// Scanning stops before the first value that begins here or later.
  private var stop: Int = .max
  private var position = 0

  init(_ bytes: [UInt8]) { self.bytes = Array(bytes.trimmingPrefix("\u{feff}".utf8)) }

  /// Cuts a well-formed text after the first value that begins at `offset` or later, and closes all brackets. If that
  /// value is an object or an array, it is left empty. Nil if there is no such value.
  mutating func beginning(throughValueFrom offset: Int) -> [UInt8]? {
    self.stop = offset
    guard (try? self.scan()) == nil else { return nil }
    self.stop = .max
    let bracket = self.take("{") ? "}" : self.take("[") ? "]" : ""
    if bracket.isEmpty { try? self.value(depth: 0) }
    return Array(self.bytes[..<self.position]) + Array(bracket.utf8) + self.path.reversed().map(\.bracket)
  }

  mutating func scan() throws(Fault) {
    if self.bytes.prefix(8).contains(0) { throw self.fault("this is not UTF-8; save the text as UTF-8") }
    try self.value(depth: 0)
    self.skipSpace()
    if self.next != nil { throw self.fault("unexpected text after the end") }
  }

  private var next: UInt8? { self.position < self.bytes.count ? self.bytes[self.position] : nil }

  private func fault(_ problem: String) -> Fault {
    Fault(position: self.position, problem: self.next == nil ? "the text ends too soon: \(problem)" : problem)
  }

  private mutating func skipSpace() {
    while let next, [0x20, 0x09, 0x0a, 0x0d].contains(next) { self.position += 1 }
  }

  private mutating func take(_ character: Unicode.Scalar) -> Bool {
    guard self.next == UInt8(ascii: character) else { return false }
    self.position += 1
    return true
  }

  private mutating func value(depth: Int) throws(Fault) {
    guard depth < JSONFault.depthMax else { throw self.fault("this is nested too deep") }
    self.skipSpace()
    guard self.position < self.stop else { throw self.fault("scanning has stopped") }
    switch self.next {
    case UInt8(ascii: "{"): try self.object(depth: depth)
    case UInt8(ascii: "["): try self.array(depth: depth)
    case UInt8(ascii: "\""): try self.string()
    case UInt8(ascii: "-"), .some(UInt8(ascii: "0")...UInt8(ascii: "9")): try self.number()
    default:
      for word in ["true", "false", "null"] where self.bytes[self.position...].starts(with: word.utf8) {
        self.position += word.utf8.count
        return
      }
      throw self.fault("a value belongs here; text must be in double quotes")
    }
  }

  private mutating func object(depth: Int) throws(Fault) {
    self.position += 1
    while true {
      self.skipSpace()
      if self.take("}") { return }
      guard self.next == UInt8(ascii: "\"") else { throw self.fault("a name in double quotes belongs here") }
      let start = self.position + 1
      try self.string()
      self.path.append((String(decoding: self.bytes[start..<self.position - 1], as: UTF8.self), UInt8(ascii: "}")))
      self.skipSpace()
      guard self.take(":") else { throw self.fault("a colon belongs here") }
      try self.value(depth: depth + 1)
      try self.endElement(before: "}")
    }
  }

  private mutating func array(depth: Int) throws(Fault) {
    self.position += 1
    for index in 0... {
      self.skipSpace()
      if self.take("]") { return }
      self.path.append(("\(index)", UInt8(ascii: "]")))
      try self.value(depth: depth + 1)
      try self.endElement(before: "]")
    }
  }

  private mutating func endElement(before bracket: Unicode.Scalar) throws(Fault) {
    self.path.removeLast()
    self.skipSpace()
    if self.next == UInt8(ascii: bracket) { return }
    let comma = self.position
    guard self.take(",") else { throw self.fault("a comma or \(bracket) belongs here") }
    self.skipSpace()
    if !self.allowsLastComma, self.next == UInt8(ascii: bracket) {
      throw Fault(position: comma, problem: "remove the comma after the last element")
    }
  }

  private mutating func string() throws(Fault) {
    self.position += 1
    while let byte = self.next, byte >= 0x20 {
      self.position += 1
      if byte == UInt8(ascii: "\"") { return }
      if byte == UInt8(ascii: "\\") { try self.escape() }
    }
    throw self.fault("a double quote at the end of the text belongs here")
  }

  private mutating func escape() throws(Fault) {
    if self.take("u") {
      for _ in 0..<4 {
        guard let next, Character(Unicode.Scalar(next)).isHexDigit else {
          throw self.fault("four hexadecimal digits belong after \\u")
        }
        self.position += 1
      }
    } else {
      guard let next, "\"\\/bfnrt".utf8.contains(next) else { throw self.fault("a backslash is written as \\\\") }
      self.position += 1
    }
  }

  private mutating func number() throws(Fault) {
    _ = self.take("-")
    // A number must not continue after a leading zero.
    if !self.take("0") { try self.digits() }
    if self.take(".") { try self.digits() }
    if self.take("e") || self.take("E") {
      if !self.take("+") { _ = self.take("-") }
      try self.digits()
    }
  }

  private mutating func digits() throws(Fault) {
    let start = self.position
    while let next, (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(next) { self.position += 1 }
    if self.position == start { throw self.fault("a digit belongs here") }
  }
}
