// SPDX-License-Identifier: Apache-2.0

/// Finds the ends of JSON values in a stream, on one line each or pretty-printed. It does not check their syntax.
package struct JSONSplitter: Sendable {
  private var position: Int = 0
  private var depth: Int = 0
  private var isInString: Bool = false
  private var isEscaped: Bool = false

  package init() {}

  /// The index after the first value or blank line; nil if more input is needed. The caller must then either append to
  /// the buffer, or remove the bytes before the index.
  package mutating func end(ofValueIn buffer: [UInt8]) -> Int? {
    while self.position < buffer.count {
      let byte: UInt8 = buffer[self.position]
      self.position += 1
      guard self.endsValue(byte) else { continue }
      defer { self = JSONSplitter() }
      return self.position
    }
    return nil
  }

  private mutating func endsValue(_ byte: UInt8) -> Bool {
    // A string cannot span lines, so an unclosed one is reported at once.
    if byte == UInt8(ascii: "\n") { return self.depth == 0 || self.isInString }
    if self.isInString {
      self.isInString = self.isEscaped || byte != UInt8(ascii: "\"")
      self.isEscaped = !self.isEscaped && byte == UInt8(ascii: "\\")
      return false
    }
    switch byte {
    case UInt8(ascii: "\""): self.isInString = true
    case UInt8(ascii: "{"), UInt8(ascii: "["): self.depth += 1
    case UInt8(ascii: "}"), UInt8(ascii: "]"):
      self.depth -= 1
      return self.depth <= 0
    default: break
    }
    return false
  }
}
