// SPDX-License-Identifier: Apache-2.0

internal import Support

/// Reads the records that were stored before a change, for ``QuotaAccounting``.
protocol QuotaRecordSource {
  func record(_ inode: UInt64) throws(StoreError) -> StoredRecord?
  func inodes(parent: UInt64) throws(StoreError) -> [UInt64]
  func inodes(_ selection: InodeSelection) throws(StoreError) -> [UInt64]
}

extension LiveState: QuotaRecordSource {}

/// The properties of an inode that limits on space depend on.
package struct CountedInode: Hashable, Sendable {
  package let inode: UInt64
  /// The directories that contain its names.
  package let parents: [UInt64]
  package let usage: RecordUsage

  package init(inode: UInt64, parents: [UInt64], usage: RecordUsage) {
    self.inode = inode
    self.parents = parents
    self.usage = usage
  }

  init(_ record: StoredRecord) {
    self.init(inode: record.inode, parents: record.parents, usage: RecordUsage(record: record.bytes))
  }
}

/// Computes how changes of inodes affect the space in use for each limit.
///
/// An inode with names in several directories counts once for each limit that covers any of these directories.
struct QuotaAccounting<Records: QuotaRecordSource> {
  let quotas: QuotaTable
  let records: Records

  /// The most inodes that one change can move into or out of a limit together with their directory. All of their
  /// records are read while the entry is applied, and other entries wait meanwhile.
  static var movedInodesMax: Int { 4_096 }
  /// The most directories above one inode that are searched for limits, for all of its names together.
  private static var ancestorsMax: Int { 1 << 16 }

  private struct InodeChange {
    let old: CountedInode?
    let new: CountedInode?
  }

  /// Returns the new state of the limits that a change affects.
  ///
  /// - Parameter changes: the new state of each changed inode; nil if it is removed.
  /// - Throws: `quotaExceeded`, `quotaMoveTooLarge`, `damaged`.
  func updatedQuotas(_ changes: [(inode: UInt64, new: CountedInode?)]) throws(StoreError) -> [Quota] {
    var updated: [Quota] = []
    for (scope, difference) in try self.growth(changes) where difference != 0 {
      guard var quota = self.quotas[scope] else { continue }
      // Wrapping arithmetic, so that a removal always subtracts exactly what was added.
      quota.used &+= UInt64(bitPattern: difference)
      if difference > 0, quota.isCounted, quota.used > quota.limit {
        throw .quotaExceeded(quota, growth: UInt64(difference))
      }
      updated.append(quota)
    }
    return updated
  }

  /// The bytes that a change adds to each limit; negative where it frees space.
  func growth(_ changes: [(inode: UInt64, new: CountedInode?)]) throws(StoreError) -> [QuotaScope: Int64] {
    var newParents: [UInt64: [UInt64]] = [:]
    var items: [InodeChange] = []
    items.reserveCapacity(changes.count)
    for change in changes {
      items.append(InodeChange(old: try self.records.record(change.inode).map(CountedInode.init), new: change.new))
      newParents[change.inode] = change.new?.parents ?? []
    }
    let moved = try self.inodesBelowMovedDirectories(items, newParents)
    for inode in moved where newParents[inode] == nil {
      guard let record = try self.records.record(inode) else { continue }
      let counted = CountedInode(record)
      items.append(InodeChange(old: counted, new: counted))
    }
    var differences: [QuotaScope: Int64] = [:]
    for item in items { try self.add(item, newParents, hasMoved: !moved.isEmpty, to: &differences) }
    return differences
  }

