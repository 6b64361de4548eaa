// SPDX-License-Identifier: Apache-2.0

/// Converts a program's names for metrics and labels to valid names of the text format.
enum MetricName {
  static let byteCountMax = 128

  /// Replaces each invalid byte by `_`; nil if the name is empty or too long.
  static func sanitizedMetricName(_ text: String) -> String? {
    self.sanitized(text) { self.isLetter($0) || $0 == UInt8(ascii: ":") }
  }

  /// Replaces each invalid byte of a label's name by `_`. Returns nil if the name is empty, too long or reserved. The
  /// reserved names are `le`, `quantile`, and all that begin with `__`.
  static func sanitizedLabelName(_ text: String) -> String? {
    guard let name = self.sanitized(text, self.isLetter), !name.hasPrefix("__"), name != "le", name != "quantile" else {
      return nil
    }
    return name
  }

  private static func sanitized(_ text: String, _ isAllowed: (UInt8) -> Bool) -> String? {
    guard !text.isEmpty, text.utf8.count <= self.byteCountMax else { return nil }
    var bytes = text.utf8.map { isAllowed($0) || self.isDigit($0) ? $0 : UInt8(ascii: "_") }
    if self.isDigit(bytes[0]) { bytes.insert(UInt8(ascii: "_"), at: 0) }
    return String(decoding: bytes, as: UTF8.self)
  }

  private static func isLetter(_ byte: UInt8) -> Bool {
    switch byte {
    case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"), UInt8(ascii: "_"): true
    default: false
    }
  }

  private static func isDigit(_ byte: UInt8) -> Bool {
    (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
  }
}
