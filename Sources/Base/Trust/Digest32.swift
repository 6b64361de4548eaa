// SPDX-License-Identifier: Apache-2.0

private import CSymmetric
package import Crypto
internal import Support

/// A SHA-256 digest or another 32-byte identifier, as a fixed-size value without a heap allocation.
package struct Digest32: Hashable, Comparable, Sendable, CustomStringConvertible {
  package static let byteCount = 32

  // Big-endian words, so that comparing words compares bytes.
  private let a: UInt64
  private let b: UInt64
  private let c: UInt64
  private let d: UInt64

  /// The SHA-256 of `bytes`.
  package init(sha256 bytes: some Collection<UInt8>) {
    let direct = bytes.withContiguousStorageIfAvailable { Self(hashing: UnsafeRawBufferPointer($0)) }
    self = direct ?? Array(bytes).withUnsafeBytes { Self(hashing: $0) }
  }

  /// The SHA-256 of an array. Other modules cannot specialize the generic initializer.
  package init(sha256 bytes: [UInt8]) {
    self = bytes.withUnsafeBytes { Self(hashing: $0) }
  }

  /// The SHA-256 of a buffer.
  package init(hashing buffer: UnsafeRawBufferPointer) {
    var words: (UInt64, UInt64, UInt64, UInt64) = (0, 0, 0, 0)
    self = withUnsafeMutableBytes(of: &words) { digest in
      blocktree_sha256(buffer.baseAddress, UInt(buffer.count), digest.baseAddress)
      return Self(reading: UnsafeRawBufferPointer(digest))
    }
  }

  package init(_ digest: SHA256.Digest) {
    self = digest.withUnsafeBytes { Self(reading: $0) }
  }

  /// Takes exactly 32 bytes; nil for any other number.
  package init?(bytes: some Collection<UInt8>) {
    guard bytes.count == Self.byteCount else { return nil }
    let direct = bytes.withContiguousStorageIfAvailable { Self(reading: UnsafeRawBufferPointer($0)) }
    self = direct ?? Array(bytes).withUnsafeBytes { Self(reading: $0) }
  }

  /// Takes a slice of exactly 32 bytes. Other modules cannot specialize the generic initializer.
  package init?(bytes: ArraySlice<UInt8>) {
    guard bytes.count == Self.byteCount else { return nil }
    self = bytes.withUnsafeBytes { Self(reading: $0) }
  }

  /// Reads the first 32 bytes of a buffer that must hold at least that many.
  private init(reading buffer: UnsafeRawBufferPointer) {
    assert(buffer.count >= Self.byteCount)
    self.a = UInt64(bigEndian: buffer.loadUnaligned(fromByteOffset: 0, as: UInt64.self))
    self.b = UInt64(bigEndian: buffer.loadUnaligned(fromByteOffset: 8, as: UInt64.self))
    self.c = UInt64(bigEndian: buffer.loadUnaligned(fromByteOffset: 16, as: UInt64.self))
    self.d = UInt64(bigEndian: buffer.loadUnaligned(fromByteOffset: 24, as: UInt64.self))
  }

  package static let zero = Self(a: 0, b: 0, c: 0, d: 0)

  private init(a: UInt64, b: UInt64, c: UInt64, d: UInt64) {
    self.a = a
    self.b = b
    self.c = c
    self.d = d
  }

  package var bytes: [UInt8] {
    self.withUnsafeBytes { Array($0) }
  }

  /// Passes the 32 bytes to `body` without allocating.
  package func withUnsafeBytes<Result, Failure: Error>(
    _ body: (UnsafeRawBufferPointer) throws(Failure) -> Result
  ) throws(Failure) -> Result {
    let words = (self.a.bigEndian, self.b.bigEndian, self.c.bigEndian, self.d.bigEndian)
    return try Swift.withUnsafeBytes(of: words, body)
  }

  /// 64 lower-case hexadecimal digits.
  package var description: String { self.withUnsafeBytes { Hex.text($0) } }

  package static func < (left: Self, right: Self) -> Bool {
    (left.a, left.b, left.c, left.d) < (right.a, right.b, right.c, right.d)
  }
}