  private func add(
    _ item: InodeChange, _ newParents: [UInt64: [UInt64]], hasMoved: Bool, to differences: inout [QuotaScope: Int64]
  ) throws(StoreError) {
    let (old, new) = (item.old, item.new)
    let hasSameScopes = !hasMoved && old?.parents == new?.parents && old?.usage.owner == new?.usage.owner
    // Nearly all changes of directories end here.
    if hasSameScopes, old?.usage == new?.usage { return }
    var scopes: [QuotaScope] = []
    if let old {
      scopes = try self.scopes(covering: old, [:])
      for scope in scopes { differences[scope, default: 0] &-= Int64(truncatingIfNeeded: old.usage.byteCount) }
    }
    if let new {
      if !hasSameScopes { scopes = try self.scopes(covering: new, newParents) }
      for scope in scopes { differences[scope, default: 0] &+= Int64(truncatingIfNeeded: new.usage.byteCount) }
    }
  }

  /// The limits that count an inode.
  ///
  /// - Parameter newParents: the parents of the inodes that the change affects. For all others, the records apply.
  func scopes(covering inode: CountedInode, _ newParents: [UInt64: [UInt64]]) throws(StoreError) -> [QuotaScope] {
    var found: [QuotaScope] = []
    if self.quotas.quota(.store, counting: inode.inode) != nil { found.append(.store) }
    if self.quotas.hasOwnerQuotas {
      let owner = QuotaScope.owner(inode.usage.owner)
      if self.quotas.quota(owner, counting: inode.inode) != nil { found.append(owner) }
    }
    if self.quotas.hasDirectoryQuotas {
      for directory in try self.limitedDirectories(from: inode.parents, newParents)
      where self.quotas.quota(.directory(directory), counting: inode.inode) != nil {
        found.append(.directory(directory))
      }
    }
    return found
  }

  /// The directories with a limit, among these directories and all directories above them.
  func limitedDirectories(
    from parents: [UInt64], _ newParents: [UInt64: [UInt64]]
  ) throws(StoreError) -> [UInt64] {
    var found: [UInt64] = []
    var waiting = parents
    var count = 0
    while let directory = waiting.popLast(), count < Self.ancestorsMax {
      count += 1
      if self.quotas[.directory(directory)] != nil, !found.contains(directory) { found.append(directory) }
      if let parents = newParents[directory] {
        waiting += parents
      } else if let record = try self.records.record(directory) {
        waiting += record.parents
      }
    }
    return found.sorted()
  }

  /// All inodes below directories that the change moves into or out of a limit. Empty for nearly all changes.
  private func inodesBelowMovedDirectories(
    _ items: [InodeChange], _ newParents: [UInt64: [UInt64]]
  ) throws(StoreError) -> Set<UInt64> {
    guard self.quotas.hasDirectoryQuotas else { return [] }
    var found: Set<UInt64> = []
    for item in items {
      guard let old = item.old, let new = item.new, old.usage.isDirectory, old.parents != new.parents,
        try self.limitedDirectories(from: old.parents, [:])
          != self.limitedDirectories(from: new.parents, newParents)
      else { continue }
      var directories = [old.inode]
      while let directory = directories.popLast() {
        for inode in try self.records.inodes(parent: directory) where found.insert(inode).inserted {
          guard found.count <= Self.movedInodesMax else { throw .quotaMoveTooLarge(inodesMax: Self.movedInodesMax) }
          if let record = try self.records.record(inode), RecordUsage(record: record.bytes).isDirectory {
            directories.append(inode)
          }
        }
      }
    }
    return found
  }

  // MARK: Counting existing inodes

  /// Counts existing inodes for the limits that have counted all inodes up to `first`. Returns the new state of these
  /// limits.
  ///
  /// - Parameter skipsDamaged: whether to ignore damaged records; otherwise, their error is thrown.
  func countExistingInodes(
    after first: UInt64, through last: UInt64, isLast: Bool, skipsDamaged: Bool
  ) throws(StoreError) -> [Quota] {
    var counted = QuotaTable(
      self.quotas.all.filter { $0.countedThrough == first }.map { quota in
        var quota = quota
        quota.countedThrough = isLast ? .max : last
        return quota
      })
    if counted.isEmpty { return [] }
    for inode in try self.records.inodes(.numbered(first + 1...last)) {
      do throws(StoreError) {
        guard let record = try self.records.record(inode) else { continue }
        let item = CountedInode(record)
        for scope in try QuotaAccounting(quotas: counted, records: self.records).scopes(covering: item, [:]) {
          counted[scope]?.used &+= item.usage.byteCount
        }
      } catch {
        guard case .damaged(.record) = error, skipsDamaged else { throw error }
      }
    }
    return Array(counted.all)
  }
}

