// SPDX-License-Identifier: Apache-2.0

internal import JSONSyntax

/// A number in JSON's syntax. Integers never pass through floating point, so all 64 bits stay exact.
struct JSONNumber {
  let text: String
  private let isNegative: Bool
  /// The magnitude is `digits` times ten to the power of `exponent`.
  private let digits: [UInt8]
  private let exponent: Int

  private static let zero: UInt8 = UInt8(ascii: "0")

  init?(_ bytes: ArraySlice<UInt8>) {
    var rest = bytes
    func takeDigits() -> ArraySlice<UInt8>? {
      let digits = rest.prefix { $0 &- Self.zero < 10 }
      rest = rest[digits.endIndex...]
      return digits.isEmpty ? nil : digits
    }
    func skip(_ character: Unicode.Scalar) -> Bool { rest.first == UInt8(ascii: character) && rest.popFirst() != nil }
    self.isNegative = skip("-")
    guard let whole = takeDigits(), whole.count == 1 || whole.first != Self.zero,
      let fraction = skip(".") ? takeDigits() : []
    else { return nil }
    var exponent = 0
    if skip("e") || skip("E") {
      let sign = !skip("+") && skip("-") ? -1 : 1
      guard let digits = takeDigits() else { return nil }
      exponent = sign * Int(Int32(String(utf8: digits)) ?? .max)
    }
    guard rest.isEmpty else { return nil }
    self.text = String(utf8: bytes)
    self.digits = Array(whole) + fraction
    self.exponent = exponent - fraction.count
  }

  /// The value; nil if it has a fraction or is out of range.
  func exactly<Integer: FixedWidthInteger>(_: Integer.Type) -> Integer? {
    guard let last = self.digits.lastIndex(where: { $0 != Self.zero }) else { return 0 }
    let zeroCount = self.exponent + self.digits.count - 1 - last
    guard (0..<20).contains(zeroCount) else { return nil }
    let magnitude = String(utf8: self.digits[...last]) + String(repeating: "0", count: zeroCount)
    return Integer(self.isNegative ? "-\(magnitude)" : magnitude)
  }
}
