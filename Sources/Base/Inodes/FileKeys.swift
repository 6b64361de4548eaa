// SPDX-License-Identifier: Apache-2.0

/// The keys of a file for all epochs that still have sealed data. The newest key gives access to all: each epoch's key
/// is sealed under the next epoch's.
package struct FileKeys: Sendable {
  /// The newest key, which all new data is sealed under.
  package let current: FileKey
  /// Earlier keys, by epoch.
  private var earlier: [UInt32: FileKey] = [:]

  /// For a file whose data is all sealed under one key.
  package init(_ key: FileKey) { self.current = key }

  /// Opens the earlier keys in a content part.
  ///
  /// - Parameter key: the key of the content part's own epoch.
  /// - Throws: `malformed` if the key is of another epoch, or does not open the earlier keys.
  package init(_ key: FileKey, content: ContentPart) throws(IntegrityError) {
    guard key.epoch == content.keyEpoch else { throw .malformed }
    self.init(key)
    var newer = key
    for sealed in content.earlierKeys {
      guard sealed.epoch == newer.epoch - 1, sealed.epoch > 0 else { throw .malformed }
      let bytes = try SectorCipher(key: newer, contentID: content.stableContentID).open(
        sealed.sealedKey, as: .earlierKey)
      guard let key = FileKey(bytes: bytes, epoch: sealed.epoch) else { throw .malformed }
      self.earlier[key.epoch] = key
      newer = key
    }
  }

  /// The key of an epoch, or nil if unknown.
  package subscript(epoch: UInt32) -> FileKey? { epoch == self.current.epoch ? self.current : self.earlier[epoch] }
}

extension ContentPart {
  /// Begins the next epoch: new data is sealed under the new key from now on. Inline content is resealed at once.
  ///
  /// - Parameters:
  ///   - key: the present key.
  ///   - next: the key of the next epoch.
  /// - Throws: `malformed` if an epoch does not match, or the present key does not open the inline content;
  ///   `outOfRange` if the limit of epochs is reached and all of them still have sealed data.
  package mutating func beginEpoch(from key: FileKey, to next: FileKey, keysOnly: Bool = false) throws(IntegrityError) {
    guard key.epoch == self.keyEpoch, key.epoch < .max, next.epoch == key.epoch + 1 else { throw .malformed }
    let cipher = SectorCipher(key: next, contentID: self.stableContentID)
    if !self.inlineContent.isEmpty {
      let plain = try SectorCipher(key: key, contentID: self.stableContentID).open(
        self.inlineContent, as: .inlineContent)
      self.inlineContent = try cipher.seal(plain, as: .inlineContent)
    }
    if self.sectorCount == 0 {
      self.earlierKeys = []
    } else {
      guard self.earlierKeys.count < RecordLimits.earlierKeysMax else { throw .outOfRange }
      self.earlierKeys.insert(
        SealedEpochKey(epoch: key.epoch, sealedKey: try cipher.seal(key.bytes, as: .earlierKey)), at: 0)
    }
    self.keyEpoch = next.epoch
    self.keysOnlyRotations = keysOnly ? min(self.keysOnlyRotations + 1, RecordLimits.earlierKeysMax) : 0
  }
}
