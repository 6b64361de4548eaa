// SPDX-License-Identifier: Apache-2.0

import Inodes
import Replication
import SectorStore
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Sectors

@Suite("The locks of a file")
struct FileLocksTests {
  private static let byteCount: UInt64 = 12

  /// A simple reference implementation: the holders and kinds of lock for each byte.
  private struct Model {
    var bytes: [LockHolder: [UInt64: LockKind]] = [:]

    func excludes(_ request: LockRequest) -> Bool {
      guard let kind = request.kind else { return false }
      return self.bytes.contains { holder, bytes in
        holder != request.holder
          && bytes.contains { request.range.contains($0.key) && ($0.value == .exclusive || kind == .exclusive) }
      }
    }

    mutating func set(_ request: LockRequest) {
      for byte in 0..<FileLocksTests.byteCount where request.range.contains(byte) {
        self.bytes[request.holder, default: [:]][byte] = request.kind
      }
    }
  }

  private static func bytes(_ locks: FileLocks, of holder: LockHolder) -> [UInt64: LockKind] {
    var bytes: [UInt64: LockKind] = [:]
    for grant in locks.grants where grant.holder == holder {
      for byte in 0..<self.byteCount where grant.range.contains(byte) {
        // One holder's grants never overlap.
        #expect(bytes.updateValue(grant.kind, forKey: byte) == nil)
      }
    }
    return bytes
  }

  @Test("Locks on any ranges equal those of a byte-by-byte model", arguments: Seeds.random(50))
  func model(seed: UInt64) throws {
    var generator = SeededRandom(seed: seed)
    let holders = (0..<3).map { _ in LockHolder.random() }
    let owner = path("/ann")
    var (locks, model) = (FileLocks(), Model())
    for step in 1...60 {
      let start = UInt64.random(in: 0..<Self.byteCount, using: &generator)
      var end = UInt64.random(in: (start + 1)...Self.byteCount, using: &generator)
      // The last byte stands for all bytes up to the end of any file.
      if end == Self.byteCount { end = .max }
      let request = LockRequest(
        holder: holders[Int.random(in: 0..<3, using: &generator)],
        kind: [nil, LockKind.shared, .exclusive][Int.random(in: 0..<3, using: &generator)], range: start..<end,
        owner: owner)
      #expect((locks.conflict(with: request) != nil) == model.excludes(request), "BLOCKTREE_SEED=\(seed)")
      if model.excludes(request) { continue }
      locks.set(request, token: UInt64(step))
      model.set(request)
      for holder in holders {
        let expected = model.bytes[holder] ?? [:]
        #expect(Self.bytes(locks, of: holder) == expected, "BLOCKTREE_SEED=\(seed)")
        #expect((locks.holdings[holder] == nil) == expected.isEmpty, "BLOCKTREE_SEED=\(seed)")
      }
      #expect(FileLocks(bytes: locks.bytes) == locks, "BLOCKTREE_SEED=\(seed)")
    }
  }

  @Test("Damaged bytes are not decoded as locks")
  func damaged() {
    var locks = FileLocks()
    locks.set(LockRequest(holder: .random(), kind: .shared, range: 3..<9, owner: path("/ann")), token: 7)
    let bytes = locks.bytes
    for count in 1..<bytes.count { #expect(FileLocks(bytes: Array(bytes.prefix(count))) == nil) }
    #expect(FileLocks(bytes: bytes + [0]) == nil)
    #expect(FileLocks(bytes: [])?.isEmpty == true)
  }
}

@Suite("Locks in a cluster")
struct LockTests {
  private let ann = path("/ann")
  private let bob = path("/bob")

  private static let all: Range<UInt64> = 0..<UInt64.max

  private func request(
    _ holder: LockHolder, _ kind: LockKind?, _ range: Range<UInt64> = Self.all, by owner: TreePath? = nil,
    queues: Bool = false
  ) -> LockRequest {
    LockRequest(holder: holder, kind: kind, range: range, owner: owner ?? self.ann, queues: queues)
  }

  private func expect(_ error: SectorError, _ body: () async throws -> Void) async {
    await #expect(throws: error) { try await body() }
  }

