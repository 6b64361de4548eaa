// SPDX-License-Identifier: Apache-2.0

/// Writes hexadecimal digits, with leading zeros.
@usableFromInline package enum Hex {
  /// Two digits for each byte.
  @inlinable package static func text(_ bytes: some Collection<UInt8>, uppercase: Bool = false) -> String {
    let ten: UInt8 = UInt8(ascii: uppercase ? "A" : "a")
    func digit(_ value: UInt8) -> UInt8 { value < 10 ? UInt8(ascii: "0") + value : ten + value - 10 }
    return String(unsafeUninitializedCapacity: 2 * bytes.count) { text in
      for (index, byte) in bytes.enumerated() {
        (text[2 * index], text[2 * index + 1]) = (digit(byte >> 4), digit(byte & 15))
      }
      return 2 * bytes.count
    }
  }

  /// Two digits for each byte of the number's type, such as 16 for `UInt64`.
  @inlinable package static func text(of number: some FixedWidthInteger, uppercase: Bool = false) -> String {
    withUnsafeBytes(of: number.bigEndian) { self.text($0, uppercase: uppercase) }
  }
}
