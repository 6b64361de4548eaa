// SPDX-License-Identifier: Apache-2.0

/// The first syntax error in a JSON text and its position, for people who have edited a file by hand.
package struct JSONFault: Error, Hashable, Sendable, CustomStringConvertible {
  /// How many objects and arrays may enclose a value.
  package static let depthMax: Int = 512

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
    do {
      _ = try JSONParser.parse(bytes, allowsLastComma: allowsLastComma)
      return nil
    } catch {
      self = error
    }
  }

  init(_ problem: String, after text: ArraySlice<UInt8>) {
    self.line = text.count { $0 == UInt8(ascii: "\n") } + 1
    // Do not count continuation bytes of UTF-8 characters.
    self.column = text.reversed().prefix { $0 != UInt8(ascii: "\n") }.count { $0 & 0xc0 != 0x80 } + 1
    self.problem = problem
  }

  /// Finds the first value of a well-formed text that a decoder refuses, for decoders whose errors name no field. It
  /// searches for the shortest refused beginning of the text.
  ///
  /// - Returns: a name such as `entries.2.path`; empty for the outermost value.
  package static func refusedField(in bytes: [UInt8], isAccepted: ([UInt8]) -> Bool) -> String {
    guard let root = try? JSONParser.parse(bytes) else { return "" }
    var (low, high, field) = (root.source.startIndex, root.source.endIndex, "")
    while low < high {
      let middle = (low + high) / 2
      let cut = self.cut(root, at: middle)
      if isAccepted(Array(bytes[..<cut.end]) + cut.brackets) {
        low = middle + 1
      } else {
        (high, field) = (middle, cut.path.joined(separator: "."))
      }
    }
    return field
  }

  /// Cuts a text after the last value that begins at `offset` or before. An object or array is left empty.
  ///
  /// - Returns: the path to that value, the position of the cut, and the brackets that must follow it.
  private static func cut(_ value: JSONValue, at offset: Int) -> (path: [String], end: Int, brackets: [UInt8]) {
    let child: (name: String, value: JSONValue)?
    switch value.content {
    case .object(let members):
      child = members.last { $0.value.source.startIndex <= offset }.map { (String(utf8: $0.key), $0.value) }
    case .array(let elements):
      child = elements.lastIndex { $0.source.startIndex <= offset }.map { ("\($0)", elements[$0]) }
    default: return ([], value.source.endIndex, [])
    }
    let bracket = Array(value.source.suffix(1))
    guard let child else { return ([], value.source.startIndex + 1, bracket) }
    let inner = self.cut(child.value, at: offset)
    return ([child.name] + inner.path, inner.end, inner.brackets + bracket)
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
