// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Trust

extension LeaseTable {
  /// Grants a lease for the result of a read; nil if the holder cannot have one now. The lease is usable once
  /// ``isStored(_:path:for:)``.
  mutating func grant(_ read: LeasedRead, at now: Instant) -> LeaseGrant? {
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
    let quietStart = start - LeaseLimits.quietTime
    var grant = LeaseGrant(
      directory: read.directory, coversAbsentNames: !hasChanged(.absentNames, of: directory, since: quietStart))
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
    self.addToSummary(directory, path: path, of: id)
  }

  mutating func addToSummary(_ directory: InodeNumber, path: [InodeNumber], of id: LeaseHolderID) {
    guard !self.isStored(directory, path: path, for: id), let holder = self.holders[id] else { return }
    if holder.unfinishedWriteCount > 0, holder.proposed.contains(directory, path: path) { return }
    var summary = holder.proposed
    summary.insert(directory, path: path)
    summary.insertSuccessorsIfSequential(of: directory)
    self.store(summary, of: id)
  }
}

/// Marks the beginning of a read whose result may get a lease.
package struct LeaseTicket: Sendable {
  let term: UInt64
  let start: ContinuousClock.Instant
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
}
