// SPDX-License-Identifier: Apache-2.0

import Support
import Testing

@Suite("Hexadecimal digits, percent escapes and varints")
struct EncodingTests {
  @Test("Hexadecimal text has two digits for each byte")
  func hex() {
    #expect(Hex.text([]) == "")
    #expect(Hex.text([0xff, 0, 0x09, 0xa0, 0xff].dropFirst()) == "0009a0ff")
    #expect(Hex.text([0x0a, 0xf9], uppercase: true) == "0AF9")
    #expect(Hex.text(of: UInt64(0x1ab)) == "00000000000001ab" && Hex.text(of: UInt16(0x2028)) == "2028")
  }

  @Test("Percent escapes can be decoded again")
  func percent() {
    #expect(percentEncoded("a é\n".utf8) { $0 == UInt8(ascii: "a") } == "a%20%C3%A9%0A")
    #expect(percentDecoded(percentEncoded(0...255) { _ in false }.utf8) == Array(0...255))
  }

  @Test("A varint ends at its first byte below 128, and has at most ten bytes")
  func varints() {
    let nine = [UInt8](repeating: 0xff, count: 9)
    let cases: [([UInt8], UInt64)] = [
      ([0], 0), ([0x7f], 127), ([0xac, 2], 300), ([0x81, 0], 1), (nine + [1], .max), (nine + [0x7e], .max >> 1),
    ]
    for (bytes, value) in cases {
      var rest = (bytes + [7])[...]
      #expect(Varint.read { rest.popFirst() } == value)
      #expect(rest == [7])
    }
    for bytes in [[], [0x80], nine, nine + [0x80, 0]] {
      var rest = bytes[...]
      #expect(Varint.read { rest.popFirst() } == nil)
    }
  }
}
