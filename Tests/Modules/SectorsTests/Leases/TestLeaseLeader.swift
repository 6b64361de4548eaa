// SPDX-License-Identifier: Apache-2.0

import Inodes
import Trust

@testable import Sectors

/// A table of leases with its own time. Directories are below inode 2, unless a test names another path.
struct TestLeaseLeader {
  var table: LeaseTable
  private(set) var now = ContinuousClock.now
  private var lastStream: LeaseTable.StreamNumber = 0

  init(inheriting summaries: [LeaseHolderID: LeaseSummary] = [:]) {
    self.table = LeaseTable(term: 1, inheriting: summaries, at: self.now)
  }

  /// Begins with one holder, whose leases are stored.
  init(leasing directories: [InodeNumber], to holder: LeaseHolderID) throws {
    self.init()
    try self.attach(holder)
    for directory in directories { _ = self.grant(directory, to: holder) }
    _ = self.finishWrites(succeeding: true)
  }

  func stream(of holder: LeaseHolderID) -> LeaseTable.StreamNumber { self.table.holders[holder]?.stream ?? 0 }

  /// Opens a stream, and renews the leases.
  mutating func attach(_ holder: LeaseHolderID, of principal: TreePath = .root) throws {
    self.lastStream += 1
    try self.table.attach(holder, of: principal, to: self.lastStream, at: self.now)
    _ = self.table.renew(holder, over: self.lastStream, at: self.now)
  }

  mutating func pass(_ duration: Duration) {
    self.now += duration
    self.table.removeExpired(at: self.now)
    self.table.compact(at: self.now)
  }

  mutating func grant(
    _ directory: InodeNumber, below above: [InodeNumber] = [2], files: [FileID] = [], to holder: LeaseHolderID,
    begun start: ContinuousClock.Instant? = nil
  ) -> LeaseGrant? {
    let read = LeasedRead(
      of: .local(directory), dependingOn: above.map(FileID.local), files: files,
      ticket: LeaseTicket(term: 1, start: start ?? self.now), for: holder)
    return self.table.grant([read], at: self.now)[0]
  }

  /// Announces a change, and ends it at once. Returns the numbers of the recalls that it must wait for.
  mutating func change(_ change: CachedDataChange) -> Set<UInt64> {
    let (announcement, awaited) = self.table.announce([change], at: self.now)
    self.table.end(announcement, at: self.now)
    return awaited
  }

  mutating func confirm(_ recalls: [UInt64], by holder: LeaseHolderID) {
    self.table.confirm(recalls, by: holder, over: self.stream(of: holder), at: self.now)
  }

  mutating func renew(_ holder: LeaseHolderID) {
    _ = self.table.renew(holder, over: self.stream(of: holder), at: self.now)
  }

  /// Takes all effects, and returns the recalls that were sent.
  mutating func takeRecalls() -> [LeaseRecall] {
    self.table.takeEffects().compactMap { if case .send(let recall, _) = $0 { recall } else { nil } }
  }

  /// Takes all effects, and reports the result of each write of a summary. Returns the number of writes.
  mutating func finishWrites(succeeding succeeds: Bool) -> Int {
    var count = 0
    for case .store(let summary?, let holder) in self.table.takeEffects() {
      self.table.noteStored(summary, of: holder, succeeded: succeeds)
      count += 1
    }
    return count
  }
}

extension LeaseHolderID {
  init(number: Int) { self.init(digest: Digest32(sha256: Array("\(number)".utf8))) }
}

extension FileID {
  static func local(_ inode: InodeNumber) -> FileID { FileID(generation: .root, inode: inode) }
}

extension CachedDataChange {
  init(
    _ data: CachedData, of inode: InodeNumber, in directories: [InodeNumber] = [], by origin: LeaseHolderID? = nil,
    movedBy mover: LeaseHolderID? = nil, to newDirectories: [InodeNumber] = []
  ) {
    self.init(
      subject: Subject(data, of: inode), directories: directories, origin: origin, mover: mover,
      newDirectories: newDirectories)
  }
}
