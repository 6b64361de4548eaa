// SPDX-License-Identifier: Apache-2.0

/// Quotes text for a command line.
package enum ShellWord {
  /// The text as one word of a shell command, without any special meaning. Use it in commands that are shown for people
  /// to run: file names can contain anything.
  package static func quoted(_ text: String) -> String {
    if !text.isEmpty, text.utf8.allSatisfy(self.isPlain) { return text }
    // Compare bytes, not characters: in Swift, a quote and a combining accent after it are one character.
    let quote = UInt8(ascii: "'")
    let inner = text.utf8.flatMap { $0 == quote ? Array(#"'\''"#.utf8) : [$0] }
    return String(decoding: [quote] + inner + [quote], as: UTF8.self)
  }

  private static func isPlain(_ byte: UInt8) -> Bool {
    switch byte {
    case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
      UInt8(ascii: "0")...UInt8(ascii: "9"):
      true
    default: "/._-+,:@%".utf8.contains(byte)
    }
  }
}
