// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Crypto
internal import FoundationEssentials
internal import Support
internal import Trust

/// Identifies an object of an ``OfflineStore``.
enum OfflineObject: Hashable, Sendable {
  /// The id of the mounted directory.
  case root
  /// The names in a directory.
  case directory(FileID)
  /// The content of a file.
  case content(FileID)
  /// The incarnations that the copies come from.
  case incarnations

  /// Bytes that differ for all objects.
  fileprivate var bytes: [UInt8] {
    var writer = CanonicalWriter(label: "blocktree/offline/object")
    let (kind, id): (UInt8, FileID?) =
      switch self {
      case .root: (0, nil)
      case .directory(let id): (1, id)
      case .content(let id): (2, id)
      case .incarnations: (3, nil)
      }
    writer.write(kind)
    writer.write(id?.generation ?? 0)
    writer.write(id?.inode ?? 0)
    return writer.bytes
  }
}

/// Encrypts the objects of an ``OfflineStore`` with AES-256-GCM. Each object has its own key, and consists of frames
/// that can be decrypted separately. The number of a frame is its nonce, so exchanged frames are detected.
struct OfflineCipher: Sendable {
  /// Bytes of a file in each frame except the last one.
  static let frameByteCount = 64 << 10
  /// Bytes that sealing adds to a frame.
  static let tagByteCount = 16
  static let saltByteCount = 32

  private let key: SymmetricKey
  private let nameKey: SymmetricKey

  init(_ key: SymmetricKey) {
    self.key = key
    self.nameKey = HKDF<SHA256>.deriveKey(
      inputKeyMaterial: key, info: Array("blocktree/offline/names".utf8), outputByteCount: 32)
  }

  /// Reads the key from a file. Nil if the file is missing, or was encrypted for other keys.
  init?(keyFile: String, keys: PrincipalKeys, context: ReadcapContext) {
    guard let sealed = try? LocalFile.readWholeIfSmall(keyFile, limit: 1 << 12),
      let key = try? ReadcapCiphertext(bytes: sealed).open(with: keys.agreement, context: context)
    else { return nil }
    self.init(key)
  }

  /// The name of the object's file. It reveals nothing about the object.
  func fileName(of object: OfflineObject) -> String {
    let code = HMAC<SHA256>.authenticationCode(for: object.bytes, using: self.nameKey)
    return Hex.text(Array(code.prefix(16)))
  }

  /// - Parameter salt: a new random one whenever the content of an object changes.
  func key(of object: OfflineObject, salt: [UInt8]) -> SymmetricKey {
    HKDF<SHA256>.deriveKey(inputKeyMaterial: self.key, salt: salt, info: object.bytes, outputByteCount: 32)
  }

  static func seal(_ bytes: some Collection<UInt8>, frame: UInt64, with key: SymmetricKey) throws -> [UInt8] {
    let box = try AES.GCM.seal(Array(bytes), using: key, nonce: self.nonce(frame))
    return Array(box.ciphertext) + Array(box.tag)
  }

  /// Throws if the frame was changed.
  static func open(_ frame: ArraySlice<UInt8>, frame number: UInt64, with key: SymmetricKey) throws -> [UInt8] {
    guard frame.count >= self.tagByteCount else { throw OfflineStoreError.damaged }
    let box = try AES.GCM.SealedBox(
      nonce: self.nonce(number), ciphertext: frame.dropLast(self.tagByteCount), tag: frame.suffix(self.tagByteCount))
    return Array(try AES.GCM.open(box, using: key))
  }

  private static func nonce(_ frame: UInt64) throws -> AES.GCM.Nonce {
    try AES.GCM.Nonce(data: [0, 0, 0, 0] + withUnsafeBytes(of: frame.bigEndian) { Array($0) })
  }
}