extension LiveState {
  /// The effects of a log entry on limits. Call this only while the entry is applied.
  ///
  /// - Parameter refusesDamaged: whether no other member has the data of this store. Then the store continues in spite
  ///   of damaged records; otherwise, their error is thrown.
  func quotaUpdates(for body: LoggedChange, refusesDamaged: Bool) throws(StoreError) -> [QuotaUpdate] {
    let quotas = self.state.withLock { $0.quotas }
    if let fact = body.facts.first(where: { $0.key == QuotaCommand.factKey }) {
      guard let command = QuotaCommand(bytes: fact.value) else { throw .invalidChange(.quotaCommandMalformed) }
      return try self.updates(of: quotas, by: command, refusesDamaged: refusesDamaged)
    }
    if quotas.isEmpty || body.records.isEmpty { return [] }
    let changes = body.records.map { change -> (inode: UInt64, new: CountedInode?) in
      switch change {
      case .put(let record): (record.inode, CountedInode(record))
      case .remove(let inode): (inode, nil)
      }
    }
    // The limit of a directory ends with the directory: no path leads to it any more, so it could not be removed.
    let ended = changes.compactMap { change in
      change.new == nil ? quotas[.directory(change.inode)].map { QuotaUpdate.remove($0) } : nil
    }
    do throws(StoreError) {
      return try QuotaAccounting(quotas: quotas, records: self).updatedQuotas(changes).map { .put($0) } + ended
    } catch {
      guard case .damaged(.record) = error, refusesDamaged else { throw error }
      // The change may have been applied before a restart, when the record was still in memory. So do not refuse it
      // now. Begin to count all inodes again.
      return quotas.all.map { .put(Quota($0.scope, path: $0.path, limit: $0.limit)) } + ended
    }
  }

  private func updates(
    of quotas: QuotaTable, by command: QuotaCommand, refusesDamaged: Bool
  ) throws(StoreError) -> [QuotaUpdate] {
    switch command {
    case .set(let new):
      var quota = Quota(new.scope, path: new.path, limit: new.limit)
      if let present = quotas[new.scope] {
        (quota.used, quota.countedThrough) = (present.used, present.countedThrough)
      }
      return [.put(quota)]
    case .remove(let scope): return quotas[scope].map { [.remove($0)] } ?? []
    case .count(let first, let last, let isLast):
      return try QuotaAccounting(quotas: quotas, records: self).countExistingInodes(
        after: first, through: last, isLast: isLast, skipsDamaged: refusesDamaged
      ).map { .put($0) }
    }
  }
}

extension AppliedState {
  /// Whether ``LiveState/quotaUpdates(for:refusesDamaged:)`` needs no I/O, because all necessary records are in memory.
  mutating func canUpdateQuotasWithoutDisk(for body: LoggedChange) -> Bool {
    if body.facts.contains(where: { $0.key == QuotaCommand.factKey }) { return false }
    if self.quotas.isEmpty { return true }
    return body.records.allSatisfy { change in
      guard case .value(let old) = self.record(change.inode) else { return false }
      var parents = old?.parents ?? []
      if case .put(let new) = change, new.parents != parents {
        // To find the contents of a moved directory, the index must be read.
        if let old, RecordUsage(record: old.bytes).isDirectory { return false }
        parents += new.parents
      }
      return !self.quotas.hasDirectoryQuotas || self.areAncestorRecordsInMemory(parents)
    }
  }

