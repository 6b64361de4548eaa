// SPDX-License-Identifier: Apache-2.0

import Inodes
import Testing
import Trust

@testable import Sectors

@Suite("The leader's table of leases")
struct LeaseTableTests {
  private let ann = LeaseHolderID(number: 1)
  private let bob = LeaseHolderID(number: 2)
  private let description = CachedDataChange(.description, of: 20, in: [10])
  private let names = CachedDataChange(.names, of: 20, in: [10])

  @Test("A holder gets leases only while it has a stream that was renewed")
  func needsStream() throws {
    var leader = TestLeaseLeader()
    #expect(leader.grant(10, to: ann) == nil)
    try leader.table.attach(ann, of: .root, to: 7, at: leader.now)
    #expect(leader.grant(10, to: ann) == nil)
    #expect(leader.table.renew(ann, over: 8, at: leader.now) == false)
    #expect(leader.table.renew(ann, over: 7, at: leader.now) == true)
    #expect(leader.grant(10, to: ann) == LeaseGrant(directory: .local(10), coversAbsentNames: true))
    leader.table.detach(ann, from: 7)
    #expect(leader.grant(10, to: ann) == nil)
  }

  private func read(of directory: InodeNumber, at leader: TestLeaseLeader) -> LeasedRead {
    let ticket = LeaseTicket(term: 1, start: leader.now)
    return LeasedRead(of: .local(directory), dependingOn: [], files: [], ticket: ticket, for: ann)
  }

