// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Makes a site pass the readcaps of the owner's former keys on to the present key. The root cluster cannot do that in
/// key-isolated directories, and its restore searches only its own store.
///
/// The site's copy of the root directory's record shows when the owner has a new key, so the site need not poll.
struct OwnerKeyWatch {
  private let review: KeyHolderReview
  /// The owner's readcaps for the root directory at the last complete check.
  private var checked: Set<KeyHolder>?

  init(keys: KeyRotation) { self.review = KeyHolderReview(keys: keys) }

  /// This member must lead.
  mutating func check() async throws {
    let core: Filesystem = self.review.keys.core
    guard let member = core.member, let top = core.ancestors.ancestorRecords?.last?.attributes.part else { return }
    let owner: TreePath = top.rules.owner
    let shown: Set<KeyHolder> = Set(top.readcaps.filter { $0.principal == owner }.map(KeyHolder.init))
    let inheritance: KeyInheritance = KeyInheritance(core: core)
    // If the parent cluster does not answer, or its answer and the record differ in age, the next check asks again.
    guard shown != self.checked, let history = try? await inheritance.history(of: owner),
      let present = history.present?.claims.agreementKeyID,
      shown.isEmpty || shown.contains(KeyHolder(principal: owner, keyID: present))
    else { return }
    let reviewed: ReviewedOwnerKey = ReviewedOwnerKey(present)
    if !history.formerKeyIDs.isEmpty, try !reviewed.isStored(in: member) {
      for (holder, file) in try await self.holders(in: member) where holder.principal == owner {
        guard let heir = inheritance.heir(of: holder, in: history) else { continue }
        try await self.review.withdraw(holder, for: heir)
        try await holder.noteStray(at: file, in: member)
      }
      try await reviewed.store(in: member)
    }
    self.checked = shown
  }

  /// The holders in the site's store, and those of a key-isolated home, whose record the parent cluster stores.
  private func holders(in member: SectorCluster) async throws -> [KeyHolder: FileID] {
    let core: Filesystem = self.review.keys.core
    var holders: [KeyHolder: FileID] = try await KeyHolder.all(in: member)
    guard let home = try await core.newestRecord(core.home.fileID), home.attributes.part.isCutOff else {
      return holders
    }
    for readcap in home.attributes.part.readcaps { holders[KeyHolder(readcap)] = home.fileID }
    return holders
  }
}
