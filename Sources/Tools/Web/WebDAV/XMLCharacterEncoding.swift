// SPDX-License-Identifier: Apache-2.0

/// The encodings of XML that WebDAV requires (RFC 4918, 19).
enum XMLCharacterEncoding {
  private static let utf8ByteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]

  /// Converts a document to UTF-8 without a byte order mark. Nil if it is neither valid UTF-8 nor UTF-16.
  static func utf8(_ bytes: [UInt8]) -> [UInt8]? {
    if let isBigEndian = self.isBigEndian(bytes) { return self.utf8(utf16: bytes, isBigEndian: isBigEndian) }
    guard String(validating: bytes, as: UTF8.self) != nil else { return nil }
    return bytes.starts(with: self.utf8ByteOrderMark) ? Array(bytes.dropFirst(self.utf8ByteOrderMark.count)) : bytes
  }

  /// The byte order of UTF-16; nil for another encoding.
  ///
  /// The byte order mark decides. Without one, the zero byte of the first character decides: XML begins with `<` or a
  /// space, and no other supported encoding has zeros. So the charset in the header `Content-Type` is not needed.
  private static func isBigEndian(_ bytes: [UInt8]) -> Bool? {
    guard bytes.count >= 2 else { return nil }
    return switch (bytes[0], bytes[1]) {
    case (0xFE, 0xFF), (0, 1...): true
    case (0xFF, 0xFE), (1..., 0): false
    default: nil
    }
  }

  private static func utf8(utf16 bytes: [UInt8], isBigEndian: Bool) -> [UInt8]? {
    guard bytes.count.isMultiple(of: 2) else { return nil }
    var units = stride(from: 0, to: bytes.count, by: 2).map { index in
      let (first, second) = (UInt16(bytes[index]), UInt16(bytes[index + 1]))
      return isBigEndian ? first << 8 | second : second << 8 | first
    }
    if units.first == 0xFEFF { units.removeFirst() }
    return String(validating: units, as: UTF16.self).map { Array($0.utf8) }
  }
}