  @Test("The leases of one call need one write together, and are recalled like others")
  func manyLeases() throws {
    var leader = try TestLeaseLeader(leasing: [], to: ann)
    let reads = (1...50).map { self.read(of: InodeNumber(UInt64($0) * 10), at: leader) }
    for writeCount in [1, 0] {
      let grants = leader.table.grant(reads, at: leader.now)
      #expect(!grants.contains(nil))
      #expect(leader.finishWrites(succeeding: true) == writeCount)
    }
    for read in reads { #expect(leader.table.isStored(read.directory.inode, path: read.path, for: ann)) }
    #expect(leader.change(CachedDataChange(.absentNames, of: 500, in: [500])).count == 1)
  }

  @Test("The lease of a passed directory is recalled only for the directories in its answers")
  func filtered() throws {
    var leader = try TestLeaseLeader(leasing: [11], to: ann)
    func grant(_ directory: InodeNumber) -> LeaseGrant? {
      let ticket = LeaseTicket(term: 1, start: leader.now)
      var read = LeasedRead(of: .local(directory), dependingOn: [], files: [.local(20)], ticket: ticket, for: ann)
      read.isFiltered = true
      return leader.table.grant([read], at: leader.now).first ?? nil
    }
    // The former lease covers hidden files.
    #expect(grant(11) == nil)
    #expect(grant(10)?.coversAbsentNames == false)
    _ = leader.finishWrites(succeeding: true)
    for data in [CachedData.description, .names] {
      #expect(leader.change(CachedDataChange(data, of: 21, in: [10])).isEmpty)
      #expect(leader.change(CachedDataChange(data, of: 20, in: [10])).count == 1)
    }
    #expect(leader.change(CachedDataChange(.absentNames, of: 10, in: [10])).isEmpty)
    #expect(leader.change(CachedDataChange(.access, of: 20, in: [])).count == 1)
    leader.pass(.seconds(1))
    #expect(grant(10) == nil)
  }

  @Test("A directory in which others work is not leased ahead of its use")
  func guesses() throws {
    var leader = try TestLeaseLeader(leasing: [], to: ann)
    func isWelcome() -> Bool {
      leader.table.welcomesGuess(of: self.read(of: 10, at: leader), files: [.local(20)], at: leader.now)
    }
    for change in [description, CachedDataChange(.absentNames, of: 10, in: [10], by: bob)] {
      _ = leader.change(change)
      leader.pass(LeaseLimits.quietTimeForGuesses)
      #expect(!isWelcome())
      leader.pass(.milliseconds(1))
      #expect(isWelcome())
    }
  }

  @Test("A read gets no lease if it is slow, too deep, or from another term")
  func refusedReads() throws {
    var leader = try TestLeaseLeader(leasing: [10], to: ann)
    let earliest = leader.now - LeaseLimits.readDurationMax
    #expect(leader.grant(10, to: ann, begun: earliest) != nil)
    #expect(leader.grant(10, to: ann, begun: earliest - .milliseconds(1)) == nil)
    let above = (1..<UInt64(LeaseLimits.depthMax)).map { InodeNumber(100 + $0) }
    #expect(leader.grant(10, below: above, to: ann) != nil)
    #expect(leader.grant(10, below: above + [3], to: ann) == nil)
    let ticket = LeaseTicket(term: 0, start: leader.now)
    let read = LeasedRead(of: .local(10), dependingOn: [], files: [], ticket: ticket, for: ann)
    #expect(leader.table.grant([read], at: leader.now) == [nil])
  }

  @Test("A read that overlaps with a change from before the first holder gets no lease")
  func unrecordedChange() throws {
    var leader = TestLeaseLeader()
    let (announcement, _) = leader.table.announce([names], at: leader.now)
    try leader.attach(ann)
    #expect(leader.grant(11, to: ann) == nil)
    leader.table.end(announcement, at: leader.now)
    #expect(leader.grant(11, to: ann) == nil)
    leader.pass(.milliseconds(1))
    #expect(leader.grant(11, to: ann) != nil)
  }

  @Test("A lease does not cover changing data, files of other clusters, or data in its quiet time")
  func uncoveredData() throws {
    var leader = try TestLeaseLeader(leasing: [11], to: ann)
    let (changing, remote) = (FileID.local(20), FileID(generation: 2, inode: 21))
    func grant() throws -> LeaseGrant {
      let grant = leader.grant(10, files: [changing, .local(21), remote], to: ann)
      return try #require(grant)
    }
    let absence = CachedDataChange(.absentNames, of: 10, in: [10])
    let (announcement, _) = leader.table.announce([description, names, absence], at: leader.now)
    var expected = LeaseGrant(
      directory: .local(10), coversAbsentNames: false, uncoveredNames: [changing, remote],
      uncoveredDescriptions: [changing, remote])
    #expect(try grant() == expected)
    leader.table.end(announcement, at: leader.now)
    leader.pass(LeaseLimits.quietTime)
    expected.uncoveredNames = [remote]
    #expect(try grant() == expected)
    leader.pass(.milliseconds(1))
    (expected.coversAbsentNames, expected.uncoveredDescriptions) = (true, [remote])
    #expect(try grant() == expected)
  }

  @Test("A change waits for the holders of its directories, and only they can confirm")
  func recalls() throws {
    var leader = try TestLeaseLeader(leasing: [10, 11], to: ann)
    try leader.attach(bob)
    _ = leader.grant(11, to: bob)
    #expect(leader.change(CachedDataChange(.names, of: 21, in: [12])) == [])
    // The file has two names in one directory.
    let awaited = leader.change(CachedDataChange(.names, of: 20, in: [10, 10, 12]))
    #expect(leader.takeRecalls() == [LeaseRecall(number: 1, kind: .data(.names, of: 20), directories: [10])])
    #expect(awaited == [1])
    leader.confirm([1], by: bob)
    leader.table.confirm([1], by: ann, over: 99, at: leader.now)
    #expect(leader.table.takeEffects() == [])
    leader.confirm([1], by: ann)
    #expect(leader.table.takeEffects() == [.settle(recall: 1)])
  }

  @Test("A change in the quiet time sends no recall, but waits for an unconfirmed one")
  func quietTime() throws {
    var leader = try TestLeaseLeader(leasing: [10], to: ann)
    #expect(leader.change(description) == [1])
    #expect(leader.change(description) == [1])
    leader.confirm([1], by: ann)
    leader.pass(LeaseLimits.quietTime)
    #expect(leader.change(description) == [])
    leader.pass(LeaseLimits.quietTime + .milliseconds(1))
    #expect(leader.change(description) == [2])
  }

  @Test("A failed change that names a file's former directory does not save the recall for its present one")
  func quietTimeAfterMove() throws {
    var leader = try TestLeaseLeader(leasing: [11], to: ann)
    #expect(leader.grant(11, files: [.local(20)], to: ann)?.uncoveredDescriptions == [])
    #expect(leader.change(description) == [])
    #expect(leader.change(CachedDataChange(.description, of: 20, in: [11])) == [1])
  }

  @Test("A holder's own change neither recalls its data nor waits for it", arguments: [CachedData.names, .absentNames])
  func ownChange(data: CachedData) throws {
    var leader = try TestLeaseLeader(leasing: [10], to: ann)
    let own = CachedDataChange(data, of: 10, in: [10], by: ann)
    #expect(leader.change(own) == [])
    let expected = LeaseGrant(directory: .local(10), coversAbsentNames: true)
    #expect(leader.grant(10, files: [.local(10)], to: ann) == expected)
    // The own change has recalled nothing, so its quiet time must not save this recall.
    #expect(leader.change(CachedDataChange(data, of: 10, in: [10], by: bob)) == [1])
    #expect(leader.change(own) == [])
  }

  @Test("A change of access or path concerns all leases below a directory", arguments: [CachedData.access, .path])
  func below(data: CachedData) throws {
    var leader = try TestLeaseLeader(leasing: [10, 11], to: ann)
    _ = leader.grant(12, below: [2, 10], to: ann)
    let (announcement, awaited) = leader.table.announce([CachedDataChange(data, of: 10)], at: leader.now)
    #expect(leader.takeRecalls() == [LeaseRecall(number: 1, kind: .data(data, of: 10), directories: [10, 12])])
    #expect(awaited == [1])
    #expect(leader.grant(12, below: [2, 10], to: ann) == nil)
    #expect(leader.grant(11, to: ann) != nil)
    leader.table.end(announcement, at: leader.now)
    leader.pass(.milliseconds(1))
    #expect(leader.grant(12, below: [2, 10], to: ann) != nil)
  }

  @Test("A recall of access or path ends leases, unless they are granted again", arguments: [CachedData.access, .path])
  func endedByRecall(data: CachedData) throws {
    var leader = try TestLeaseLeader(leasing: [10, 11], to: ann)
    #expect(leader.change(CachedDataChange(data, of: 2)) == [1])
    leader.confirm([1], by: ann)
    leader.pass(LeaseLimits.duration - .milliseconds(1))
    leader.renew(ann)
    #expect(leader.grant(11, to: ann) != nil)
    // The kernel may still have names from the lease.
    #expect(leader.change(names) == [2])
    leader.confirm([2], by: ann)
    leader.pass(.milliseconds(1))
    #expect(leader.change(names) == [])
    #expect(leader.change(CachedDataChange(.names, of: 21, in: [11])) == [3])
  }

  @Test("A name that a holder has moved to a directory without a lease is recalled, also by the next leader")
  func movedName() throws {
    var leader = try TestLeaseLeader(leasing: [10], to: ann)
    #expect(leader.change(CachedDataChange(.names, of: 20, in: [10], by: ann, to: [12])) == [])
    var summaries: [LeaseHolderID: LeaseSummary] = [:]
    for case .store(let summary, let holder) in leader.table.takeEffects() { summaries[holder] = summary }
    let removal = CachedDataChange(.names, of: 20, in: [12])
    var next = TestLeaseLeader(inheriting: summaries)
    #expect(next.change(removal) == [2])

    leader.pass(LeaseLimits.duration - .milliseconds(1))
    leader.renew(ann)
    #expect(leader.change(CachedDataChange(.names, of: 21, in: [12])) == [])
    #expect(leader.change(removal) == [1])
    #expect(leader.takeRecalls() == [LeaseRecall(number: 1, kind: .data(.names, of: 20), directories: [])])
    leader.confirm([1], by: ann)
    leader.pass(.milliseconds(1))
    #expect(leader.change(removal) == [])
  }

  @Test("Leases outlast their stream until they expire")
  func expiry() throws {
    var leader = try TestLeaseLeader(leasing: [10], to: ann)
    leader.table.detach(ann, from: leader.stream(of: ann))
    #expect(leader.change(names) == [1])
    #expect(leader.takeRecalls() == [])
    leader.pass(LeaseLimits.duration - .milliseconds(1))
    #expect(leader.table.takeEffects() == [] && leader.table.hasLeases(at: leader.now))
    leader.pass(.milliseconds(1))
    #expect(leader.table.takeEffects() == [.settle(recall: 1), .store(nil, ann)])
    #expect(leader.table.leaseCount == 0 && leader.table.holders.isEmpty)
  }

  @Test("Returned and released leases delay no change")
  func returning() throws {
    var leader = try TestLeaseLeader(leasing: [10, 11], to: ann)
    let stream = leader.stream(of: ann)
    leader.table.takeBack([10], from: ann, over: stream)
    leader.table.takeBack([11], from: ann, over: stream + 1)
    leader.table.release(ann, over: stream + 1)
    #expect(leader.change(names) == [])
    #expect(leader.change(CachedDataChange(.names, of: 21, in: [11])) == [1])
    _ = leader.takeRecalls()
    leader.table.release(ann, over: stream)
    #expect(leader.table.takeEffects() == [.close(stream), .settle(recall: 1), .store(nil, ann)])
  }

  @Test("A holder that renews but never confirms delays a change by one lease, and its principal gets a penalty")
  func neverConfirms() throws {
    var leader = try TestLeaseLeader(leasing: [10, 11], to: ann)
    let stream = leader.stream(of: ann)
    _ = leader.change(names)
    leader.pass(LeaseLimits.duration - .seconds(1))
    #expect(leader.table.renew(ann, over: stream, at: leader.now) == true)
    _ = leader.takeRecalls()
    leader.pass(.seconds(1))
    #expect(leader.table.takeEffects() == [.close(stream), .settle(recall: 1)])
    // The renewal still counts for the other data.
    #expect(leader.change(CachedDataChange(.names, of: 21, in: [11])) == [2])

    let other = LeaseHolderID(number: 3)
    try leader.attach(bob)
    try leader.attach(other, of: TreePath(parsing: "/other"))
    #expect(leader.grant(10, to: bob) == nil)
    #expect(leader.grant(11, to: bob) != nil)
    #expect(leader.grant(10, to: other) != nil)
    leader.pass(LeaseLimits.penalty)
    try leader.attach(bob)
    #expect(leader.grant(10, to: bob) != nil)
  }

  @Test("A late confirmation costs the lease, and the principal gets a penalty", arguments: [false, true])
  func lateConfirmation(isLate: Bool) throws {
    var leader = try TestLeaseLeader(leasing: [10, 11], to: ann)
    let delay = Duration.milliseconds(isLate ? 2_001 : 2_000)
    #expect(leader.change(names) == [1])
    _ = leader.takeRecalls()
    leader.pass(delay)
    leader.confirm([1], by: ann)
    let ending = LeaseRecall(number: 2, kind: .data(.access, of: 10), directories: [10])
    #expect(leader.takeRecalls() == (isLate ? [ending] : []))
    leader.confirm([2], by: ann)
    leader.renew(ann)
    leader.pass(LeaseLimits.duration - delay)
    #expect(leader.change(names).isEmpty == isLate)
    #expect(leader.change(CachedDataChange(.names, of: 21, in: [11])).count == 1)
    try leader.attach(bob)
    #expect((leader.grant(10, to: bob) == nil) == isLate)
    #expect(leader.grant(11, to: bob) != nil)
  }

  @Test("With a new stream, a holder gets its pending recalls, and its former leases last until their expiry")
  func reattaching() throws {
    var leader = try TestLeaseLeader(leasing: [10], to: ann)
    _ = leader.change(CachedDataChange(.names, of: 21, in: [10]))
    _ = leader.takeRecalls()
    leader.pass(.seconds(1))
    try leader.attach(ann)
    #expect(leader.takeRecalls().map(\.kind) == [.data(.names, of: 21)])
    #expect(leader.grant(11, to: ann) != nil)
    leader.confirm([1], by: ann)
    leader.pass(LeaseLimits.duration - .milliseconds(1_001))
    #expect(leader.change(names) == [2])
    #expect(leader.takeRecalls() == [LeaseRecall(number: 2, kind: .data(.names, of: 20), directories: [10])])
    leader.confirm([2], by: ann)
    leader.pass(.milliseconds(1))
    #expect(leader.change(names) == [])
    #expect(leader.change(CachedDataChange(.names, of: 21, in: [11])) == [3])
  }

  @Test("An inherited holder gets no lease until it has forgotten everything")
  func inheritedGrants() throws {
    var leader = TestLeaseLeader(inheriting: [ann: LeaseSummary()])
    try leader.attach(ann)
    #expect(leader.takeRecalls().map(\.kind) == [.allDescriptions, .allNames])
    leader.confirm([1], by: ann)
    #expect(leader.grant(11, to: ann) == nil)
    leader.confirm([2], by: ann)
    #expect(leader.grant(11, to: ann) != nil)
  }

  @Test("An inherited holder's own move of a directory does not wait for its recall of all names")
  func ownMoveOfDirectory() throws {
    var summary = LeaseSummary()
    summary.insert(10, path: [2, 10])
    var leader = TestLeaseLeader(inheriting: [ann: summary])
    try leader.attach(ann)
    let move = CachedDataChange(.path, of: 10, movedBy: ann)
    #expect(leader.change(move) == [1])
    leader.confirm([1], by: ann)
    #expect(leader.change(move) == [])
    #expect(leader.change(CachedDataChange(.path, of: 10, movedBy: bob)) == [2])
  }

  @Test("A new leader delays only changes in the directories of inherited holders", arguments: [false, true])
  func inheriting(holderReturns: Bool) throws {
    var summary = LeaseSummary()
    summary.insert(10, path: [2, 10])
    var leader = TestLeaseLeader(inheriting: [ann: summary])
    #expect(leader.change(CachedDataChange(.names, of: 21, in: [2, 11])) == [])
    #expect(leader.change(CachedDataChange(.access, of: 11)) == [])
    #expect(leader.change(CachedDataChange(.names, of: 20, in: [10], by: ann)) == [])
    #expect(leader.change(description) == [1])
    #expect(leader.change(CachedDataChange(.access, of: 2)) == [1])
    #expect(leader.change(CachedDataChange(.path, of: 2)) == [2])
    leader.pass(LeaseLimits.duration - .milliseconds(1))
    #expect(leader.change(names) == [2])
    if holderReturns {
      try leader.attach(ann)
      leader.confirm([1, 2], by: ann)
    }
    leader.pass(.milliseconds(1))
    #expect(leader.change(names) == [])
    #expect(leader.table.takeEffects().last == .store(holderReturns ? LeaseSummary() : nil, ann))
  }

  @Test("A lease is stored only after a successful write, which is retried at the next grant")
  func failedWrite() throws {
    var leader = TestLeaseLeader()
    try leader.attach(ann)
    for succeeds in [false, true] {
      for _ in 0..<2 { _ = leader.grant(10, to: ann) }
      #expect(!leader.table.isStored(10, path: [2, 10], for: ann))
      #expect(leader.finishWrites(succeeding: succeeds) == 1)
    }
    #expect(leader.table.isStored(10, path: [2, 10], for: ann))
    _ = leader.grant(10, to: ann)
    #expect(leader.table.takeEffects() == [])
  }

  @Test("A returned lease no longer counts as stored once a smaller summary is written, even if that fails")
  func compacting() throws {
    var leader = try TestLeaseLeader(leasing: [10, 11], to: ann)
    leader.table.takeBack([10], from: ann, over: leader.stream(of: ann))
    leader.pass(.seconds(1))
    #expect(leader.finishWrites(succeeding: false) == 1)
    #expect(!leader.table.isStored(10, path: [2, 10], for: ann))
    #expect(leader.table.isStored(11, path: [2, 11], for: ann))
  }

  @Test("The holders of a principal, and the leases of a holder, are limited")
  func limits() throws {
    var leader = try TestLeaseLeader(leasing: [10], to: ann)
    for number in 2...LeaseLimits.holdersPerPrincipalMax { try leader.attach(LeaseHolderID(number: number)) }
    let error = SectorError.limitReached("lease holders of a user", limit: LeaseLimits.holdersPerPrincipalMax)
    #expect(throws: error) { try leader.attach(LeaseHolderID(number: 0)) }
    try leader.attach(bob)
    try leader.attach(LeaseHolderID(number: 0), of: TreePath(parsing: "/other"))

    for number in 1..<UInt64(LeaseLimits.leasesPerHolderMax) { _ = leader.grant(InodeNumber(100 + number), to: ann) }
    #expect(leader.table.leaseCount == LeaseLimits.leasesPerHolderMax)
    #expect(leader.grant(11, to: ann) == nil)
    #expect(leader.grant(10, to: ann) != nil)
  }

  @Test("The holders of a cluster are limited, but inherited holders can return")
  func clusterLimit() throws {
    let inherited = (1...LeaseLimits.holdersMax).map { (LeaseHolderID(number: $0), LeaseSummary()) }
    var leader = TestLeaseLeader(inheriting: Dictionary(uniqueKeysWithValues: inherited))
    let error = SectorError.limitReached("lease holders", limit: LeaseLimits.holdersMax)
    #expect(throws: error) { try leader.attach(LeaseHolderID(number: 0)) }
    try leader.attach(ann)
  }
}

@Suite("Recent changes of cached data")
struct RecentChangesTests {
  @Test("A holder's own changes neither count for it, nor hide the changes of other clients")
  func origins() {
    let (ann, bob, start) = (LeaseHolderID(number: 1), LeaseHolderID(number: 2), ContinuousClock.now)
    let (own, other) = (CachedDataChange(.names, of: 20, by: ann), CachedDataChange(.names, of: 20))
    var changes = RecentChanges()
    func affected(since seconds: Int) -> [LeaseHolderID] {
      [ann, bob].filter { changes.hasChange(of: own.subject, since: start + .seconds(seconds), unknownTo: $0) }
    }
    for change in [own, own] { changes.begin(change) }
    changes.forgetChanges(before: start + .seconds(9))
    #expect(affected(since: 9) == [bob])
    changes.begin(other)
    #expect(affected(since: 9) == [ann, bob])
    for (seconds, change) in zip(1..., [other, own, own]) { changes.end(change, at: start + .seconds(seconds)) }
    changes.forgetChanges(before: start + .seconds(3))
    #expect((1...4).map(affected) == [[ann, bob], [bob], [bob], []])
    changes.forgetChanges(before: start + .seconds(4))
    #expect(affected(since: 0) == [])
  }
}

@Suite("Summaries of leases")
struct LeaseSummaryTests {
  @Test("Directories with consecutive numbers share writes of the summary", arguments: [(1, 9), (5, 100)])
  func sequential(step: Int, writeCount: Int) {
    var (summary, count) = (LeaseSummary(), 0)
    for number in (0..<100).map({ InodeNumber(UInt64(50 + $0 * step)) }) where !summary.contains(number, path: [number])
    {
      summary.insert(number, path: [number])
      summary.insertSuccessorsIfSequential(of: number)
      count += 1
    }
    #expect(count == writeCount)
  }

  @Test("A summary tells leased directories from the directories above them, also after a union")
  func contents() {
    var (summary, other) = (LeaseSummary(), LeaseSummary())
    summary.insert(10, path: [2, 10])
    other.insert(InodeNumber(.max), path: [3])
    summary.formUnion(other)
    #expect(summary.contains(10, path: [2, 10]) && summary.contains(InodeNumber(.max), path: [3]))
    #expect(!summary.contains(2, path: [2]) && !summary.contains(10, path: [2, 4, 10]))
    #expect(summary.mayBeAffected(by: CachedDataChange(.names, of: 20, in: [11, 10])))
    #expect(!summary.mayBeAffected(by: CachedDataChange(.absentNames, of: 2, in: [2])))
    #expect(summary.mayBeAffected(by: CachedDataChange(.access, of: 2)))
    #expect(!summary.mayBeAffected(by: CachedDataChange(.path, of: 11)))
  }
}
