// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// Reads the files that people save with an editor: settings, passwords, keys, certificates, codes and lists.
package enum SavedText {
  private static let byteOrderMark: [UInt8] = [0xef, 0xbb, 0xbf]
  private static let lineFeed: UInt8 = UInt8(ascii: "\n")
  private static let carriageReturn: UInt8 = UInt8(ascii: "\r")
  private static let wideEncodings: [(mark: [UInt8], encoding: String.Encoding)] = [
    ([0xff, 0xfe, 0, 0], .utf32), ([0, 0, 0xfe, 0xff], .utf32), ([0xff, 0xfe], .utf16), ([0xfe, 0xff], .utf16),
  ]

  /// Undoes what some editors add: line ends of CRLF or CR, byte order marks, UTF-16 and UTF-32. All other bytes stay.
  package static func normalized(_ bytes: [UInt8]) -> [UInt8] {
    let lines: [ArraySlice<UInt8>] = (self.utf8(bytes) ?? bytes)
      .split(separator: self.lineFeed, omittingEmptySubsequences: false).map { line in
        // Files that were joined, such as a chain of certificates, have a mark before each part.
        line.dropFirst(line.starts(with: self.byteOrderMark) ? self.byteOrderMark.count : 0)
          .dropLast(line.last == self.carriageReturn ? 1 : 0)
      }
    return lines.joined(separator: [self.lineFeed]).map { $0 == self.carriageReturn ? self.lineFeed : $0 }
  }

  /// The normalized text; nil if the bytes are not valid Unicode.
  package static func decoded(_ bytes: [UInt8]) -> String? { String(validating: self.normalized(bytes), as: UTF8.self) }

  /// Whether the first bytes of a file end with a whole line end.
  package static func endsLine(_ bytes: [UInt8]) -> Bool { self.utf8(bytes)?.last == self.lineFeed }

  /// Converts from the encoding that the byte order mark names, if any. Nil if the text is invalid in that encoding.
  private static func utf8(_ bytes: [UInt8]) -> [UInt8]? {
    guard let (mark, encoding) = self.wideEncodings.first(where: { bytes.starts(with: $0.mark) }) else { return bytes }
    // Foundation would drop an incomplete last character.
    guard bytes.count.isMultiple(of: mark.count) else { return nil }
    return String(bytes: bytes, encoding: encoding).map { Array($0.utf8) }
  }
}
