// SPDX-License-Identifier: Apache-2.0

/// Corrects one wrong bit in checksummed bytes by trying each. That is slow, so it gives up on large inputs, and once
/// there have been so many attempts that the damage is of another kind.
package struct BitErrorCorrector: Sendable {
  private var attemptsLeft: Int = 64

  /// Takes about ten seconds.
  private static let byteCountMax: Int = 96 << 10

  mutating func corrected<Value>(_ bytes: [UInt8], _ decode: ([UInt8]) -> Value?) -> Value? {
    guard self.attemptsLeft > 0, bytes.count <= Self.byteCountMax, bytes.contains(where: { $0 != 0 }) else {
      return nil
    }
    self.attemptsLeft -= 1
    return Self.corrected(bytes, inFirst: bytes.count, decode)
  }

  /// The first value that `decode` returns for the bytes with one bit inverted.
  package static func corrected<Value>(_ bytes: [UInt8], inFirst count: Int, _ decode: ([UInt8]) -> Value?) -> Value? {
    var changed: [UInt8] = bytes
    for bit in 0..<8 * min(bytes.count, count) {
      changed[bit / 8] ^= 1 << (bit % 8)
      if let value = decode(changed) { return value }
      changed[bit / 8] ^= 1 << (bit % 8)
    }
    return nil
  }
}
