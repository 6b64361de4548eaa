// SPDX-License-Identifier: Apache-2.0

private import CSymmetric
internal import Crypto
package import Trust

/// The key of a file or directory for one epoch: 32 random bytes. Only principals with a readcap for the inode, or for
/// a directory above it, can know the key.
package struct FileKey: Sendable, Equatable, CustomStringConvertible, CustomReflectable {
  package static let byteCount = 32

  let symmetricKey: SymmetricKey
  /// The epoch, from 1.
  package let epoch: UInt32

  /// Creates a random key.
  package static func random(epoch: UInt32 = 1) -> FileKey {
    FileKey(symmetricKey: SymmetricKey(size: .bits256), epoch: epoch)
  }

  /// Returns nil unless there are exactly 32 bytes, and the epoch is valid and has a next one.
  package init?(bytes: some Sequence<UInt8>, epoch: UInt32) {
    let bytes = Array(bytes)
    guard bytes.count == Self.byteCount, epoch > 0, epoch < .max else { return nil }
    self.init(symmetricKey: SymmetricKey(data: bytes), epoch: epoch)
  }

  private init(symmetricKey: SymmetricKey, epoch: UInt32) {
    self.symmetricKey = symmetricKey
    self.epoch = epoch
  }

  /// The secret itself, for sealing in a directory entry or a readcap.
  package var bytes: [UInt8] { self.symmetricKey.withUnsafeBytes { Array($0) } }

  /// Takes constant time, like the slower comparison of `SymmetricKey`. Each step of a path lookup compares keys.
  package static func == (left: FileKey, right: FileKey) -> Bool {
    left.epoch == right.epoch
      && left.symmetricKey.withUnsafeBytes { left in
        right.symmetricKey.withUnsafeBytes { right in zip(left, right).reduce(0 as UInt8) { $0 | ($1.0 ^ $1.1) } == 0 }
      }
  }

  /// Does not contain the secret.
  package var description: String { "FileKey(epoch: \(self.epoch))" }
  package var customMirror: Mirror { Mirror(self, children: ["epoch": self.epoch]) }
}

/// Consecutive sealed sectors on their way to the store, with the digests of their bytes.
package struct SealedSectors: Sendable {
  /// The index of the first sector.
  package let start: UInt64
  /// Whole sectors, one after the other.
  package let ciphertext: [UInt8]
  /// SHA-256 of each sector.
  package let digests: [Digest32]

  /// Computes the digests. An incomplete sector at the end gets none.
  package init(start: UInt64, bytes: [UInt8], sectorSize: Int) {
    self.init(
      start: start, bytes: bytes,
      digests: (0..<bytes.count / sectorSize).map { number in
        Digest32(sha256: bytes[number * sectorSize..<(number + 1) * sectorSize])
      })
  }

  fileprivate init(start: UInt64, bytes: [UInt8], digests: [Digest32]) {
    self.start = start
    self.ciphertext = bytes
    self.digests = digests
  }
}

