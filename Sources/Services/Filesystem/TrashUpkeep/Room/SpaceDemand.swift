// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// The space that a commit, or a whole write, needs on the disk and below each limit.
struct SpaceDemand: Sendable {
  var growth: [QuotaScope: Int64] = [:]
  /// The free space that the disk must have.
  var diskByteCount: UInt64 = 0

  /// Adds the later commits of an upload to the demand of one of its pieces.
  ///
  /// - Parameters:
  ///   - piece: the upload's record after the piece.
  ///   - replaced: the file that the upload will replace.
  mutating func addRest(of upload: RoomRequest.UploadPart, after piece: InodeRecord, replacing replaced: InodeRecord?) {
    let remaining = Int64(clamping: upload.remainingByteCount)
    self.growth = self.growth.mapValues { $0 + remaining }
    // Tree nodes take up to a sixtieth of the content.
    self.diskByteCount += upload.remainingByteCount + upload.remainingByteCount / 60
    // With its name, the file gets the owner of the replaced file.
    guard let replaced, replaced.attributes.part.rules.owner != piece.attributes.part.rules.owner else { return }
    let freed: UInt64 = upload.mustKeepReplacedFile || replaced.nameCount > 1 ? 0 : replaced.countedByteCount
    self.growth[.owner(replaced.attributes.part.rules.owner.bytes)] =
      Int64(clamping: piece.countedByteCount) + remaining - Int64(clamping: freed)
  }

  /// - Parameter freeDiskByteCount: nil if the leader's disk is unknown.
  func shortage(quotas: [Quota], freeDiskByteCount: UInt64?) -> Shortage {
    var shortage = Shortage()
    for quota in quotas where quota.isCounted {
      guard let growth = self.growth[quota.scope], growth > 0 else { continue }
      shortage.set(.quota(quota.scope), missing: Int128(quota.used) + Int128(growth) - Int128(quota.limit))
    }
    if let freeDiskByteCount { shortage.set(.disk, missing: Int128(self.diskByteCount) - Int128(freeDiskByteCount)) }
    return shortage
  }
}
