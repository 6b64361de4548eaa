// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Glibc

/// The terminal of this process, and the texts that are safe to show on it.
package enum Terminal {
  package static var isOutputTerminal: Bool { isatty(STDOUT_FILENO) == 1 }
  package static var isErrorTerminal: Bool { isatty(STDERR_FILENO) == 1 }

  /// Whether the terminal understands no escape sequences.
  package static var isDumb: Bool { getenv("TERM").map { String(cString: $0) } == "dumb" }

  /// The width in columns of the terminal on standard error.
  package static var width: Int {
    var size = winsize()
    guard ioctl(STDERR_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0 else { return 80 }
    return Int(size.ws_col)
  }

  package static func writeError(_ text: String) {
    let bytes = Array(text.utf8)
    // A failure cannot be reported anywhere.
    _ = Glibc.write(STDERR_FILENO, bytes, bytes.count)
  }

  /// Escapes control characters and characters that change the direction of text, for example as `\n` or `\u{1b}`, so
  /// that a name from the domain cannot mislead the user. Bytes that are not valid text appear as `\xe9`.
  package static func escaped(_ text: String) -> String {
    guard text.unicodeScalars.contains(where: self.isDangerous) else { return text }
    var result = String.UnicodeScalarView()
    for scalar in text.unicodeScalars {
      if !self.isDangerous(scalar) {
        result.append(scalar)
      } else {
        let escape =
          switch scalar {
          case "\n": "\\n"
          case "\t": "\\t"
          case "\r": "\\r"
          default:
            LocalNameEncoding.rawByte(scalar).map { "\\x\(String($0, radix: 16))" }
              ?? "\\u{\(String(scalar.value, radix: 16))}"
          }
        result.append(contentsOf: escape.unicodeScalars)
      }
    }
    return String(result)
  }

  private static func isDangerous(_ scalar: UnicodeScalar) -> Bool {
    if LocalNameEncoding.rawByte(scalar) != nil { return true }
    return switch scalar.value {
    case 0..<0x20, 0x7F..<0xA0, 0x200E, 0x200F, 0x2028...0x202E, 0x2066...0x2069, 0xFEFF: true
    default: false
    }
  }
}
