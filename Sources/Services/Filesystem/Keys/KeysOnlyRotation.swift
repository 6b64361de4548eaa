// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Recognizes keys that were replaced only because a trusted process was retired. Data under them needs no resealing.
///
/// The new key itself counts these rotations: it has 24 random bytes, a marker, and the count. So the count reaches
/// every process that has the key, and any other rotation, by any release, resets it to zero.
enum KeysOnlyRotation {
  private static let marker: [UInt8] = Array("trusted".utf8)

  /// The number of consecutive keys-only rotations that have led to this key.
  static func count(before key: FileKey) -> Int {
    let bytes: [UInt8] = key.bytes
    return bytes.dropLast().suffix(self.marker.count).elementsEqual(self.marker) ? Int(bytes.last ?? 0) : 0
  }

  /// Creates the key that follows `key`, whose epoch must not be the last.
  static func nextKey(after key: FileKey, of record: InodeRecord, keysOnly: Bool) -> FileKey {
    let random: FileKey = .random(epoch: key.epoch + 1)
    // A rotation can drop a readcap without a public key. The task of its principal would then miss the file.
    guard keysOnly, record.attributes.part.readcaps.allSatisfy({ !$0.recipientPublicKey.isEmpty }) else {
      return random
    }
    let suffix: [UInt8] = self.marker + [UInt8(clamping: self.count(before: key) + 1)]
    return FileKey(bytes: Array(random.bytes.dropLast(suffix.count)) + suffix, epoch: random.epoch) ?? random
  }

  /// Whether nothing but keys-only rotations of its directory has compromised an entry's key.
  static func covers(_ entry: DirectoryEntry, directoryKey: FileKey?, directoryEpoch: UInt32) -> Bool {
    guard let directoryKey, directoryKey.epoch == directoryEpoch, !entry.isMarkedCompromised, entry.nextKey == nil
    else { return false }
    return Int(directoryEpoch) - Int(entry.safeInDirectoryEpoch) <= self.count(before: directoryKey)
  }

  /// Whether keys-only rotations have replaced all former keys of a content.
  static func covers(_ content: ContentPart, key: FileKey?) -> Bool {
    guard let key, key.epoch == content.keyEpoch else { return false }
    return content.earlierKeys.count <= self.count(before: key)
  }
}