  @Test("Lock numbers only grow, across crashes and restores, also after those of the first release")
  func numbers() async throws {
    let test = try await InProcessCluster()
    let file = try await test.makeFile().fileID
    var last: UInt64 = 0
    func lockTwice() async throws {
      for _ in 0..<2 {
        let holder = LockHolder.random()
        let token = try await test.group.locks.changeLock(self.request(holder, .exclusive), on: file).token
        #expect(token > last)
        last = token
        _ = try await test.group.locks.changeLock(self.request(holder, nil), on: file)
      }
    }
    try await lockTwice()
    // First as after a restore by the first release. Then the term grows in smaller steps, as it may.
    var term: UInt64 = 0
    let gaps: [UInt64] = [1 << 33 - 9, 1 << 32 + 1_000, 1 << 32]
    for (number, gap) in gaps.enumerated() {
      term += gap
      try await test.reopen(orderly: true) { store in
        if number == 0 {
          var change = Change(term: term)
          change.facts = [Change.Fact(key: FencingTokens.factKey, value: [])]
          _ = try await store.commit(change)
          return
        }
        var former = FormerCredentials()
        former.note(.init(directory: .root, serial: 1_790_000_000_000 + UInt64(number) * 1_000))
        try await ClusterRecovery.makeStoreSoleMember(
          store, as: path("/node1"), term: term, warrant: nil, former: former)
      }
      try await lockTwice()
      try await test.reopen(orderly: false)
      try await lockTwice()
    }
  }

  @Test("Locks exclude each other, and survive a crash of the whole cluster")
  func exclusion() async throws {
    let test = try await InProcessCluster()
    let file = try await test.makeFile().fileID
    let (one, other) = (LockHolder.random(), LockHolder.random())
    let first = try await test.group.locks.changeLock(self.request(one, .exclusive, 0..<10), on: file)
    await self.expect(.locked(by: self.ann)) {
      _ = try await test.group.locks.changeLock(self.request(other, .shared, 9..<12, by: self.bob), on: file)
    }
    let second = try await test.group.locks.changeLock(self.request(other, .exclusive, 10..<12, by: self.bob), on: file)
    #expect(second.token > first.token)
    for orderly in [true, false] {
      try await test.reopen(orderly: orderly)
      await self.expect(.locked(by: self.bob)) {
        _ = try await test.group.locks.changeLock(self.request(one, .exclusive), on: file)
      }
    }
    // Releasing a lock twice is safe.
    for _ in 0..<2 { #expect(try await test.group.locks.changeLock(self.request(other, nil), on: file).token == 0) }
    let third = try await test.group.locks.changeLock(self.request(one, .exclusive), on: file)
    #expect(third.token > second.token)
    await self.expect(.invalid(field: "holder")) {
      _ = try await test.group.locks.changeLock(self.request(one, .shared), on: test.makeFile().fileID)
    }
    let missing = try await test.number()
    await self.expect(.notFound(missing)) {
      _ = try await test.group.locks.changeLock(self.request(.random(), .shared), on: missing)
    }
  }

  @Test("A holder loses its locks after a lease without renewal, not before, and no trace remains")
  func leases() async throws {
    let test = try await InProcessCluster()
    let file = try await test.makeFile().fileID
    let (one, other) = (LockHolder.random(), LockHolder.random())
    _ = try await test.group.locks.changeLock(self.request(one, .exclusive), on: file)
    func wait(_ duration: Duration) { test.clockAdvance.withLock { $0 += duration } }
    for _ in 0..<3 {
      wait(LockLimits.lease * 0.7)
      #expect(try await test.group.locks.renewLocksReturningLost(of: [one, other]) == [other])
      await self.expect(.locked(by: self.ann)) {
        _ = try await test.group.locks.changeLock(self.request(other, .shared), on: file)
      }
    }
    // A new leader starts a full lease.
    wait(LockLimits.lease * 0.7)
    try await test.reopen(orderly: false)
    wait(LockLimits.lease * 0.7)
    try await test.group.locks.removeExpiredLocks()
    #expect(try await test.group.locks.renewLocksReturningLost(of: [one]) == [])
    wait(LockLimits.lease * 1.01)
    #expect(try await test.group.locks.renewLocksReturningLost(of: [one]) == [one])
    await #expect(throws: SectorError.self) {
      try await test.group.locks.changeLock(self.request(one, .shared), on: file)
    }
    _ = try await test.group.locks.changeLock(self.request(other, .exclusive), on: file)
    wait(LockLimits.lease * 1.01)
    #expect(try test.group.store.facts(prefix: "lock.").count == 1)
    try await test.group.locks.removeExpiredLocks()
    #expect(try test.group.store.facts(prefix: "lock.").isEmpty)
    for orderly in [true, false] {
      try await test.reopen(orderly: orderly)
      #expect(try test.group.store.facts(prefix: "lock.").isEmpty)
    }
  }

