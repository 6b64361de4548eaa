// SPDX-License-Identifier: Apache-2.0

internal import CSymmetric
internal import Crypto

/// The secret key that orders the names of one ``DirectoryTree``.
struct NameHashKey: Sendable {
  static let byteCount = 32
  private static let blockByteCount = 64
  private static let digestByteCount = 32

  private let key: SymmetricKey

  /// - Parameter bytes: 32 secret random bytes.
  init(_ bytes: [UInt8]) { self.key = SymmetricKey(data: bytes) }

  /// The secret itself, for storing in the root.
  var bytes: [UInt8] { self.key.withUnsafeBytes { Array($0) } }

  /// The first 63 bits of the HMAC-SHA256 of a name.
  func hash(of name: ArraySlice<UInt8>) -> UInt64 {
    // Each name of a loaded leaf is hashed, and swift-crypto's HMAC spends nearly all its time on allocations. So this
    // computes the two digests of RFC 2104 on the stack.
    let (block, digest) = (Self.blockByteCount, Self.digestByteCount)
    let innerByteCount = block + name.count
    return withUnsafeTemporaryAllocation(of: UInt8.self, capacity: innerByteCount + block + 2 * digest) { buffer in
      buffer.initialize(repeating: 0)
      let bytes = UnsafeMutableRawBufferPointer(buffer)
      let inner = UnsafeMutableRawBufferPointer(rebasing: bytes[..<innerByteCount])
      let outer = UnsafeMutableRawBufferPointer(rebasing: bytes[innerByteCount..<innerByteCount + block + digest])
      let code = UnsafeMutableRawBufferPointer(rebasing: bytes[(innerByteCount + block + digest)...])
      self.key.withUnsafeBytes { key in
        for index in 0..<block {
          let byte = index < key.count ? key[index] : 0
          inner[index] = byte ^ 0x36
          outer[index] = byte ^ 0x5c
        }
      }
      name.withUnsafeBytes { UnsafeMutableRawBufferPointer(rebasing: inner[block...]).copyMemory(from: $0) }
      blocktree_sha256(inner.baseAddress, UInt(inner.count), outer.baseAddress?.advanced(by: block))
      blocktree_sha256(outer.baseAddress, UInt(outer.count), code.baseAddress)
      return UInt64(bigEndian: code.loadUnaligned(as: UInt64.self)) >> 1
    }
  }
}
