// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import Inodes

/// The key of an open file, as an ``OpeningProof`` contains it: sealed with the key of a directory above the file.
///
/// Each one is sealed with a separate key that is derived from the directory's key. So the number of opened files does
/// not matter for the lifetime of the directory's key.
struct SealedOpenFileKey: Hashable, Sendable {
  /// The epoch of the directory's key, the epoch of the file's key, salt, nonce, sealed key and tag.
  let bytes: [UInt8]

  private static let saltByteCount = 32
  static let byteCount = 8 + saltByteCount + 12 + 16 + FileKey.byteCount
  private static let keyDerivationInfo = Array("blocktree/open-file key".utf8)

  /// Nil if the length is wrong.
  init?(bytes: [UInt8]) {
    guard bytes.count == Self.byteCount else { return nil }
    self.bytes = bytes
  }

  init?(_ key: FileKey, under directory: FileKey) {
    let salt = SymmetricKey(size: .bits256).withUnsafeBytes { Array($0) }
    let epochs = [directory.epoch, key.epoch].flatMap { epoch in withUnsafeBytes(of: epoch.bigEndian, Array.init) }
    let sealed = try? AES.GCM.seal(key.bytes, using: Self.key(from: directory, salt), authenticating: epochs)
    guard let combined = sealed?.combined else { return nil }
    self.init(bytes: epochs + salt + combined)
  }

  /// Nil if `directory` is not the key that it was sealed with.
  func open(with directory: FileKey) -> FileKey? {
    let (epochs, rest) = (self.bytes[..<8], self.bytes[8...])
    func epoch(_ bytes: ArraySlice<UInt8>) -> UInt32 { bytes.reduce(0) { $0 << 8 | UInt32($1) } }
    guard epoch(epochs.prefix(4)) == directory.epoch,
      let box = try? AES.GCM.SealedBox(combined: rest.dropFirst(Self.saltByteCount)),
      let key = try? AES.GCM.open(
        box, using: Self.key(from: directory, Array(rest.prefix(Self.saltByteCount))), authenticating: epochs)
    else { return nil }
    return FileKey(bytes: key, epoch: epoch(epochs.suffix(4)))
  }

  private static func key(from directory: FileKey, _ salt: [UInt8]) -> SymmetricKey {
    HKDF<SHA256>.deriveKey(
      inputKeyMaterial: SymmetricKey(data: directory.bytes), salt: salt, info: Self.keyDerivationInfo,
      outputByteCount: 32)
  }
}