  @Test("A leader that has lost its majority does not claim that a lock was lost", .timeLimit(.minutes(15)))
  func isolatedLeader() async throws {
    try await ThreeMembers.with { cluster in
      let group = cluster.members[try await cluster.leader()].group
      for member in cluster.members where member.id != group.replica.member { member.group.replica.stop() }
      // The next leader may have granted the former holder's lock.
      let request = LockRequest(holder: .random(), kind: .exclusive, range: 0..<10, owner: self.ann, former: .random())
      do throws(SectorError) {
        _ = try await group.locks.changeLock(request, on: .rootDirectory)
        Issue.record("It has granted the lock.")
      } catch {
        guard case .notLeader = error else {
          Issue.record("\(error)")
          return
        }
      }
    }
  }

  @Test("Only the same principal can take over a lock, in one step, while it is held")
  func succession() async throws {
    let test = try await InProcessCluster()
    let file = try await test.makeFile().fileID
    let (one, next, last) = (LockHolder.random(), LockHolder.random(), LockHolder.random())
    func takeOver(_ former: LockHolder, by holder: LockHolder, of owner: TreePath) async throws -> SuccessfulLockChange
    {
      let request = LockRequest(holder: holder, kind: .exclusive, range: 0..<10, owner: owner, former: former)
      return try await test.group.locks.changeLock(request, on: file)
    }
    _ = try await test.group.locks.changeLock(self.request(one, .exclusive, 0..<10), on: file)
    let token = try await test.group.locks.changeLock(self.request(one, .shared, 20..<30), on: file).token
    await #expect(throws: SectorError.self) { try await takeOver(one, by: next, of: self.bob) }
    // The answer may be lost, so the request is repeated.
    for _ in 0..<2 {
      let answer = try await takeOver(one, by: next, of: self.ann)
      #expect(answer.token == token)
    }
    #expect(try await test.group.locks.renewLocksReturningLost(of: [one, next]) == [one])
    try await test.reopen(orderly: false)
    for range: Range<UInt64> in [0..<10, 20..<30] {
      await self.expect(.locked(by: self.ann)) {
        _ = try await test.group.locks.changeLock(self.request(last, .exclusive, range), on: file)
      }
    }
    test.clockAdvance.withLock { $0 += LockLimits.lease * 1.01 }
    await #expect(throws: SectorError.self) { try await takeOver(next, by: last, of: self.ann) }
    _ = try await test.group.locks.changeLock(self.request(last, .exclusive), on: file)
  }

  @Test("Locks in a file are limited, also when every second byte is released, and stay readable")
  func holes() async throws {
    let test = try await InProcessCluster()
    let file = try await test.makeFile().fileID
    let one = LockHolder.random()
    _ = try await test.group.locks.changeLock(self.request(one, .shared), on: file)
    // Each hole adds one range.
    for number in 1..<UInt64(LockLimits.principalRangesPerFileMax) {
      _ = try await test.group.locks.changeLock(self.request(one, nil, number * 2..<number * 2 + 1), on: file)
    }
    let next = UInt64(LockLimits.principalRangesPerFileMax) * 2
    await #expect(throws: SectorError.self) {
      try await test.group.locks.changeLock(self.request(one, nil, next..<next + 1), on: file)
    }
    try await test.reopen(orderly: false)
    #expect(try await test.group.locks.renewLocksReturningLost(of: [one]).isEmpty)
    // One request can release all of them.
    #expect(try await test.group.locks.changeLock(self.request(one, nil), on: file).token == 0)
    #expect(try test.group.store.facts(prefix: "lock.").isEmpty)
  }