  /// Whether the records of these directories, and of all directories above them, are in memory.
  fileprivate mutating func areAncestorRecordsInMemory(_ directories: [UInt64]) -> Bool {
    var waiting = directories
    var count = 0
    while let directory = waiting.popLast() {
      count += 1
      guard count < 1_024, case .value(let record) = self.record(directory) else { return false }
      waiting += record?.parents ?? []
    }
    return true
  }
}

extension SectorStore {
  /// The limits on space, as far as this store has applied the log, in no particular order.
  package func quotas() throws(StoreError) -> [Quota] {
    try self.live.throwIfFailed()
    return self.live.state.withLock { Array($0.quotas.all) }
  }

  /// Whether there are limits on space. Needs no I/O.
  package var hasQuotas: Bool { self.live.state.withLock { !$0.quotas.isEmpty } }

  /// Whether existing inodes must still be counted for some limit. Needs no I/O.
  package var hasUncountedQuotas: Bool { self.live.state.withLock { $0.quotas.all.contains { !$0.isCounted } } }

  /// Throws `quotaExceeded` or `quotaMoveTooLarge` if a change would be refused now. May wait for the disk.
  ///
  /// This check only avoids log entries that would have no effect. Other changes may be applied first, so limits are
  /// checked again when an entry is applied.
  ///
  /// - Parameter changes: the new state of each changed inode; nil if it is removed.
  package func checkQuotas(_ changes: [(inode: UInt64, new: CountedInode?)]) throws(StoreError) {
    try self.live.throwIfFailed()
    let quotas = self.live.state.withLock { $0.quotas }
    do throws(StoreError) {
      _ = try QuotaAccounting(quotas: quotas, records: self.live).updatedQuotas(changes)
    } catch {
      switch error {
      case .quotaExceeded, .quotaMoveTooLarge: throw error
      default: break
      }
    }
  }

  /// The bytes that a change would add to each limit; negative where it frees space. May wait for the disk.
  package func quotaGrowth(_ changes: [(inode: UInt64, new: CountedInode?)]) throws(StoreError) -> [QuotaScope: Int64] {
    try self.live.throwIfFailed()
    return try QuotaAccounting(quotas: self.live.state.withLock { $0.quotas }, records: self.live).growth(changes)
  }

  /// Whether ``checkQuotas(_:)`` needs no I/O, because all necessary records are in memory.
  package func canCheckQuotasWithoutDisk(_ changes: [(inode: UInt64, new: CountedInode?)]) -> Bool {
    self.live.state.withLock { state in
      changes.allSatisfy { change in
        guard case .value(let old) = state.record(change.inode) else { return false }
        let isMoved = old?.parents != change.new?.parents && old != nil && change.new?.usage.isDirectory == true
        return !isMoved && state.areAncestorRecordsInMemory((old?.parents ?? []) + (change.new?.parents ?? []))
      }
    }
  }

  /// The limits that cover an inode or an owner, innermost directory first. May wait for the disk.
  ///
  /// - Parameter inode: nil if another store has the inode. The result then contains only the limits for the whole
  ///   store and for the owner.
  package func quotas(covering inode: UInt64?, owner: [UInt8]?) throws(StoreError) -> [Quota] {
    try self.live.throwIfFailed()
    let quotas = self.live.state.withLock { $0.quotas }
    var found: [Quota] = []
    if let inode, quotas.hasDirectoryQuotas {
      // A file can have names in several directories. Follow only the first name.
      var next: UInt64? = inode
      var count = 0
      while let directory = next, count < 4_096 {
        count += 1
        if let quota = quotas[.directory(directory)] { found.append(quota) }
        next = try self.live.record(directory)?.parents.first
      }
    }
    if let quota = quotas[.store] { found.append(quota) }
    if let owner, let quota = quotas[.owner(owner)] { found.append(quota) }
    return found
  }
}
