// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Makes a site find the removed users among its key holders. ``KeyHolderReview`` then withdraws their keys.
///
/// The cluster that removes a user cannot open a site's key-isolated directories. So a site that has any asks for each
/// holder's credential regularly. Other sites ask only for the owner's, because a restore of the root cluster gives the
/// owner new keys, but searches only its own store.
struct SiteKeyWatch {
  private let review: KeyHolderReview
  private var nextCheck: ContinuousClock.Instant = .now
  /// The owner's readcaps for the root directory at the last check. A change shows that the owner has a new key.
  private var ownerKeys: Set<KeyHolder> = []

  /// Short enough for a second attempt within a minute.
  private static let interval: Duration = .seconds(20)

  init(keys: KeyRotation) { self.review = KeyHolderReview(keys: keys) }

  mutating func checkIfDue(as leader: SectorCluster) async throws {
    let core: Filesystem = self.review.keys.core
    guard !core.home.path.isRoot else { return }
    let above: ArraySlice<InodeRecord> = core.ancestors.ancestorRecords ?? []
    let owner: TreePath? = above.last?.attributes.part.rules.owner
    let readcaps: [Readcap] = above.last?.attributes.part.readcaps ?? []
    let ownerKeys: Set<KeyHolder> = Set(readcaps.filter { $0.principal == owner }.map { KeyHolder($0) })
    guard ContinuousClock.now >= self.nextCheck || ownerKeys != self.ownerKeys else { return }

    let index: (holders: [KeyHolder: FileID], hasIsolation: Bool) = try await KeyHolderIndex(leader).read()
    self.nextCheck = ContinuousClock.now + Self.interval
    self.ownerKeys = ownerKeys
    var holders: [KeyHolder: FileID] = index.holders
    var hasIsolation: Bool = index.hasIsolation || above.contains { $0.attributes.part.isCutOff }
    // The parent cluster stores the home's record. If it does not answer, the next check asks again.
    if let home = try? await core.newestRecord(core.home.fileID), home.attributes.part.isCutOff {
      hasIsolation = true
      for readcap in home.attributes.part.readcaps { holders[KeyHolder(readcap)] = home.fileID }
    }
    if !hasIsolation { holders = holders.filter { $0.key.principal == owner } }
    try await self.review.noteRemoved(among: holders, in: leader)
  }
}
