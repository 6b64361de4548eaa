// SPDX-License-Identifier: Apache-2.0

/// Writes bytes as percent escapes with upper-case digits, except those for which `isPlain` holds.
@inlinable package func percentEncoded(_ bytes: some Sequence<UInt8>, except isPlain: (UInt8) -> Bool) -> String {
  var text: [UInt8] = []
  for byte in bytes {
    if isPlain(byte) { text.append(byte) } else { text += ("%" + Hex.text(of: byte, uppercase: true)).utf8 }
  }
  return String(decoding: text, as: UTF8.self)
}

/// Decodes percent escapes.
///
/// - Parameter plusIsSpace: whether `+` means a space, as in forms.
/// - Returns: nil if a percent sign is not followed by two hexadecimal digits.
package func percentDecoded(_ text: some Sequence<UInt8>, plusIsSpace: Bool = false) -> [UInt8]? {
  var bytes: [UInt8] = []
  var rest = text.makeIterator()
  while let byte = rest.next() {
    if byte == UInt8(ascii: "%") {
      guard let high = rest.next().flatMap(hexValue), let low = rest.next().flatMap(hexValue) else { return nil }
      bytes.append(high << 4 | low)
    } else {
      bytes.append(plusIsSpace && byte == UInt8(ascii: "+") ? UInt8(ascii: " ") : byte)
    }
  }
  return bytes
}

private func hexValue(_ digit: UInt8) -> UInt8? {
  switch digit {
  case UInt8(ascii: "0")...UInt8(ascii: "9"): digit - UInt8(ascii: "0")
  case UInt8(ascii: "a")...UInt8(ascii: "f"): digit - UInt8(ascii: "a") + 10
  case UInt8(ascii: "A")...UInt8(ascii: "F"): digit - UInt8(ascii: "A") + 10
  default: nil
  }
}
