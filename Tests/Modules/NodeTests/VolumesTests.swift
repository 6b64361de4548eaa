// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Filesystem
import GRPCCore
import Glibc
import Inodes
import NIOCore
import NIOPosix
import Node
import SectorStore
import Sectors
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@Suite("Volumes of another cluster", .timeLimit(.minutes(15)))
struct VolumesTests {
  // MARK: Reading

  @Test("A volume returns the cluster's records with valid signatures")
  func records() async throws {
    let cluster = try await VolumeCluster()
    let faults = VolumeFaults()
    try await cluster.withVolume(faults: faults) { volume in
      #expect(volume.generation == .root)
      #expect(volume.sectorSize == VolumeCluster.sectorSize)
      var inode = try await cluster.makeFile()
      let record = try #require(try await volume.record(inode.fileID))
      #expect(record.version == 1)
      #expect(record.acceptance != nil)
      try await volume.verify(record)
      // The signer's certificates are requested once.
      let asked = faults.count("ReadCertificates")
      try await volume.verify(record)
      #expect(faults.count("ReadCertificates") == asked)
      // A caller that asks for the newest version gets it at once. Others may get the cached one.
      try await cluster.apply(inode.commit(by: cluster.node))
      let reads = faults.count("ReadRecords")
      #expect(try await volume.possiblyStaleRecord(inode.fileID)?.version == 1)
      #expect(faults.count("ReadRecords") == reads)
      #expect(try await volume.record(inode.fileID)?.version == 2)
      #expect(try await volume.possiblyStaleRecord(inode.fileID)?.version == 2)
      let absent = FileID(generation: .root, inode: 999)
      #expect(try await volume.record(absent) == nil)
      await #expect(throws: SectorError.wrongGeneration(7)) {
        _ = try await volume.record(FileID(generation: 7, inode: 3))
      }
    }
  }

  @Test("Many records take one request, and a refusal leaves out only the refused record")
  func recordBatches() async throws {
    let cluster = try await VolumeCluster()
    let faults = VolumeFaults()
    try await cluster.withVolume(faults: faults) { volume in
      var inodes: [TestInode] = []
      for _ in 0..<16 { inodes.append(try await cluster.makeFile()) }
      let files = inodes.map(\.fileID)
      func read(_ items: [RecordQuery.Item]) async throws -> [InodeRecord?] {
        try await volume.records(
          for: RecordQuery(items, verifies: true, caches: true), workers: CryptoThreadPool(pool: .singleton))
      }
      let absent = FileID(generation: .root, inode: 999)
      let records = try await read((files + [absent]).map { RecordQuery.Item($0) })
      #expect(records.map { $0?.fileID } == files.map(Optional.some) + [nil])
      #expect(faults.count("ReadRecords") == 1 && faults.count("ReadCertificates") == 1)

      try await cluster.apply(inodes[3].commit(by: cluster.node))
      let again = try await read(zip(files, records).map { RecordQuery.Item($0, known: $1) })
      #expect(again.map { $0?.version.rawValue } == files.indices.map { $0 == 3 ? 2 : 1 })
      #expect(faults.count("ReadRecords") == 2)

      // Refuse the requests for the first 16, 8, 4, 2 and 1 files.
      for _ in 0..<5 { faults.inject(.refuse(.dataLoss(files[0], place: .record)), into: "ReadRecords") }
      let rest = try await read(files.map { RecordQuery.Item($0) })
      #expect(rest.map { $0 != nil } == files.indices.map { $0 > 0 })
      #expect(faults.count("ReadRecords") == 2 + 9)
    }
  }

  @Test("A record without a member's acceptance is refused")
  func forgedRecords() async throws {
    let cluster = try await VolumeCluster()
    try await cluster.withVolume { volume in
      let inode = try await cluster.makeFile()
      let record = try #require(try await volume.record(inode.fileID))
      func accepted(by principal: TestPrincipal) throws -> InodeRecord {
        var forged = record
        forged.acceptance = Acceptance(
          signature: try principal.keys.signing.sign(record.acceptanceDigest, purpose: .acceptance, cache: nil),
          signer: principal.credential.chainDigest, accepted: 1)
        return forged
      }
      // The cluster needs the person's certificate chain.
      var commit = Commit()
      commit.chains = [cluster.person.credential.chain]
      var other = try await cluster.makeFile()
      commit.records = [try other.next(by: cluster.node)]
      try await cluster.apply(commit)
      try await volume.verify(accepted(by: cluster.node))
      let forgery: InodeRecord = try accepted(by: cluster.person)
      await #expect(throws: SectorError.dataLoss(inode.fileID, place: .record)) { try await volume.verify(forgery) }
    }
  }

  @Test("Sectors, holes and tree nodes are read and verified against the record")
  func sectors() async throws {
    let cluster = try await VolumeCluster()
    try await cluster.withVolume { volume in
      // More data than one message can hold, with a hole in it.
      var contents: [UInt64: [UInt8]] = [:]
      for index in 0..<UInt64(150) where index != 70 { contents[index] = sector(UInt8(index)) }
      var inode = try await cluster.makeFile(sectors: contents)
      let record = try #require(try await volume.record(inode.fileID))
      try await volume.verify(record)
      var tree = IntegrityTree(record.content.part)
      #expect(tree.levels > 1)
      while case let missing = tree.missing(for: 0..<150), !missing.isEmpty {
        for key in missing {
          let range = try await volume.read(
            inode.fileID, level: key.level, indexes: key.index..<key.index + 1, version: record.version)
          try tree.insert(Array(#require(range[key.index])), at: key)
        }
      }
      let range = try await volume.read(inode.fileID, level: 0, indexes: 0..<150, version: record.version)
      #expect(range.indexes == 0..<150)
      for index in UInt64(0)..<150 {
        let leaf = try tree.leaf(at: index)
        guard let sealed = range[index] else {
          #expect(index == 70)
          #expect(leaf.isHole)
          continue
        }
        var plain: [UInt8] = []
        try inode.cipher.open(
          Array(sealed), leaf: leaf, at: index, range: 0..<VolumeCluster.sectorSize, into: &plain)
        #expect(plain == contents[index])
      }
      // An overwritten version that no reader has pinned is gone.
      try inode.write([3: sector(1)])
      try await cluster.apply(inode.commit(by: cluster.node))
      let gone = SectorError.versionGone(inode.fileID, version: 1, current: 2)
      await #expect(throws: gone) {
        _ = try await volume.read(inode.fileID, level: 0, indexes: 3..<4, version: 1)
      }
      let tooMany = UInt64(4 << 20) / UInt64(VolumeCluster.sectorSize) + 1
      await #expect(throws: SectorError.self) {
        _ = try await volume.read(inode.fileID, level: 0, indexes: 0..<tooMany, version: 2)
      }
    }
  }

  // MARK: Commits

  @Test("Commits are applied, and conflicts name the current version")
  func commits() async throws {
    let cluster = try await VolumeCluster()
    let caller = cluster.caller.credential
    try await cluster.withVolume { volume in
      var inode = TestInode(file(try await volume.allocateInodes(1)))
      try inode.write([0: sector(1), 9: sector(2)])
      guard case .applied(let receipt) = try await volume.perform(inode.commit(by: cluster.caller), by: caller) else {
        throw VolumeTestFailure()
      }
      #expect(receipt.confirmingMembers == [cluster.node.path])
      let record = try #require(receipt.records.first)
      try await volume.verify(record)
      #expect(try await cluster.group.record(inode.fileID) == record)
      // A change based on an outdated version.
      var late = inode
      try await cluster.apply(inode.commit(by: cluster.node))
      await #expect(throws: SectorError.conflict(inode.fileID, current: 2)) {
        _ = try await volume.perform(late.commit(by: cluster.caller), by: caller)
      }
      var commit = Commit()
      commit.conditions = [.init(inode.fileID, 2)]
      commit.removals = [inode.fileID]
      _ = try await volume.perform(commit, by: caller)
      #expect(try await volume.possiblyStaleRecord(inode.fileID) == nil)
      #expect(try await cluster.group.record(inode.fileID) == nil)
    }
  }

  @Test("A commit is applied once, even if its answer is lost repeatedly")
  func lostAnswers() async throws {
    let cluster = try await VolumeCluster()
    let caller = cluster.caller.credential
    let faults = VolumeFaults()
    try await cluster.withVolume(faults: faults) { volume in
      var inode = TestInode(file(try await volume.allocateInodes(1)))
      faults.inject(.loseAnswer {}, .loseAnswer {}, into: "Commit")
      guard case .applied(let receipt) = try await volume.perform(inode.commit(by: cluster.caller), by: caller) else {
        throw VolumeTestFailure()
      }
      #expect(faults.count("Commit") == 3)
      let record = try #require(receipt.records.first)
      try await volume.verify(record)
      #expect(try await cluster.group.record(inode.fileID) == record)
      // Another commit builds on this one before it is repeated, which proves that it was applied.
      let second = try inode.commit(by: cluster.caller)
      let third = Mutex(try inode.commit(by: cluster.node))
      faults.inject(.loseAnswer { try await cluster.apply(third.withLock { $0 }) }, into: "Commit")
      guard case .applied(let receipt) = try await volume.perform(second, by: caller) else { throw VolumeTestFailure() }
      #expect(receipt.records.map(\.version) == [2])
      #expect(try await volume.record(inode.fileID)?.version == 3)
    }
  }

  @Test("A repeated commit with operations returns the original results")
  func operations() async throws {
    let cluster = try await VolumeCluster()
    let caller = cluster.caller.credential
    let person = cluster.person.path
    let faults = VolumeFaults()
    try await cluster.withVolume(faults: faults) { volume in
      let session = [UInt8](repeating: 7, count: 16)
      try await volume.register(session: session, owner: person)
      let operation = OperationID(session: session, sequence: 1)
      #expect(try await volume.result(of: operation, by: person) == nil)
      var inode = TestInode(file(try await volume.allocateInodes(1)))
      var commit = try inode.commit(by: cluster.caller)
      commit.operations = [.init(id: operation, result: [1, 2, 3])]
      faults.inject(.loseAnswer {}, into: "Commit")
      guard case .repeated = try await volume.perform(commit, by: caller) else { throw VolumeTestFailure() }
      #expect(try await volume.result(of: operation, by: person) == [1, 2, 3])
      #expect(try await volume.record(inode.fileID)?.version == 1)
    }
  }

  @Test("Sessions of other clusters can be adopted, but not those of other principals")
  func sessions() async throws {
    let cluster = try await VolumeCluster()
    let person = cluster.person.path
    try await cluster.withVolume { volume in
      let session = [UInt8](repeating: 7, count: 16)
      await #expect(throws: SectorError.sessionUnknown) {
        _ = try await volume.result(of: OperationID(session: session, sequence: 1), by: person)
      }
      try await volume.register(session: session, owner: person)
      try await volume.register(session: session, owner: person)
      #expect(try await volume.result(of: OperationID(session: session, sequence: 1), by: person) == nil)
      await #expect(throws: SectorError.sessionUnknown) {
        try await volume.register(session: session, owner: cluster.node.path)
      }
    }
  }

  @Test("A new session is opened if the cluster has forgotten the old one")
  func forgottenSession() async throws {
    let cluster = try await VolumeCluster()
    let caller = cluster.caller.credential
    let faults = VolumeFaults()
    try await cluster.withVolume(faults: faults) { volume in
      var inode = TestInode(file(try await volume.allocateInodes(1)))
      faults.inject(.refuse(.sessionUnknown), into: "Commit")
      _ = try await volume.perform(inode.commit(by: cluster.caller), by: caller)
      #expect(faults.count("OpenSession") == 2)
      #expect(try await volume.record(inode.fileID)?.version == 1)
    }
  }

  @Test("A frozen cluster is asked only once, because the path may lead to another one afterwards")
  func frozen() async throws {
    let cluster = try await VolumeCluster()
    let faults = VolumeFaults()
    try await cluster.withVolume(faults: faults) { volume in
      var inode = TestInode(file(try await volume.allocateInodes(1)))
      let commit = try inode.commit(by: cluster.caller)
      faults.set(.refuse(.frozen(.root)), for: "Commit")
      await #expect(throws: SectorError.frozen(.root)) {
        _ = try await volume.perform(commit, by: cluster.caller.credential)
      }
      #expect(faults.count("Commit") == 1)
    }
  }

  @Test("Inode numbers are allocated once, even if the answer is lost")
  func allocation() async throws {
    let cluster = try await VolumeCluster()
    let faults = VolumeFaults()
    try await cluster.withVolume(faults: faults) { volume in
      let first = try await volume.allocateInodes(10)
      faults.inject(.loseAnswer {}, into: "AllocateInodes")
      let second = try await volume.allocateInodes(10)
      #expect(second >= first + 10)
      #expect(try await cluster.group.allocateInodes(1) >= second + 10)
      await #expect(throws: SectorError.invalid(field: "count")) { _ = try await volume.allocateInodes(0) }
    }
  }

  @Test("A volume can be used concurrently")
  func concurrency() async throws {
    let cluster = try await VolumeCluster()
    let caller = cluster.caller.credential
    try await cluster.withVolume { volume in
      let count = 64
      let first = try await volume.allocateInodes(UInt32(count))
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        for number in 0..<count {
          tasks.addTask {
            var inode = TestInode(file(first + UInt64(number)))
            for version in 1...3 {
              try inode.write([0: sector(UInt8(number))])
              _ = try await volume.perform(inode.commit(by: cluster.caller), by: caller)
              let record = try #require(try await volume.record(inode.fileID))
              #expect(record.version == Version(UInt64(version)))
              try await volume.verify(record)
              let range = try await volume.read(inode.fileID, level: 0, indexes: 0..<1, version: record.version)
              let leaf = try #require(record.content.part.recordLeaves.first)
              var plain: [UInt8] = []
              try inode.cipher.open(
                Array(#require(range[0])), leaf: leaf, at: 0, range: 0..<VolumeCluster.sectorSize, into: &plain)
              #expect(plain == sector(UInt8(number)))
            }
          }
        }
        try await tasks.waitForAll()
      }
    }
  }

  // MARK: Choosing a process

  @Test("Reads go to any process that answers, commits to the leader")
  func leader() async throws {
    let cluster = try await VolumeCluster()
    let follower = VolumeFaults()
    try await cluster.serve { leader in
      for method in ["Commit", "AllocateInodes", "OpenSession"] {
        follower.set(.refuse(.notLeader(leader)), for: method)
      }
      try await cluster.serve(as: cluster.other, faults: follower) { other in
        // Only the follower is known at first.
        try await cluster.withVolumes { _ in
          [other]
        } _: { volumes, pool in
          // Connect in advance, because that can take long on a busy machine.
          for process in [leader, other] {
            _ = try await pool.connection(to: #require(process.addresses.first), expecting: process.path)
          }
          let volume = try await volumes.volume(.root, serving: .root, .rootDirectory)
          #expect(try await volume.record(.rootDirectory) != nil)
          #expect(follower.count("ReadRecords") == 1)
          var inode = TestInode(file(try await volume.allocateInodes(1)))
          _ = try await volume.perform(inode.commit(by: cluster.caller), by: cluster.caller.credential)
          #expect(follower.count("Commit") == 0)
          #expect(try await volume.record(inode.fileID)?.version == 1)
        }
      }
    }
  }

  @Test("A process that serves another generation, or no longer answers, is skipped")
  func otherProcesses() async throws {
    let cluster = try await VolumeCluster()
    let faults = VolumeFaults()
    var timing = RemoteVolumes.Timing.patient
    (timing.watchInterval, timing.probeTimeout) = (.milliseconds(20), .seconds(3))
    faults.set(.refuse(.wrongGeneration(4)), for: "Status")
    try await cluster.serve { [timing] good in
      try await cluster.serve(as: cluster.other, faults: faults) { bad in
        /// Connects in advance. Otherwise a process that needs a second to connect, as on a busy machine, would be
        /// skipped.
        @Sendable func connect(_ pool: ConnectionPool) async throws {
          for process in [bad, good] {
            _ = try await pool.connection(to: #require(process.addresses.first), expecting: process.path)
          }
        }
        try await cluster.withVolumes { _ in
          [bad, good]
        } _: { volumes, pool in
          try await connect(pool)
          let volume = try await volumes.volume(.root, serving: .root, .rootDirectory)
          #expect(faults.count("Status") == 1)
          #expect(volume.sectorSize == VolumeCluster.sectorSize)
        }
        // On a busy machine, the probe of a working process can time out, too. That changes the counts.
        try await eventually("the process that hangs is asked once") {
          for method in ["Status", "ReadRecords", "Check"] { faults.set(nil, for: method) }
          let (statusCount, readCount) = (faults.count("Status"), faults.count("ReadRecords"))
          return try await cluster.withVolumes(timing: timing) { _ in
            [bad, good]
          } _: { volumes, pool in
            try await connect(pool)
            let volume = try await volumes.volume(.root, serving: .root, .rootDirectory)
            for method in ["ReadRecords", "Check"] { faults.set(.hang, for: method) }
            let record = try await volume.record(.rootDirectory)
            #expect(record != nil)
            return faults.count("Status") == statusCount + 1 && faults.count("ReadRecords") == readCount + 1
          }
        }
      }
    }
  }

  @Test("A node that is too busy to read the answer to a health check keeps its connection")
  func busyCaller() async throws {
    let cluster = try await VolumeCluster()
    let (faults, loops) = (VolumeFaults(), MultiThreadedEventLoopGroup(numberOfThreads: 1))
    defer { loops.shutdownGracefully { _ in } }
    var timing = RemoteVolumes.Timing.patient
    (timing.watchInterval, timing.probeTimeout) = (.milliseconds(20), .seconds(3))
    try await cluster.serve(faults: faults) { [timing] process in
      try await cluster.withVolumes(timing: timing, eventLoops: loops) { _ in
        [process]
      } _: { volumes, pool in
        let connection = try await pool.connection(to: #require(process.addresses.first), expecting: process.path)
        let volume = try await volumes.volume(.root, serving: .root, .rootDirectory)
        let blockCaller: VolumeFaults.Fault = .loseAnswer {
          await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
            loops.next().execute {
              continuation.resume()
              sleep(4)
            }
          }
        }
        faults.inject(blockCaller, into: "Check")
        faults.set(.hang, for: "ReadRecords")
        let checkCount = faults.count("Check")
        let waiting = Task { _ = try? await volume.record(.rootDirectory) }
        // The second probe begins only when the first one has ended.
        try await eventually { faults.count("Check") >= checkCount + 2 || !connection.isUsable }
        #expect(connection.isUsable)
        waiting.cancel()
        await waiting.value
      }
    }
  }

  @Test("A process that no longer answers is skipped, even if all callers give up early")
  func impatientCallers() async throws {
    let cluster = try await VolumeCluster()
    let faults = VolumeFaults()
    var timing = RemoteVolumes.Timing.patient
    (timing.watchInterval, timing.probeTimeout) = (.milliseconds(200), .seconds(1))
    try await cluster.serve { [timing] good in
      try await cluster.serve(as: cluster.other, faults: faults) { bad in
        // On a busy machine, a probe can time out before the process hangs. The process then gets no read.
        try await eventually("the process that hangs is asked") {
          faults.set(nil, for: "Check")
          try await cluster.withVolumes(timing: timing) { _ in
            [bad, good]
          } _: { volumes, pool in
            for process in [bad, good] {
              _ = try await pool.connection(to: #require(process.addresses.first), expecting: process.path)
            }
            let volume = try await volumes.volume(.root, serving: .root, .rootDirectory)
            for method in ["ReadRecords", "Check"] { faults.set(.hang, for: method) }
            try await eventually {
              await withTaskGroup(of: Bool.self) { tasks in
                tasks.addTask { (try? await volume.record(.rootDirectory)) != nil }
                tasks.addTask {
                  try? await Task.sleep(for: .milliseconds(50))
                  return false
                }
                defer { tasks.cancelAll() }
                return await tasks.next() ?? false
              }
            }
          }
          return faults.count("ReadRecords") > 0
        }
      }
    }
  }

  @Test("A cluster without known or answering processes is unreachable, and is found again at another address")
  func unreachable() async throws {
    let cluster = try await VolumeCluster()
    let places = Notes<[KnownProcess]>([])
    // This server starts first. Otherwise it could get the other one's port, which the pool avoids after failed dials.
    try await cluster.serve { moved in
      try await cluster.withVolumes { _ in
        places.value
      } _: { volumes, pool in
        let unreachable = SectorError.unreachable(.root)
        await #expect(throws: unreachable) { _ = try await volumes.volume(.root, serving: .root, .rootDirectory) }
        let volume = try await cluster.serve { process in
          places.change { $0 = [process] }
          _ = try await pool.connection(to: #require(process.addresses.first), expecting: process.path)
          return try await volumes.volume(.root, serving: .root, .rootDirectory)
        }
        // No known process answers any more.
        await #expect(throws: unreachable) { _ = try await volume.record(.rootDirectory) }
        var inode = TestInode(file(90))
        let commit = try inode.commit(by: cluster.caller)
        await #expect(throws: unreachable) { _ = try await volume.perform(commit, by: cluster.caller.credential) }
        places.change { $0 = [moved] }
        _ = try await pool.connection(to: #require(moved.addresses.first), expecting: moved.path)
        // If the failed calls were slow, as on a busy machine, the volume makes no calls for a few seconds.
        try await eventually("the cluster is found again") { (try? await volume.record(.rootDirectory)) != nil }
        let again = try await volumes.volume(.root, serving: .root, .rootDirectory)
        #expect(again as AnyObject === volume as AnyObject)
      }
    }
  }

  @Test("A commit that was sent but never answered has an unknown outcome")
  func unknownOutcome() async throws {
    let cluster = try await VolumeCluster()
    let caller = cluster.caller.credential
    let faults = VolumeFaults()
    var timing = RemoteVolumes.Timing.patient
    timing.changeTimeout = .seconds(5)
    try await cluster.withVolume(faults: faults, timing: timing) { volume in
      var inode = TestInode(file(try await cluster.group.allocateInodes(1)))
      let commit = try inode.commit(by: cluster.caller)
      faults.set(.loseAnswer {}, for: "Commit")
      await #expect(throws: SectorError.notServing) { _ = try await volume.perform(commit, by: caller) }
      try await eventually("the commit is applied") { try await cluster.group.record(inode.fileID)?.version == 1 }
      // This commit was certainly not applied.
      faults.set(.refuse(.notLeader(nil)), for: "Commit")
      let refused = await #expect(throws: SectorError.self) {
        _ = try await volume.perform(inode.commit(by: cluster.caller), by: caller)
      }
      // On a busy machine the time may end during an attempt, whose outcome is then unknown.
      #expect(refused == .unreachable(.root) || refused == .notServing)
      #expect(try await cluster.group.record(inode.fileID)?.version == 1)
    }
  }

  @Test("A read that was sent but never answered reports an unreachable cluster")
  func unansweredRead() async throws {
    let (cluster, faults) = (try await VolumeCluster(), VolumeFaults())
    var timing = RemoteVolumes.Timing.patient
    timing.readTimeout = .seconds(2)
    faults.set(.hang, for: "ReadRecords")
    try await cluster.serve(faults: faults) { [timing] process in
      try await cluster.withVolumes(timing: timing) { _ in
        [process]
      } _: { volumes, _ in
        try await eventually("a read reaches the process") {
          // Opening a volume has the same timeout, which may be too short on a busy machine.
          guard let volume = try? await volumes.volume(.root, serving: .root, .rootDirectory) else { return false }
          await #expect(throws: SectorError.unreachable(.root)) { _ = try await volume.record(.rootDirectory) }
          return faults.count("ReadRecords") > 0
        }
      }
    }
  }

  @Test("Tasks are stored, and a leader of a release without tasks is reported")
  func tasks() async throws {
    let (cluster, faults) = (try await VolumeCluster(), VolumeFaults())
    try await cluster.withVolume(faults: faults) { volume in
      faults.inject(.loseAnswer {}, into: "SetTask")
      try await volume.setTask("one", [1, 2])
      #expect(try cluster.group.tasks.all() == ["one": [1, 2]])
      try await volume.setTask("one", [])
      #expect(try cluster.group.tasks.all().isEmpty)
      for (id, byteCount) in [("", 1), (String(repeating: "x", count: 65), 1), ("large", 16_385)] {
        await #expect(throws: SectorError.self) {
          try await volume.setTask(id, [UInt8](repeating: 1, count: byteCount))
        }
      }
      #expect(try cluster.group.tasks.all().isEmpty)
    }
  }

  // MARK: Errors

  @Test(
    "Errors of the sector service are returned unchanged",
    arguments: [
      SectorError.conflict(FileID(generation: 3, inode: 4), current: 5), .permissionDenied,
      .notFound(FileID(generation: 3, inode: 4)), .badSignature(FileID(generation: 3, inode: 4)),
      .invalid(field: "records"), .tooLarge("blocks", limit: 3, found: 4), .wrongGeneration(4),
      .versionGone(FileID(generation: 3, inode: 4), version: 5, current: 6),
      .dataLoss(FileID(generation: 3, inode: 4), place: .record),
      .dataLoss(FileID(generation: 3, inode: 4), place: .block(level: 0, index: 9)),
      .dataLoss(nil, place: .store("log")), .noSpace, .busy, .operationTooOld, .sessionUnknown, .fenced(current: 8),
      .fenced(current: 8, file: .rootDirectory),
      .operationReused,
      .lastProcess, .onlyRelay(.root), .generationUnknown(9), .limitReached("links", limit: 1_000),
      .inUse([FileID(generation: 3, inode: 4), FileID(generation: 3, inode: 5)]),
    ])
  func errors(_ error: SectorError) throws {
    let received = try BlocktreeError(thrown: RPCError(error))
    #expect(SectorError(remote: received) == error)
  }

  @Test("Damage at a level that no tree has is damage of the record", arguments: [-1, 99, Int.max])
  func impossibleLevel(_ level: Int) {
    let error = BlocktreeError(
      code: .dataLoss, reason: .dataLoss, message: "",
      metadata: ["file": "3:4", "part": "tree node", "level": "\(level)", "index": "0"])
    #expect(SectorError(remote: error) == .dataLoss(FileID(generation: 3, inode: 4), place: .record))
  }

  @Test("A malformed error counts as an internal error")
  func senselessErrors() {
    for (reason, metadata) in [
      ("CONFLICT", ["file": "1", "current": "2"]), ("CONFLICT", ["file": "0:1", "current": "2"]), ("CONFLICT", [:]),
      ("VERSION_GONE", ["file": "1:2"]), ("NOT_FOUND", ["file": "x:y"]), ("SOMETHING", [:]),
    ] {
      let error = BlocktreeError(
        code: .aborted, reason: BlocktreeError.Reason(rawValue: reason), message: "", metadata: metadata)
      guard case .internalFault = SectorError(remote: error) else {
        Issue.record("\(reason) \(metadata)")
        continue
      }
    }
  }
}