  @Test("A commit that depends on a lock is refused as soon as the lock is lost")
  func fencing() async throws {
    let test = try await InProcessCluster()
    let ann = test.domain.ann
    var inode = try await test.makeFile(sectors: [0: sector(1)])
    let (one, other) = (LockHolder.random(), LockHolder.random())
    let answer = try await test.group.locks.changeLock(self.request(one, .exclusive), on: inode.fileID)
    let lock = RequiredLock(inode.fileID, holder: one, token: answer.token)
    var commit = try inode.commit(writing: sector(2), by: ann)
    commit.requiredLocks = [lock]
    try await test.apply(commit, by: ann)
    let former = inode
    // The lease has expired, but no member has noticed yet.
    test.clockAdvance.withLock { $0 += LockLimits.lease * 1.01 }
    var late = try inode.commit(writing: sector(3), by: ann)
    late.requiredLocks = [lock]
    await #expect(throws: SectorError.self) { try await test.apply(late, by: ann) }
    // Another holder has the lock.
    _ = try await test.group.locks.changeLock(self.request(other, .exclusive, by: self.bob), on: inode.fileID)
    await self.expect(.fenced(current: answer.token + 1, file: inode.fileID)) { try await test.apply(late, by: ann) }
    #expect(try await test.read(inode) == [0: sector(2)])
    // Locks are advisory: a commit that names no lock succeeds.
    inode = former
    try await test.apply(inode.commit(writing: sector(4), by: ann), by: ann)
    #expect(try await test.read(inode) == [0: sector(4)])
  }

  @Test("A holder gets a new token only for a lock that it adds or strengthens")
  func keptTokens() async throws {
    let test = try await InProcessCluster()
    let (file, holder) = (try await test.makeFile().fileID, LockHolder.random())
    let steps: [(LockKind, Range<UInt64>, isNew: Bool)] = [
      (.shared, 0..<10, true), (.shared, 0..<10, false), (.exclusive, 0..<5, true), (.exclusive, 1..<4, false),
      (.exclusive, 4..<6, true), (.shared, 0..<10, false), (.exclusive, 0..<5, true), (.shared, 9..<11, true),
    ]
    var last: UInt64 = 0
    for (kind, range, isNew) in steps {
      let token = try await test.group.locks.changeLock(self.request(holder, kind, range), on: file).token
      #expect(isNew ? token > last : token == last, "\(kind) \(range)")
      last = token
    }
  }

  @Test("A commit can require an exclusive lock by its token alone, which survives a takeover")
  func fencingByToken() async throws {
    let test = try await InProcessCluster()
    let (file, unlocked) = (try await test.makeFile().fileID, try await test.makeFile().fileID)
    let (one, next) = (LockHolder.random(), LockHolder.random())
    /// The refusal of a commit that another process has forwarded.
    func refusal(_ lock: RequiredLock) async throws -> SectorError? {
      let session = try await test.group.openSession(owner: self.ann)
      var commit = Commit()
      commit.operations = [.init(id: OperationID(session: session, sequence: 1), result: [])]
      commit.requiredLocks = [lock]
      let forwarded = try Commit(.init(commit), sectorSize: test.group.sectorSize, isFromFilesystem: true)
      let (group, committer) = (try test.group, test.domain.node.credential)
      do throws(SectorError) { _ = try await group.perform(forwarded, by: committer) } catch { return error }
      return nil
    }
    let token = try await test.group.locks.changeLock(self.request(one, .exclusive), on: file).token
    let (lock, fenced) = (RequiredLock(file, holder: nil, token: token), SectorError.fenced(current: token, file: file))
    #expect(try await refusal(lock) == nil)
    #expect(try await refusal(RequiredLock(file, holder: nil, token: token - 1)) == fenced)
    #expect(
      try await refusal(RequiredLock(unlocked, holder: nil, token: token)) == .fenced(current: token, file: unlocked))
    let foreign = FileID(generation: Generation(7), inode: file.inode)
    #expect(try await refusal(RequiredLock(foreign, holder: nil, token: token)) == .wrongGeneration(Generation(7)))