/// Seals the sectors of one file under its newest key, and opens each under the key of its epoch.
///
/// The cipher is AES-256-GCM (NIST SP 800-38D) with a fresh random nonce for each sealing. The file's content id, the
/// sector's index and the key's epoch are authenticated with each sector, so sectors cannot be swapped within a file or
/// between files.
///
/// With random nonces of 96 bits, a key should seal at most 2^32 sectors. A new epoch starts a new key.
package struct SectorCipher: Sendable {
  private let keysByEpoch: FileKeys
  private let contentID: [UInt8]

  /// - Parameter contentID: the file's random content id, 16 bytes.
  package init(keys: FileKeys, contentID: [UInt8]) {
    self.keysByEpoch = keys
    self.contentID = contentID
  }

  /// For a file with a single key.
  package init(key: FileKey, contentID: [UInt8]) {
    self.init(keys: FileKeys(key), contentID: contentID)
  }

  private var key: FileKey { self.keysByEpoch.current }

  /// Seals consecutive sectors.
  ///
  /// - Parameters:
  ///   - plain: the bytes; the last sector is padded with zeros.
  ///   - start: the index of the first sector.
  /// - Returns: a leaf for each sector, and the sealed bytes.
  package func seal(
    _ plain: ArraySlice<UInt8>, from start: UInt64, sectorSize: Int
  ) throws(IntegrityError) -> (leaves: [Leaf], run: SealedSectors) {
    let count = (plain.count + sectorSize - 1) / sectorSize
    let nonces = Self.randomBytes(count * Leaf.nonceByteCount)
    var tag = [UInt8](repeating: 0, count: Leaf.tagByteCount)
    var leaves: [Leaf] = []
    leaves.reserveCapacity(count)
    let sealed = [UInt8](unsafeUninitializedCapacity: count * sectorSize) { buffer, initializedCount in
      let sealed = UnsafeMutableRawBufferPointer(buffer)
      for number in 0..<count {
        let sector = UnsafeMutableRawBufferPointer(rebasing: sealed[number * sectorSize..<(number + 1) * sectorSize])
        let leaf = plain.dropFirst(number * sectorSize).prefix(sectorSize).withUnsafeBytes { plain in
          nonces[number * Leaf.nonceByteCount..<(number + 1) * Leaf.nonceByteCount].withUnsafeBytes { nonce in
            tag.withUnsafeMutableBytes { self.seal(plain, into: sector, at: start + UInt64(number), nonce, tag: $0) }
          }
        }
        guard let leaf else { break }
        leaves.append(leaf)
      }
      initializedCount = leaves.count * sectorSize
    }
    guard leaves.count == count else { throw .malformed }
    return (leaves, SealedSectors(start: start, bytes: sealed, digests: leaves.map { $0.digest }))
  }

  /// Seals at most one sector of bytes, and pads them with zeros. Returns nil if that fails.
  private func seal(
    _ plain: UnsafeRawBufferPointer, into sector: UnsafeMutableRawBufferPointer, at index: UInt64,
    _ nonce: UnsafeRawBufferPointer, tag: UnsafeMutableRawBufferPointer
  ) -> Leaf? {
    let isWhole: Bool = plain.count == sector.count
    if !isWhole {
      sector.initializeMemory(as: UInt8.self, repeating: 0)
      sector.copyMemory(from: plain)
    }
    guard self.encrypt(sector, from: isWhole ? plain.baseAddress : nil, at: index, nonce: nonce, tag: tag) else {
      return nil
    }
    return Leaf(
      epoch: self.key.epoch, nonce: nonce, tag: UnsafeRawBufferPointer(tag),
      digest: Digest32(hashing: UnsafeRawBufferPointer(sector)))
  }

  /// Opens one sector, and appends a range of its bytes to `plain`. After an error, `plain` is unchanged.
  ///
  /// - Throws: `sectorMismatch` if the bytes were changed since they were sealed, or the key is unknown.
  package func open(
    _ sealed: some Collection<UInt8>, leaf: Leaf, at index: UInt64, range: Range<Int>, into plain: inout [UInt8]
  ) throws(IntegrityError) {
    guard let key = self.keysByEpoch[leaf.epoch], range.lowerBound >= 0, range.upperBound <= sealed.count else {
      throw .sectorMismatch(index: index)
    }
    let start = plain.count
    plain.append(contentsOf: sealed)
    let isAuthentic = plain.withUnsafeMutableBytes { bytes in
      leaf.withNonce { nonce in
        leaf.withTag { self.decrypt(.init(rebasing: bytes[start...]), at: index, key: key, nonce: nonce, tag: $0) }
      }
    }
    guard isAuthentic else {
      plain.removeSubrange(start...)
      throw .sectorMismatch(index: index)
    }
    guard range.count < sealed.count else { return }
    plain.removeSubrange((start + range.upperBound)...)
    plain.removeSubrange(start..<start + range.lowerBound)
  }

  /// Encrypts bytes, in place or from `plain`, with the newest key, and fills `tag`. Returns false if that fails.
  private func encrypt(
    _ bytes: UnsafeMutableRawBufferPointer, from plain: UnsafeRawPointer? = nil, at index: UInt64,
    nonce: UnsafeRawBufferPointer,
    tag: UnsafeMutableRawBufferPointer
  ) -> Bool {
    let associated = self.associatedData(index, self.key.epoch)
    return self.key.symmetricKey.withUnsafeBytes {
      blocktree_aes_gcm_seal(
        $0.baseAddress, nonce.baseAddress, associated, UInt(associated.count),
        plain ?? UnsafeRawPointer(bytes.baseAddress), bytes.baseAddress, UInt(bytes.count),
        tag.baseAddress)
    }
  }

  /// Decrypts bytes in place. Returns false if they are not authentic.
  private func decrypt(
    _ bytes: UnsafeMutableRawBufferPointer, at index: UInt64, key: FileKey, nonce: UnsafeRawBufferPointer,
    tag: UnsafeRawBufferPointer
  ) -> Bool {
    let associated = self.associatedData(index, key.epoch)
    return key.symmetricKey.withUnsafeBytes {
      blocktree_aes_gcm_open(
        $0.baseAddress, nonce.baseAddress, associated, UInt(associated.count), bytes.baseAddress, UInt(bytes.count),
        tag.baseAddress)
    }
  }

  private static func randomBytes(_ count: Int) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: count)
    blocktree_random_bytes(&bytes, UInt(count))
    return bytes
  }

  private func associatedData(_ index: UInt64, _ epoch: UInt32) -> [UInt8] {
    var bytes = self.contentID
    bytes.reserveCapacity(28)
    withUnsafeBytes(of: index.bigEndian) { bytes.append(contentsOf: $0) }
    withUnsafeBytes(of: epoch.bigEndian) { bytes.append(contentsOf: $0) }
    return bytes
  }

  /// The role of a small sealed value. It is authenticated, so that one value cannot replace another.
  package enum SealedField: UInt64, Sendable {
    case inlineContent = 0xFFFF_FFFF_FFFF_FF01
    case extendedAttributes = 0xFFFF_FFFF_FFFF_FF02
    case earlierKey = 0xFFFF_FFFF_FFFF_FF03
    case copiedName = 0xFFFF_FFFF_FFFF_FF04
    case copiedKey = 0xFFFF_FFFF_FFFF_FF05
  }

  /// Seals a small value for a record: nonce (12 bytes), tag (16), ciphertext.
  package func seal(_ plain: [UInt8], as field: SealedField) throws(IntegrityError) -> [UInt8] {
    var sealed = Self.randomBytes(Leaf.nonceByteCount) + [UInt8](repeating: 0, count: Leaf.tagByteCount) + plain
    let isSealed = sealed.withUnsafeMutableBytes {
      // No sector has an index this high, so these values never collide with sectors.
      self.encrypt(
        .init(rebasing: $0[28...]), at: field.rawValue, nonce: .init(rebasing: $0[..<12]),
        tag: .init(rebasing: $0[12..<28]))
    }
    guard isSealed else { throw .malformed }
    return sealed
  }

  /// Opens a value sealed by `seal(_:as:)`.
  package func open(_ sealed: [UInt8], as field: SealedField) throws(IntegrityError) -> [UInt8] {
    guard sealed.count >= 28 else { throw .malformed }
    var plain = Array(sealed[28...])
    let isAuthentic = sealed.withUnsafeBytes { head in
      plain.withUnsafeMutableBytes {
        self.decrypt(
          $0, at: field.rawValue, key: self.key, nonce: .init(rebasing: head[..<12]),
          tag: .init(rebasing: head[12..<28]))
      }
    }
    guard isAuthentic else { throw .malformed }
    return plain
  }
}
