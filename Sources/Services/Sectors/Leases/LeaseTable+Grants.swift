// SPDX-License-Identifier: Apache-2.0

package import Inodes

extension LeaseTable {
  /// Grants leases for the results of reads of one holder, with at most one write of its summary. A lease is nil if the
  /// holder cannot have it now, and usable once ``isStored(_:path:for:)``.
  mutating func grant(_ reads: [LeasedRead], at now: Instant) -> [LeaseGrant?] {
    let grants: [LeaseGrant?] = reads.map { self.grantWithoutStoring($0, at: now) }
    let granted: [LeasedRead] = zip(reads, grants).compactMap { $1 == nil ? nil : $0 }
    if let id = granted.first?.holder { self.addToSummary(granted.map { ($0.directory.inode, $0.path) }, of: id) }
    return grants
  }

  /// Whether to lease a directory that the holder has not asked for. Such a lease must not delay a writer that is at
  /// work there, nor take the room of requested leases.
  ///
  /// - Parameter files: its entries, except for directories, whose descriptions change with the work below them.
  func welcomesGuess(of read: LeasedRead, files: [FileID], at now: Instant) -> Bool {
    let subjects: [CachedDataChange.Subject] =
      [.init(.absentNames, of: read.directory.inode)] + files.map { .init(.description, of: $0.inode) }
    let start: Instant = now - LeaseLimits.quietTimeForGuesses
    return self.leaseCount < LeaseLimits.leasesMax / 2
      && self.mayGetLease(read.holder, of: read.directory.inode, at: now)
      && !subjects.contains { self.recentChanges.hasChange(of: $0, since: start, unknownTo: read.holder) }
  }

  private mutating func grantWithoutStoring(_ read: LeasedRead, at now: Instant) -> LeaseGrant? {
    let (id, start, directory) = (read.holder, read.ticket.start, read.directory.inode)
    guard read.ticket.term == self.term, now - start <= LeaseLimits.readDurationMax, self.unrecordedChangeCount == 0,
      self.lastUnrecordedChangeEnd.map({ $0 < start }) ?? true, self.mayGetLease(id, of: directory, at: now)
    else { return nil }
    func hasChanged(_ data: CachedData, of inode: InodeNumber, since start: Instant) -> Bool {
      self.recentChanges.hasChange(of: .init(data, of: inode), since: start, unknownTo: id)
    }
    let path = read.path
    guard path.count <= LeaseLimits.depthMax,
      !path.contains(where: { hasChanged(.access, of: $0, since: start) || hasChanged(.path, of: $0, since: start) })
    else { return nil }
    if read.isFiltered, let holder = self.holders[id] {
      // A former lease may cover files that are hidden now. Let it end first.
      let isExtensible: Bool = holder.filters[directory] != nil && holder.leaseEnds[directory] == nil
      guard holder.paths[directory] == nil || isExtensible,
        holder.filters[directory, default: []].count < LeaseLimits.filterSizeMax,
        !read.files.contains(where: { hasChanged(.access, of: $0.inode, since: start) })
      else { return nil }
      self.holders[id]?.filters[directory, default: []].formUnion(read.files.map(\.inode))
    } else {
      self.holders[id]?.filters[directory] = nil
    }
    let quietStart = start - LeaseLimits.quietTime
    var grant = LeaseGrant(
      directory: read.directory,
      coversAbsentNames: !read.isFiltered && !hasChanged(.absentNames, of: directory, since: quietStart))
    grant.logIndex = read.ticket.logIndex
    for file in read.files {
      let isRemote = file.generation != read.directory.generation
      if isRemote || hasChanged(.names, of: file.inode, since: start) { grant.uncoveredNames.append(file) }
      if isRemote || hasChanged(.description, of: file.inode, since: quietStart) {
        grant.uncoveredDescriptions.append(file)
      }
    }
    self.addLease(of: directory, path: path, for: id)
    return grant
  }

  /// Whether every later leader will know of the lease.
  func isStored(_ directory: InodeNumber, path: [InodeNumber], for id: LeaseHolderID) -> Bool {
    self.holders[id]?.stored.contains(directory, path: path) ?? false
  }

  private func mayGetLease(_ id: LeaseHolderID, of directory: InodeNumber, at now: Instant) -> Bool {
    guard let holder = self.holders[id], let principal = holder.principal, holder.stream != nil, holder.wasRenewed,
      !holder.hasUnknownData
    else { return false }
    if !self.penalties.isEmpty, self.penalties[Penalty(principal: principal, directory: directory)] ?? now > now {
      return false
    }
    return holder.paths[directory] != nil
      || holder.paths.count < LeaseLimits.leasesPerHolderMax && self.leaseCount < LeaseLimits.leasesMax
  }

  private mutating func addLease(of directory: InodeNumber, path: [InodeNumber], for id: LeaseHolderID) {
    if self.holders[id]?.paths.updateValue(path, forKey: directory) == nil {
      self.leaseCount += 1
      self.holdersByDirectory[directory, default: []].insert(id)
    }
    self.holders[id]?.leaseEnds[directory] = nil
  }

  mutating func addToSummary(_ leases: [(directory: InodeNumber, path: [InodeNumber])], of id: LeaseHolderID) {
    guard let holder = self.holders[id] else { return }
    let missing: [(directory: InodeNumber, path: [InodeNumber])] = leases.filter { directory, path in
      !holder.stored.contains(directory, path: path)
        && !(holder.unfinishedWriteCount > 0 && holder.proposed.contains(directory, path: path))
    }
    guard let first = missing.first else { return }
    var summary = holder.proposed
    summary.insertSuccessorsIfSequential(of: first.directory)
    for (directory, path) in missing { summary.insert(directory, path: path) }
    self.store(summary, of: id)
  }
}

/// Marks the beginning of a read whose result may get a lease.
package struct LeaseTicket: Sendable {
  let term: UInt64
  let start: ContinuousClock.Instant
  /// The last entry that the leader had applied then.
  var logIndex: UInt64 = 0
}

/// A finished read of a directory, or of files in it.
package struct LeasedRead: Sendable {
  let holder: LeaseHolderID
  let ticket: LeaseTicket
  let directory: FileID
  /// The inodes on which the caller's access depends, including the directory.
  let path: [InodeNumber]
  /// The files in the answer.
  let files: [FileID]
  /// Whether the holder only passes the directory. The lease then covers nothing but the files in its answers, which
  /// must be directories.
  package var isFiltered: Bool = false

  /// - Parameter dependencies: the directories above, and the caller's credential. Those of other clusters are ignored.
  package init(
    of directory: FileID, dependingOn dependencies: [FileID], files: [FileID], ticket: LeaseTicket,
    for holder: LeaseHolderID
  ) {
    (self.holder, self.ticket, self.directory, self.files) = (holder, ticket, directory, files)
    self.path =
      dependencies.compactMap { $0.generation == directory.generation && $0 != directory ? $0.inode : nil }
      + [directory.inode]
  }
}

/// A lease of a directory, and the parts of one answer that it covers.
package struct LeaseGrant: Hashable, Sendable {
  package let directory: FileID
  /// Whether the cluster has stored the lease. Until then, it covers nothing.
  package var isUsable = false
  package var coversAbsentNames: Bool
  package var uncoveredNames: [FileID] = []
  package var uncoveredDescriptions: [FileID] = []
  /// A member that has applied this entry has the covered data, and its permissions.
  package var logIndex: UInt64 = 0
}
