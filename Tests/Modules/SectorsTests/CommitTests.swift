// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@Suite("Commits")
struct CommitTests {
  @Test("An acknowledged commit is stored with records that verify, also after reopening the store")
  func durable() async throws {
    let test = try await InProcessCluster()
    var inode = try await test.makeFile(sectors: [0: sector(1), 2: sector(2)])
    let receipt = try await test.apply(
      inode.commit(writing: sector(3), at: 70, by: test.domain.ann), by: test.domain.ann)
    #expect(receipt.records.map(\.version) == [2])
    #expect(receipt.confirmingMembers == [test.domain.node.path])
    let signature = try #require(try test.group.sign([receipt]).first)
    #expect(
      signature.isValid(
        digest: receipt.digest, purpose: .receipt, key: test.domain.node.credential.verifyingKey, cache: nil))
    let contents: [UInt64: [UInt8]] = [0: sector(1), 2: sector(2), 70: sector(3)]
    #expect(try await test.read(inode) == contents)
    for orderly in [false, true] {
      try await test.reopen(orderly: orderly)
      #expect(try await test.read(inode) == contents)
      // Signers are read from the store, not from memory.
      let record = try #require(try await test.group.record(inode.fileID))
      #expect(record.content.signerChainDigest == test.domain.ann.credential.chainDigest)
      #expect(try await test.group.chain(record.content.signerChainDigest) == test.domain.ann.credential.chain)
    }
    try await test.apply(inode.commit(writing: sector(4), by: test.domain.ann), by: test.domain.ann)
  }

  @Test("A commit fails as a whole if one version or condition is wrong, and names the current version")
  func conflicts() async throws {
    let test = try await InProcessCluster()
    let (ann, node) = (test.domain.ann, test.domain.node)
    var first = try await test.makeFile(sectors: [0: sector(1)])
    var second = try await test.makeFile(sectors: [0: sector(2)])
    var stale = first
    try await test.apply(first.commit(writing: sector(3), by: ann), by: ann)
    // One commit with two files, one of which has changed.
    var commit = try second.commit(writing: sector(4), by: ann)
    let other = try stale.commit(writing: sector(5), by: ann)
    commit.records += other.records
    commit.blocks.merge(other.blocks) { $1 }
    let conflict = SectorError.conflict(first.fileID, current: 2)
    await expectRefused(conflict) { try await test.apply(commit, by: ann) }
    #expect(try await test.read(second) == [0: sector(2)])
    // A commit cannot skip a version.
    var ahead = first
    _ = try ahead.commit(writing: sector(6), by: ann)
    let skipping = try ahead.commit(writing: sector(6), by: ann)
    await expectRefused(conflict) { try await test.apply(skipping, by: ann) }

    // Conditions on other inodes.
    let absent = try await test.number()
    func conditioned(_ conditions: [Commit.Condition]) async throws {
      var commit = try first.commit(writing: sector(7), by: ann)
      commit.conditions = conditions
      try await test.apply(commit, by: ann)
    }
    let before = first
    await expectRefused(.conflict(file(2), current: 1)) { try await conditioned([.init(.rootDirectory, 2)]) }
    first = before
    await expectRefused(.conflict(file(2), current: 1)) { try await conditioned([.init(.rootDirectory, .absent)]) }
    first = before
    try await conditioned([.init(.rootDirectory, 1), .init(first.fileID, 2)])
    // A condition reveals nothing about inodes that do not exist or that the caller may not see.
    let hidden = try await test.makeFile(mode: 0o700)
    let bob = test.domain.bob
    let own = try await test.makeFile(mode: 0o666)
    for (condition, version) in [
      (hidden.fileID, Version(9)), (hidden.fileID, Version(1)), (hidden.fileID, .absent), (absent, Version(1)),
      (absent, .absent),
    ] {
      var copy = own
      var commit = try copy.commit(writing: sector(7), by: bob)
      commit.conditions = [.init(condition, version)]
      await expectRefused(.permissionDenied) { try await test.apply(commit, by: bob) }
    }
    // The filesystem service may use such conditions.
    var third = try await test.makeFile()
    var asking = try third.commit(writing: sector(8), by: node)
    asking.conditions = [.init(hidden.fileID, 9)]
    await expectRefused(.conflict(hidden.fileID, current: 1)) { try await test.apply(asking, by: node) }
  }

  @Test("An operation is applied once, however often and from wherever it is repeated")
  func idempotent() async throws {
    let test = try await InProcessCluster()
    let (ann, bob) = (test.domain.ann, test.domain.bob)
    let group = try test.group
    let session = try await group.openSession(owner: ann.path)
    var inode = try await test.makeFile(mode: 0o666)
    func operation(_ sequence: UInt64, _ commit: Commit, session: [UInt8]) -> Commit {
      var commit = commit
      commit.operations = [
        .init(id: OperationID(session: session, sequence: sequence), result: [UInt8(sequence & 255)])
      ]
      return commit
    }
    let first = operation(1, try inode.commit(writing: sector(1), by: ann), session: session)
    try await test.apply(first, by: ann)
    func expectRepeated(_ commit: Commit, _ result: [UInt8]) async throws {
      guard case .repeated(let answer) = try await group.perform(commit, by: ann.credential) else {
        Issue.record("It was applied again.")
        return
      }
      #expect(StoredResult(bytes: answer).result == result)
    }
    try await expectRepeated(first, [1])
    #expect(try await group.record(inode.fileID)?.version == 2)

    // Many operations at once, each repeated, and twice in one batch.
    for sequence: UInt64 in 2...12 {
      let commit = operation(sequence, try inode.commit(writing: sector(UInt8(sequence)), by: ann), session: session)
      let applied = try await withThrowingTaskGroup(of: Int.self) { tasks in
        for _ in 0..<8 {
          tasks.addTask {
            var count = 0
            for outcome in await group.perform([commit, commit], by: ann.credential) {
              switch try outcome.get() {
              case .applied: count += 1
              case .repeated(let result): #expect(StoredResult(bytes: result).result == [UInt8(sequence)])
              }
            }
            return count
          }
        }
        return try await tasks.reduce(0, +)
      }
      #expect(applied == 1)
      #expect(try await group.record(inode.fileID)?.version == Version(sequence + 1))
    }

    // The store remembers the last 1,024 operations of a session.
    try await test.reopen(orderly: true)
    let reopened = try test.group
    let stored = try await reopened.result(of: OperationID(session: session, sequence: 5), by: ann.path)
    #expect(stored.map { StoredResult(bytes: $0).result } == [5])
    let far = operation(1_100, try inode.commit(writing: sector(1), by: ann), session: session)
    try await test.apply(far, by: ann)
    await expectRefused(.operationTooOld) { try await test.apply(first, by: ann) }

    // Only the principal that opened a session can use it.
    var others = inode
    let stolen = operation(1_101, try others.commit(writing: sector(9), by: bob), session: session)
    await expectRefused(.sessionUnknown) { try await test.apply(stolen, by: bob) }
    others = inode
    let unknown = operation(
      1, try others.commit(writing: sector(9), by: bob), session: [UInt8](repeating: 1, count: 16))
    await expectRefused(.sessionUnknown) { try await test.apply(unknown, by: bob) }
    await #expect(throws: SectorError.sessionUnknown) {
      try await reopened.result(of: OperationID(session: session, sequence: 5), by: bob.path)
    }
  }

  @Test("From format level 3, another commit with a used id is refused, in the same batch and later")
  func reusedOperation() async throws {
    let test = try await InProcessCluster()
    let (ann, group) = (test.domain.ann, try test.group)
    let id = OperationID(session: try await group.openSession(owner: ann.path), sequence: 1)
    var commits: [Commit] = []
    for number in 0...1 {
      var inode = try await test.makeFile()
      commits.append(try inode.commit(writing: sector(1), by: ann))
      commits[number].operations = [.init(id: id, result: [])]
    }
    for _ in 1...2 {
      await confirmation { answered in
        await group.performCommits(commits + [commits[0]], by: ann.credential) { _, outcomes in
          #expect(outcomes.map { (try? $0.get()) != nil } == [true, false, true])
          #expect(throws: SectorError.operationReused) { try outcomes[1].get() }
          answered()
        }
      }
    }
  }

  @Test("Commits to one inode can follow each other without waiting, within a batch and across batches")
  func pipelined() async throws {
    let test = try await InProcessCluster()
    let ann = test.domain.ann
    let group = try test.group
    var inode = try await test.makeFile()
    var batch: [Commit] = []
    for number: UInt8 in 0..<40 {
      // The record's leaves grow into a tree of two levels and shrink back. Each commit builds on nodes that are not
      // on disk yet.
      if number == 30 { try inode.resize(to: 3) }
      batch.append(try inode.commit(writing: sector(number), at: number < 30 ? UInt64(number) * 5 : 1, by: ann))
    }
    for outcome in await group.perform(batch, by: ann.credential) {
      guard case .success(.applied) = outcome else {
        Issue.record("\(outcome)")
        return
      }
    }
    #expect(try await group.record(inode.fileID)?.version == 41)
    #expect(try await test.read(inode) == [0: sector(0), 1: sector(39)])

    // In separate batches, which are checked in order and awaited together.
    var waiting: [Task<[Result<CommitSuccess, SectorError>], Never>] = []
    for number: UInt8 in 100..<130 {
      let commit = try inode.commit(writing: sector(number), at: UInt64(number), by: ann)
      let started = AsyncStream<Void>.makeStream()
      waiting.append(
        Task {
          started.continuation.finish()
          return await group.perform([commit], by: ann.credential)
        })
      for await _ in started.stream {}
    }
    var versions: [Version] = []
    for task in waiting {
      for outcome in await task.value {
        if case .success(.applied(let receipt)) = outcome { versions += receipt.records.map(\.version) }
      }
    }
    // Tasks can overtake each other, but the applied versions have no gaps.
    #expect(!versions.isEmpty)
    #expect(try await group.record(inode.fileID)?.version == Version(41 + UInt64(versions.count)))
  }

  @Test("A failed commit also fails the commits built on it, and does not affect later ones")
  func failureInFlight() async throws {
    let test = try await InProcessCluster()
    let ann = test.domain.ann
    let group = try test.group
    let inode = try await test.makeFile(sectors: [0: sector(1)])
    for round in 0..<30 {
      var tries = [inode, inode, inode]
      // Three writers try the same next version, each with two commits in a row.
      let current = try #require(try await group.record(inode.fileID))
      var batches: [[Commit]] = []
      for number in tries.indices {
        tries[number] = try TestInode.continuing(inode, at: current)
        let byte = UInt8(round * 3 + number)
        batches.append([
          try tries[number].commit(writing: sector(byte), by: ann),
          try tries[number].commit(writing: sector(byte), at: 1, by: ann),
        ])
      }
      let outcomes = await withTaskGroup(of: [Bool].self) { tasks in
        for batch in batches {
          tasks.addTask {
            await group.perform(batch, by: ann.credential).map {
              if case .success(.applied) = $0 { true } else { false }
            }
          }
        }
        return await tasks.reduce(into: []) { $0.append($1) }
      }
      #expect(outcomes.filter { $0 == [true, true] }.count == 1)
      #expect(outcomes.filter { $0 == [false, false] }.count == 2)
    }
    #expect(try await group.record(inode.fileID)?.version == 61)
  }

  @Test("A batch's later commit fails if another writer created the version that it builds on")
  func overtakenBatch() async throws {
    let test = try await InProcessCluster()
    let ann = test.domain.ann
    let group = try test.group
    let inode = try await test.makeFile(sectors: [0: sector(1)])
    let current = try #require(try await group.record(inode.fileID))
    var (slow, fast) = (try TestInode.continuing(inode, at: current), try TestInode.continuing(inode, at: current))
    // So many commits that the batch is performed in two steps.
    let batch = try (0..<12 as Range<UInt64>).map { number in
      try slow.commit(writing: sector(UInt8(10 + number)), at: number, by: ann)
    }
    // This commit takes version 2, so that the batch's second commit, which makes version 3, seems to fit.
    try await test.apply(fast.commit(writing: sector(4), at: 2, by: ann), by: ann)
    for outcome in await group.perform(batch, by: ann.credential) {
      #expect(throws: SectorError.conflict(inode.fileID, current: 2)) { try outcome.get() }
    }
    #expect(try await test.read(inode) == [0: sector(1), 2: sector(4)])

    // A commit in a message of its own can name the version that it builds on.
    var alone = batch[1]
    let first = batch[0].records[0]
    alone.conditions = [.init(inode.fileID, first.version, acceptanceDigest: first.acceptanceDigest)]
    await expectRefused(.conflict(inode.fileID, current: 2)) { try await test.apply(alone, by: ann) }
    var next = try fast.commit(writing: sector(5), at: 3, by: ann)
    let present = try #require(try await group.record(inode.fileID))
    next.conditions = [.init(inode.fileID, 2, acceptanceDigest: present.acceptanceDigest)]
    try await test.apply(next, by: ann)
  }

  @Test("A commit with too many records for one log entry is refused as too large")
  func manyRecords() async throws {
    let test = try await InProcessCluster()
    let node = test.domain.node
    let entries = (0..<64).map {
      AccessEntry(.principal(path("/" + String(repeating: "x", count: 200) + "\($0)")), .read)
    }
    let rules = AccessRules(owner: test.domain.ann.path, group: .root, mode: Mode(truncating: 0o644), entries: entries)
    var commit = Commit()
    let first = try await test.group.allocateInodes(100)
    for number in 0..<100 {
      var inode = TestInode(file(first + UInt64(number)), type: .file, rules: rules)
      commit.records += try inode.commit(by: node).records
    }
    // The tests' stores have segments of 4 MiB.
    await #expect { try await test.apply(commit, by: node) } throws: { error in
      if case .tooLarge("record bytes", limit: 1 << 20, _) = error as? SectorError { true } else { false }
    }
  }

  @Test("Removing an inode removes its sectors, and its number is never reused")
  func removal() async throws {
    let test = try await InProcessCluster()
    let (ann, bob, node) = (test.domain.ann, test.domain.bob, test.domain.node)
    let group = try test.group
    let before = group.status()
    let inode = try await test.makeFile(sectors: [0: sector(1), 1: sector(2)])
    #expect(group.status().inodes == before.inodes + 1)
    var removal = Commit()
    removal.removals = [inode.fileID]
    // Write permission on the directory, or owning the file, is not enough: only a filesystem service removes names.
    for principal in [bob, ann] {
      await expectRefused(.permissionDenied) { try await test.apply(removal, by: principal) }
    }
    try await test.apply(removal, by: node)
    #expect(try await group.record(inode.fileID) == nil)
    #expect(group.status().inodes == before.inodes)
    await expectRefused(.permissionDenied) { try await test.apply(removal, by: ann) }
    await expectRefused(.notFound(inode.fileID)) { try await test.apply(removal, by: node) }
    for number: UInt64 in [1, 2] {
      removal.removals = [file(number)]
      await #expect(throws: SectorError.self) { try await test.apply(removal, by: node) }
    }
    let first = try await group.allocateInodes(10)
    let second = try await group.allocateInodes(1)
    #expect(second == first + 10)
    try await test.reopen(orderly: false)
    #expect(try await test.group.allocateInodes(1) == second + 1)
    await expectRefused(.invalid(field: "count")) { _ = try await test.group.allocateInodes(0) }
    await expectRefused(.invalid(field: "count")) { _ = try await test.group.allocateInodes(65_537) }
    // A number that was never allocated cannot be used for a file.
    let rules = AccessRules(owner: ann.path, group: .root, mode: Mode(truncating: 0o644))
    var unallocated = TestInode(file(second + 100), type: .file, rules: rules)
    let commit = try unallocated.commit(by: ann)
    await expectRefused(.invalidRecord(unallocated.fileID, .malformed("file_id"))) {
      try await test.apply(commit, by: ann)
    }
  }

  @Test("A commit of another generation, or beyond its limits, is refused")
  func limits() async throws {
    let test = try await InProcessCluster()
    let ann = test.domain.ann
    let rules = AccessRules(owner: ann.path, group: .root, mode: Mode(truncating: 0o644))
    var foreign = TestInode(FileID(generation: 2, inode: 9), type: .file, rules: rules)
    let elsewhere = try foreign.commit(by: ann)
    await expectRefused(.wrongGeneration(2)) { try await test.apply(elsewhere, by: ann) }
    var condition = Commit()
    condition.records = elsewhere.records
    condition.removals = [FileID(generation: 7, inode: 1)]
    await expectRefused(.wrongGeneration(2)) { try await test.apply(condition, by: ann) }
    await expectRefused(.wrongGeneration(7)) { _ = try await test.group.record(FileID(generation: 7, inode: 1)) }

    await expectRefused(.invalid(field: "records")) { try await test.apply(Commit(), by: ann) }
    var many = Commit()
    many.removals = (0..<1_025).map { file($0 + 10) }
    await expectRefused(.tooLarge("removals", limit: 1_024, found: 1_025)) { try await test.apply(many, by: ann) }
    many.removals = [file(9), file(9)]
    await expectRefused(.invalid(field: "removals")) { try await test.apply(many, by: ann) }
    var inode = try await test.makeFile()
    var large = try inode.commit(writing: sector(1), by: ann)
    large.conditions = Array(repeating: .init(.rootDirectory, 1), count: 1_025)
    await expectRefused(.tooLarge("conditions", limit: 1_024, found: 1_025)) { try await test.apply(large, by: ann) }
    large.conditions = []
    large.chains = Array(repeating: ann.credential.chain, count: 65)
    await expectRefused(.tooLarge("chains", limit: 64, found: 65)) { try await test.apply(large, by: ann) }
    large.chains = []
    large.blocks[inode.fileID]?.runs.append(
      SealedSectors(start: 10, bytes: [UInt8](repeating: 0, count: 4 << 20), sectorSize: 4_096))
    await expectRefused(.tooLarge("blocks", limit: 4 << 20, found: 4 << 20 | 4_096)) {
      try await test.apply(large, by: ann)
    }
    // A record of more than 64 KiB whose parts are all within their limits.
    var heavy = try await test.makeFile()
    heavy.attributes.extendedAttributes = [UInt8](repeating: 1, count: 16_000)
    heavy.attributes.readcaps = (0..<30).map { _ in
      Readcap(principal: ann.path, keyID: .zero, epoch: 1, sealedKey: [UInt8](repeating: 2, count: 460))
    }
    heavy.content.earlierKeys = (0..<256).map {
      SealedEpochKey(epoch: UInt32($0 + 1), sealedKey: sector(1).prefix(90).map { $0 })
    }
    heavy.links.parents = Array(repeating: file(1 << 60), count: 1_000)
    let attempt = try heavy.commit(by: test.domain.node)
    #expect(throws: RecordError.tooLarge("record")) { try attempt.records[0].serialized() }
    await expectRefused(.invalidRecord(heavy.fileID, .tooLarge("record"))) {
      try await test.apply(attempt, by: test.domain.node)
    }
    // The group still works after all this.
    var last = try await test.makeFile()
    try await test.apply(last.commit(writing: sector(1), by: ann), by: ann)
  }

  @Test("A commit is refused if its blocks and integrity tree do not match or belong to no record")
  func integrity() async throws {
    let test = try await InProcessCluster()
    let ann = test.domain.ann
    let before = try await test.makeFile(sectors: [0: sector(1), 9: sector(2)])
    func expectRefused(_ what: Comment, _ change: (inout Commit) throws -> Void) async throws {
      var inode = before
      var commit = try inode.commit(writing: sector(3), at: 9, by: ann)
      try change(&commit)
      await #expect(throws: SectorError.self, what) { try await test.apply(commit, by: ann) }
    }
    let id = before.fileID
    try await expectRefused("no sector") { $0.blocks[id]?.runs = [] }
    try await expectRefused("no node") { $0.blocks[id]?.nodes = [:] }
    try await expectRefused("nothing") { $0.blocks = [:] }
    try await expectRefused("other bytes") {
      $0.blocks[id]?.runs = [SealedSectors(start: 9, bytes: sector(9), sectorSize: 4_096)]
    }
    try await expectRefused("another place") {
      let bytes = try #require($0.blocks[id]?.runs.first?.ciphertext)
      $0.blocks[id]?.runs = [SealedSectors(start: 8, bytes: bytes, sectorSize: 4_096)]
    }
    try await expectRefused("one too many") {
      $0.blocks[id]?.runs.append(SealedSectors(start: 0, bytes: sector(9), sectorSize: 4_096))
    }
    try await expectRefused("half a sector") {
      $0.blocks[id]?.runs.append(SealedSectors(start: 20, bytes: Array(sector(9).prefix(100)), sectorSize: 4_096))
    }
    try await expectRefused("a node with another byte") {
      $0.blocks[id]?.nodes[TreeNodePosition(level: 1, index: 0)]?[9] ^= 1
    }
    try await expectRefused("blocks of another inode") { $0.blocks[.rootDirectory] = $0.blocks[id] }
    try await expectRefused("far beyond the end") {
      $0.blocks[id]?.runs.append(SealedSectors(start: .max - 1, bytes: sector(9), sectorSize: 4_096))
    }
    #expect(try await test.read(before) == [0: sector(1), 9: sector(2)])
    var inode = before
    try await test.apply(inode.commit(writing: sector(3), at: 9, by: ann), by: ann)
  }

  @Test("A commit with a placeholder for a lost block is refused, because stores would report damage")
  func placeholder() async throws {
    let test = try await InProcessCluster()
    let ann = test.domain.ann
    let stored = try await test.makeFile()
    func commit(_ bytes: [UInt8]) throws -> Commit {
      var inode = stored
      try inode.write(sealed: bytes, at: 0)
      return try inode.commit(.content, by: ann)
    }
    let placeholder = LostBlockPlaceholder.bytes(checksum: 7, byteCount: 4_096)
    await expectRefused(.invalid(field: "blocks")) { try await test.apply(commit(placeholder), by: ann) }
    var inode = stored
    var withNode = try inode.commit(writing: sector(7), at: 9, by: ann)
    let replaced = withNode.blocks[stored.fileID]?.nodes.updateValue(placeholder, forKey: .init(level: 1, index: 0))
    #expect(replaced != nil)
    await expectRefused(.invalid(field: "blocks")) { try await test.apply(withNode, by: ann) }
    try await test.apply(commit(sector(7)), by: ann)
  }

  @Test("Damage on disk is reported, and undamaged data stays readable")
  func damage() async throws {
    let test = try await InProcessCluster()
    let ann = test.domain.ann
    var inode = try await test.makeFile(sectors: [0: sector(1)])
    let commit = try inode.commit(writing: sector(2), at: 7, by: ann)
    let sealed = try #require(commit.blocks[inode.fileID]?.runs.first?.ciphertext)
    let node = try #require(commit.blocks[inode.fileID]?.nodes.values.first)
    try await test.apply(commit, by: ann)
    try await test.reopen(orderly: true)
    try test.damage(sealed, in: "sectors")
    let group = try test.group
    _ = try await group.read(inode.fileID, level: 0, indexes: 0..<1, version: 2)
    await expectRefused(.dataLoss(inode.fileID, place: .block(level: 0, index: 7))) {
      _ = try await group.read(inode.fileID, level: 0, indexes: 0..<8, version: 2)
    }
    // Rewriting the sector repairs it.
    try await test.apply(inode.commit(writing: sector(3), at: 7, by: ann), by: ann)
    #expect(try await test.read(inode) == [0: sector(1), 7: sector(3)])
    // A damaged node makes it impossible to check a commit.
    let changed = try await group.read(inode.fileID, level: 1, indexes: 0..<1, version: 3)
    #expect(changed[0].map(Array.init) != node)
    try test.damage(try #require(changed[0].map(Array.init)), in: "nodes")
    let next = try inode.commit(writing: sector(4), at: 8, by: ann)
    await expectRefused(.dataLoss(inode.fileID, place: .block(level: 1, index: 0))) {
      try await test.apply(next, by: ann)
    }
    try await test.makeFile().removed(from: test)
  }

  @Test("A version stays readable while a reader uses it")
  func pins() async throws {
    let test = try await InProcessCluster()
    let ann = test.domain.ann
    let group = try test.group
    var inode = try await test.makeFile(sectors: [0: sector(1)])
    let old = try await group.read(inode.fileID, level: 0, indexes: 0..<1, version: 1)
    let pin = try group.pin(inode.fileID, version: nil)
    #expect(pin.version == 1)
    try await test.apply(inode.commit(writing: sector(2), by: ann), by: ann)
    #expect(try await group.read(inode.fileID, level: 0, indexes: 0..<1, version: 1).bytes == old.bytes)
    pin.release()
    await expectRefused(.versionGone(inode.fileID, version: 1, current: 2)) {
      _ = try await group.read(inode.fileID, level: 0, indexes: 0..<1, version: 1)
    }
    #expect(throws: SectorError.versionGone(inode.fileID, version: 3, current: 2)) {
      try group.pin(inode.fileID, version: 3)
    }
  }
}

extension TestInode {
  /// A copy of the file as another client sees it that has read this record.
  static func continuing(_ inode: TestInode, at record: InodeRecord) throws -> TestInode {
    var copy = inode
    try copy.take(record)
    return copy
  }

  fileprivate func removed(from test: InProcessCluster) async throws {
    var removal = Commit()
    removal.removals = [self.fileID]
    try await test.apply(removal, by: test.domain.node)
  }
}

extension InProcessCluster {
  /// Flips a bit of these bytes in the store's data files.
  func damage(_ bytes: [UInt8], in prefix: String) throws {
    let directory = URL(filePath: self.directory + "/store/data")
    var found = 0
    for name in try FileManager.default.contentsOfDirectory(atPath: directory.path) where name.hasPrefix(prefix) {
      let url = directory.appending(path: name)
      let data = try Data(contentsOf: url)
      guard let range = data.find(Data(bytes)) else { continue }
      let handle = try FileHandle(forUpdating: url)
      try handle.seek(toOffset: UInt64(range.lowerBound + 100))
      try handle.write(contentsOf: [bytes[100] ^ 1])
      try handle.close()
      found += 1
    }
    #expect(found == 1)
  }
}