    let takeover = LockRequest(holder: next, kind: .exclusive, range: 0..<10, owner: self.ann, former: one)
    _ = try await test.group.locks.changeLock(takeover, on: file)
    #expect(try await refusal(lock) == nil)
    #expect(try await refusal(RequiredLock(file, holder: next, token: token)) == nil)
    #expect(try await refusal(RequiredLock(file, holder: one, token: token)) == fenced)

    _ = try await test.group.locks.changeLock(self.request(next, .shared), on: file)
    #expect(try await refusal(lock) == fenced)
    let last = try await test.group.locks.changeLock(self.request(next, .exclusive), on: file).token
    let upgraded = RequiredLock(file, holder: nil, token: last)
    #expect(try await refusal(upgraded) == nil)

    var inode = try await test.makeFile(sectors: [0: sector(1)])
    var direct = try inode.commit(writing: sector(2), by: test.domain.ann)
    direct.requiredLocks = [upgraded]
    await self.expect(.permissionDenied) { try await test.apply(direct, by: test.domain.ann) }

    test.clockAdvance.withLock { $0 += LockLimits.lease * 1.01 }
    #expect(try await refusal(upgraded) == .fenced(current: last, file: file))
  }

  @Test("Tokens continue above another cluster's, also after a crash and a recovery")
  func carriedToken() async throws {
    let test = try await InProcessCluster()
    func lock() async throws -> UInt64 {
      let file = try await test.makeFile().fileID
      return try await test.group.locks.changeLock(self.request(.random(), .exclusive), on: file).token
    }
    try await test.group.locks.continueTokens(after: 1 << 60)
    try await test.group.locks.continueTokens(after: 5)
    for number: UInt64 in 1...2 {
      try await test.reopen(orderly: false)
      #expect(try await lock() == 1 << 60 + number)
    }
    #expect(try await test.group.locks.lastToken() == 1 << 60 + 2)
    try await test.reopen(orderly: true) { store in
      try await ClusterRecovery.makeStoreSoleMember(store, as: path("/node1"), term: 1 << 20, warrant: nil)
    }
    // The lost members may have given further tokens.
    #expect(try await lock() > 1 << 60 + 1 << 32)
    try await test.group.locks.continueTokens(after: .max)
    #expect(try await lock() < 1 << 63)
  }

  @Test("Waiting holders get the lock in order, even while others could keep sharing it")
  func queue() async throws {
    let test = try await InProcessCluster()
    let file = try await test.makeFile().fileID
    let (reader, writer, late) = (LockHolder.random(), LockHolder.random(), LockHolder.random())
    _ = try await test.group.locks.changeLock(self.request(reader, .shared), on: file)
    func ask(_ holder: LockHolder, _ kind: LockKind, by owner: TreePath? = nil) async throws {
      _ = try await test.group.locks.changeLock(self.request(holder, kind, by: owner, queues: true), on: file)
    }
    await self.expect(.locked(by: self.ann)) { try await ask(writer, .exclusive, by: self.bob) }
    await self.expect(.locked(by: self.bob)) { try await ask(late, .shared) }
    // A holder that changes its own lock does not queue behind waiting holders: it would wait for itself.
    try await ask(reader, .shared)
    _ = try await test.group.locks.changeLock(self.request(reader, nil), on: file)
    await self.expect(.locked(by: self.bob)) { try await ask(late, .shared) }
    try await ask(writer, .exclusive, by: self.bob)
    _ = try await test.group.locks.changeLock(self.request(writer, nil), on: file)
    // A holder that stops asking loses its place in the queue.
    try await ask(late, .shared)
    await self.expect(.locked(by: self.ann)) { try await ask(writer, .exclusive, by: self.bob) }
    test.clockAdvance.withLock { $0 += LockLimits.queuePositionTimeout * 1.01 }
    try await ask(reader, .shared)
  }

  @Test("An exclusive lock has one holder, however many ask at once")
  func contention() async throws {
    let test = try await InProcessCluster()
    let group = try test.group
    let file = try await test.makeFile().fileID
    // Each task increments the counter under the lock, slowly enough to expose a second holder.
    final class Counter: Sendable {
      nonisolated(unsafe) var value = 0  // Protected only by the lock under test.
    }
    let counter = Counter()
    var tokens: [UInt64] = []
    try await withThrowingTaskGroup(of: [UInt64].self) { tasks in
      for _ in 0..<8 {
        tasks.addTask {
          var tokens: [UInt64] = []
          for _ in 0..<12 {
            let holder = LockHolder.random()
            while true {
              do {
                tokens.append(
                  try await group.locks.changeLock(self.request(holder, .exclusive, queues: true), on: file).token)
                break
              } catch SectorError.locked {
                try await Task.sleep(for: .milliseconds(1))
              }
            }
            let value = counter.value
            await Task.yield()
            counter.value = value + 1
            _ = try await group.locks.changeLock(self.request(holder, nil), on: file)
          }
          return tokens
        }
      }
      for try await some in tasks { tokens += some }
    }
    #expect(counter.value == 96)
    #expect(Set(tokens).count == 96)
  }
}

