// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import Inodes

/// The key for the digests of requests, derived from the key of a directory. It opens no data.
struct RequestKey: Hashable, Sendable {
  /// The most keys of earlier epochs that a directory keeps.
  static let earlierCountMax: Int = 16
  static let byteCount: Int = 36

  /// The epoch (4 bytes, big-endian) and the secret (32).
  let bytes: [UInt8]

  init?(bytes: [UInt8]) {
    guard bytes.count == Self.byteCount else { return nil }
    self.bytes = bytes
  }

  init(_ key: FileKey) {
    let secret: [UInt8] = Self.code(for: Array("blocktree/request-key/v1".utf8), key: key.bytes)
    self.bytes = withUnsafeBytes(of: key.epoch.bigEndian, Array.init) + secret
  }

  /// The epoch, and 16 bytes of an HMAC-SHA256. That covers the id too, so equal requests have different digests.
  func digest(of request: RequestFingerprint, with id: OperationID) -> [UInt8] {
    let input: [UInt8] = id.session + withUnsafeBytes(of: id.sequence.bigEndian, Array.init) + request.bytes
    return Array(self.bytes.prefix(4)) + Self.code(for: input, key: Array(self.bytes.dropFirst(4))).prefix(16)
  }

  func hasEpoch(of digest: [UInt8]) -> Bool { digest.starts(with: self.bytes.prefix(4)) }

  private static func code(for input: [UInt8], key: [UInt8]) -> [UInt8] {
    HMAC<SHA256>.authenticationCode(for: input, using: SymmetricKey(data: key)).withUnsafeBytes { Array($0) }
  }
}
