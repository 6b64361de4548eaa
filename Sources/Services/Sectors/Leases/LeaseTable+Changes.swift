// SPDX-License-Identifier: Apache-2.0

internal import Inodes

extension LeaseTable {
  /// Recalls the data that commits will change, and grants no lease for it until they have ended.
  ///
  /// - Returns: also the recalls that must be settled before the commits enter the log.
  mutating func announce(
    _ changes: @autoclosure () -> [CachedDataChange], at now: Instant
  ) -> (ChangeAnnouncement, awaited: Set<UInt64>) {
    if self.holders.isEmpty {
      self.unrecordedChangeCount += 1
      return (ChangeAnnouncement(term: self.term, recorded: nil), [])
    }
    let changes = changes()
    var awaited: Set<UInt64> = []
    for change in changes {
      for (id, directories) in self.holders(affectedBy: change) where self.mayHaveCached(change, id, at: now) {
        self.recall(
          .data(change.subject.data, of: change.subject.inode), of: change.subject, in: directories, from: id, at: now)
        // The holder may be losing its permission, and must not learn of further changes then.
        if [.access, .path].contains(change.subject.data) { self.stopRenewing(directories, of: id) }
      }
      self.noteMove(change)
      self.recentChanges.begin(change)
      // Include the recalls of earlier changes of the same data, which this change may not have repeated.
      for number in self.recallsBySubject[change.subject] ?? [] where self.recalls[number]?.holder != change.origin {
        awaited.insert(number)
      }
      for id in self.holdersWithUnknownData where id != change.origin {
        if let number = self.recallOfUnknownData(affectedBy: change, id) { awaited.insert(number) }
      }
    }
    return (ChangeAnnouncement(term: self.term, recorded: changes), awaited)
  }

  mutating func end(_ announcement: ChangeAnnouncement, at now: Instant) {
    guard announcement.term == self.term else { return }
    guard let changes = announcement.recorded else {
      self.unrecordedChangeCount -= 1
      self.lastUnrecordedChangeEnd = now
      return
    }
    for change in changes { self.recentChanges.end(change, at: now) }
  }

  /// The kernel moves a cached name along when its mount renames the file, even to a directory without a lease.
  private mutating func noteMove(_ change: CachedDataChange) {
    guard !change.newDirectories.isEmpty, let id = change.origin, let expiry = self.holders[id]?.expiry,
      self.holders[id]?.hasFact == true
    else { return }
    self.movedInodes[change.subject.inode, default: [:]][id] = expiry
    self.addToSummary(change.newDirectories.map { ($0, []) }, of: id)
  }

  /// The holders of leases that can cover the changed data, each with the directories of these leases.
  private func holders(affectedBy change: CachedDataChange) -> [LeaseHolderID: [InodeNumber]] {
    var affected: [LeaseHolderID: [InodeNumber]] = [:]
    if change.subject.data == .names, let movers = self.movedInodes[change.subject.inode] {
      affected = movers.mapValues { _ in [] }
    }
    switch change.subject.data {
    case .description, .names, .absentNames:
      for directory in change.directories {
        for id in self.holdersByDirectory[directory] ?? [] where affected[id]?.contains(directory) != true {
          if let covered = self.holders[id]?.filters[directory],
            change.subject.data == .absentNames || !covered.contains(change.subject.inode)
          {
            continue
          }
          affected[id, default: []].append(directory)
        }
      }
    case .access, .path:
      for (id, holder) in self.holders where holder.proposed.mayBeAffected(by: change) {
        let below = holder.paths.compactMap { $0.value.contains(change.subject.inode) ? $0.key : nil }
        if !below.isEmpty { affected[id] = below.sorted() }
      }
      // A directory with other permissions may be hidden, so a filtered lease that covers it must end.
      for (id, holder) in self.holders where change.subject.data == .access {
        for (directory, covered) in holder.filters
        where covered.contains(change.subject.inode) && affected[id]?.contains(directory) != true {
          affected[id, default: []].append(directory)
        }
      }
    }
    return affected
  }

  private func mayHaveCached(_ change: CachedDataChange, _ id: LeaseHolderID, at now: Instant) -> Bool {
    guard id != change.origin else { return false }
    guard change.subject.data == .description || change.subject.data == .absentNames else { return true }
    // An earlier change has recalled the data, and no lease has covered it since.
    return !self.recentChanges.lastChangeHasDirectories(of: change, unknownTo: id)
      || !self.recentChanges.hasChange(of: change.subject, since: now - LeaseLimits.quietTime, unknownTo: id)
  }

  private func recallOfUnknownData(affectedBy change: CachedDataChange, _ id: LeaseHolderID) -> UInt64? {
    guard let holder = self.holders[id], holder.proposed.mayBeAffected(by: change) else { return nil }
    return change.subject.data.concernsNames && id != change.mover
      ? holder.recallOfAllNames : holder.recallOfAllDescriptions
  }
}
