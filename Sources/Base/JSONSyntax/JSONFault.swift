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

  /// Finds the first error; nil if there is none.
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

  package static func repetition(of name: String) -> String { "\(name.debugDescription) is given twice; remove one" }

  /// Throws the first error. Call this before a decoder of Foundation, which would ignore a repeated name.
  package static func check(_ bytes: some Sequence<UInt8>) throws(JSONFault) {
    if let fault = JSONFault(in: Array(bytes)) { throw fault }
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