@Suite("Lock numbers")
struct FencingTokensTests {
  /// Milliseconds since 1970, in September 2026.
  private static let time: UInt64 = 1_790_000_000_000

  @Test("A leader continues above the stored token, and above all tokens of earlier terms")
  func terms() {
    #expect(FencingTokens.lastTokenAtTermStart(in: 7, written: nil) == 7 << 32)
    #expect(FencingTokens.lastTokenAtTermStart(in: 7, written: 9 << 32) == 9 << 32)
  }

  @Test("A carried token is kept if a cluster can have reached it, and lowered otherwise")
  func carried() {
    let restored = [9, 1 << 33].map {
      FencingTokens.lastTokenAfterRestore(written: nil, former: $0, atMilliseconds: Self.time + 60_000)
    }
    for token in [0, 5 << 32 + 1] + restored {
      #expect(FencingTokens.bounded(token, atMilliseconds: Self.time) == token)
    }
    let later = FencingTokens.lastTokenAfterRestore(written: nil, former: 9, atMilliseconds: Self.time + 90_000_000)
    for token: UInt64 in [1 << 63 - 1, 1 << 63, .max - 1, .max] {
      #expect((restored[0]..<later).contains(FencingTokens.bounded(token, atMilliseconds: Self.time)))
    }
  }

  @Test("Lock numbers after a restore exceed all that were given since the backup")
  func restored() {
    let first = FencingTokens.lastTokenAfterRestore(written: nil, former: 9, atMilliseconds: Self.time)
    #expect(first > UInt64(1) << 61)
    // The same backup restored a minute later, after a million locks in each second.
    let second = FencingTokens.lastTokenAfterRestore(written: nil, former: 9, atMilliseconds: Self.time + 60_000)
    #expect(second > first + 60_000_000)
    // A backup made in between, restored while the clock was set back.
    let third = FencingTokens.lastTokenAfterRestore(
      written: second + 5, former: 1 << 33, atMilliseconds: Self.time - 60_000)
    #expect(third > second + 5)
    #expect(third <= UInt64(Int64.max))
    #expect(FencingTokens.lastTokenAtTermStart(in: 1 << 33 + 7, written: third) == third)
  }

  @Test("Lock numbers continue above those of a store that the first release restored")
  func restoredBefore() {
    for term: UInt64 in [1 << 32, 1 << 32 + 9, 1 << 33 - 1 << 17, 1 << 34 + 1 << 31] {
      let before = term << 32 + 1_000_000
      let next = FencingTokens.lastTokenAtTermStart(in: term, written: nil)
      #expect(next > before)
      let restored = FencingTokens.lastTokenAfterRestore(written: nil, former: term, atMilliseconds: Self.time)
      #expect(restored > next)
      #expect(
        FencingTokens.lastTokenAfterRestore(written: restored, former: 1 << 35, atMilliseconds: Self.time + 1_000)
          > restored)
    }
  }
}
