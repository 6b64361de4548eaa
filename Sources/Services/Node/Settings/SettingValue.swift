// SPDX-License-Identifier: Apache-2.0

internal import JSONSyntax

/// The value of a setting. Each property is nil if the value cannot be read as that type.
enum SettingValue {
  /// From a flag or the environment. Commas separate the elements of a list.
  case plain(String)
  /// From a file. Booleans and numbers can stand for each other, but text stands for neither.
  case json(JSONValue)

  private static let flagsByWord: [String: Bool] = [
    "true": true, "yes": true, "1": true, "false": false, "no": false, "0": false,
  ]

  var text: String? {
    switch self {
    case .plain(let text): text
    case .json(let value): value.text
    }
  }

  /// A port alone can be a number.
  var addressOrPort: String? {
    if case .json(let value) = self, let port = value.integer { "\(port)" } else { self.text }
  }

  var real: Double? {
    switch self {
    case .plain(let text): Double(text)
    case .json(let value): if case .bool(let isTrue) = value.content { isTrue ? 1 : 0 } else { value.real }
    }
  }

  var integer: Int? {
    if case .plain(let text) = self { Int(text) } else { self.real.flatMap { Int(exactly: $0) } }
  }

  var flag: Bool? {
    if case .plain(let text) = self { Self.flagsByWord[text.lowercased()] } else { self.real.map { $0 != 0 } }
  }

  var texts: [String]? {
    switch self {
    case .plain(let text):
      return text.split(separator: ",", omittingEmptySubsequences: false).map { (part: Substring) -> String in
        String(part.drop(while: \.isWhitespace).reversed().drop(while: \.isWhitespace).reversed())
      }
    case .json(let value):
      let texts = value.elements?.compactMap(\.text)
      return texts?.count == value.elements?.count ? texts : nil
    }
  }
}
