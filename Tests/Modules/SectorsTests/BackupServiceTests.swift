// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import Inodes
import Raft
import Replication
import SectorStore
import Sectors
import SwiftProtobuf
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@Suite("The backup service", .timeLimit(.minutes(15)))
struct BackupServiceTests {
  @Test("Only the root directory's owner and the cluster's processes may take backups")
  func permission() async throws {
    try await withService { service in
      let domain = service.test.domain
      let stranger = try domain.principal(.user, "/stranger")
      let impostor = try domain.principal(.process, "/node1", services: [.sector, .filesystem])
      for principal in [nil, stranger, domain.bob, impostor] {
        let status = await failure { _ = try await service.backup(as: principal) }
        #expect(status.code == .permissionDenied && status.reason == "PERMISSION_DENIED")
      }
      for principal in [domain.ann, domain.node] {
        #expect(try await service.backup(as: principal).last?.hasTrailer == true)
      }
    }
  }

  @Test("A backup has all earlier commits, also during writes, and a store can be restored from it")
  func restored() async throws {
    try await withService { service in
      let test = service.test
      // More than fits into one message, piece or item.
      var files: [TestInode] = []
      for number in 0..<3 {
        files.append(
          try await test.makeFile(
            sectors: Dictionary(uniqueKeysWithValues: (0..<200).map { ($0, sector(UInt8(number * 3) &+ UInt8($0))) })))
      }
      let contents = try await test.read(files[2])
      let before = try test.group.store.appliedIndex.rawValue
      let late = Mutex<TestInode?>(nil)
      let first = files[0]
      let responses = try await service.backup(as: test.domain.ann) {
        // The backup has begun.
        let new = try await test.makeFile(sectors: [0: sector(9)])
        late.withLock { $0 = new }
        var changed = first
        try changed.write([0: sector(250)])
        try await test.apply(changed.commit(by: test.domain.node), by: test.domain.node)
      }

      let header = try #require(responses.first?.header)
      #expect(header.generation == 1 && header.sectorSize == 4_096 && header.process == "/node1")
      #expect(header.index == before && header.term > 0)
      #expect(Array(header.domain) == test.domain.root.domain.digest.bytes)
      #expect(abs(header.timeNs - presentTime()) < 60_000_000_000)
      #expect(responses.dropFirst().allSatisfy { !$0.hasHeader } && responses.dropLast().allSatisfy { !$0.hasTrailer })
      #expect(responses.allSatisfy { $0.items.count <= 128 << 10 && $0.itemByteCounts.count <= 4_096 })
      let trailer = try #require(responses.last?.trailer)
      let items = try self.items(responses)
      #expect(trailer.itemCount == UInt64(items.count))
      #expect(trailer.itemByteCount == UInt64(items.reduce(0) { $0 + $1.count }))
      #expect(Array(trailer.sha256) == Digest32(sha256: items.flatMap { $0 }).bytes)
      // The records that every domain has, and the files.
      #expect(trailer.recordCount == 10 && trailer.certificateCount > 0 && trailer.factCount > 0)

      let restored = try await self.restore(items, header, to: test.directory + "/restored", test)
      defer { restored.store.stopWithoutCheckpoint() }
      let copy = try await restored.record(files[0].fileID)
      #expect(copy?.version == files[0].version)
      #expect(try await restored.record(#require(late.withLock { $0 }).fileID) == nil)
      for file in files {
        let record = try #require(try await restored.record(file.fileID))
        try await restored.verify(record)
      }
      let stored = try await restored.read(files[2].fileID, level: 0, indexes: 0..<200, version: files[2].version)
      let original = try await test.group.read(files[2].fileID, level: 0, indexes: 0..<200, version: files[2].version)
      #expect(contents?.count == 200)
      for index in UInt64(0)..<200 { #expect(stored[index].map { Array($0) } == original[index].map { Array($0) }) }
      // The restored member leads its own group under a new id.
      #expect(restored.replica.member != (try test.group.replica.member))
      #expect(restored.replica.status.membership.members == [restored.replica.member])
      #expect(restored.members.path(of: restored.replica.member) == test.domain.node.path)
      #expect(try await restored.allocateInodes(1) > 0)
    }
  }

  @Test("A backup that is requested right after a restart of all members has every acknowledged commit")
  func afterRestart() async throws {
    try await withService { service in
      let test = service.test
      var file = try await test.makeFile(sectors: [0: sector(1)])
      let directories = try await self.copyToPair(service)
      try file.write([0: sector(2)])
      let commit = try file.commit(by: test.domain.node)
      let (id, version) = (file.fileID, file.version)
      let acknowledged = try await MemberPair.with(directories, in: test.domain) { pair in
        pair.connect()
        try await eventually {
          // Only the leader accepts the commit.
          for member in pair.members { _ = try? await member.perform(commit, by: test.domain.node.credential) }
          return (try? await pair.members[0].record(id))?.version == version
        }
        return pair.members[0].store.appliedIndex.rawValue
      }
      let isStale = Mutex(false)
      let report: @Sendable () -> Void = { isStale.withLock { $0 = true } }
      // A member waits only five seconds for a leader. Restart again if the election takes longer on a busy machine.
      try await eventually("the member catches up in time") {
        isStale.withLock { $0 = false }
        try await MemberPair.with(directories, in: test.domain) { pair in
          let member = pair.members[0]
          try #require(member.store.appliedIndex.rawValue < acknowledged)
          try await TestServer.with(member, as: test.domain.node, in: test.domain, onStaleBackup: report) { server in
            async let backup = TestService(test: test, server: server).backup(as: test.domain.ann)
            // Let the request arrive before the members can elect a leader.
            try await Task.sleep(for: .milliseconds(500))
            pair.connect()
            let responses = try await backup
            if isStale.withLock({ $0 }) { return }
            let header = try #require(responses.first?.header)
            #expect(header.index >= acknowledged)
            let restored = try await self.restore(self.items(responses), header, to: test.directory + "/restored", test)
            defer { restored.store.stopWithoutCheckpoint() }
            #expect(try await restored.record(id)?.version == version)
          }
        }
        return !isStale.withLock { $0 }
      }
    }
  }

  @Test("A member without a majority sends a backup, and reports that it may lack recent changes")
  func withoutMajority() async throws {
    try await withService { service in
      let test = service.test
      let reportCount = Mutex(0)
      let report: @Sendable () -> Void = { reportCount.withLock { $0 += 1 } }
      try await MemberPair.with(self.copyToPair(service), in: test.domain) { pair in
        try await TestServer.with(pair.members[0], as: test.domain.node, in: test.domain, onStaleBackup: report) {
          let isolated = TestService(test: test, server: $0)
          let stale = try await isolated.backup(as: test.domain.ann)
          #expect(stale.first?.header.mayBeStale == true && stale.last?.hasTrailer == true)
          #expect(reportCount.withLock { $0 } == 1)
          pair.connect()
          // On a busy machine, an election can take longer than the member waits for it.
          try await eventually("a backup is not reported as stale") {
            let former = reportCount.withLock { $0 }
            let responses = try await isolated.backup(as: test.domain.ann)
            #expect(responses.last?.hasTrailer == true)
            let isCurrent = reportCount.withLock { $0 } == former
            #expect(responses.first?.header.mayBeStale == !isCurrent)
            return isCurrent
          }
        }
      }
    }
  }

  @Test("One backup runs at a time, and the next one can start however the first one ended")
  func oneAtATime() async throws {
    try await withService { service in
      let ann = service.test.domain.ann
      // More than fits into the buffers to a client that does not read.
      for number in 0..<30 {
        _ = try await service.test.makeFile(
          sectors: Dictionary(uniqueKeysWithValues: (0..<200).map { ($0, sector(UInt8(number))) }))
      }
      // Buffers may hold all of it nevertheless; in that case, try again.
      let isRefused = Mutex(false)
      for _ in 0..<10 where !isRefused.withLock({ $0 }) {
        _ = try await service.backup(as: ann) {
          do { _ = try await service.backup(as: service.test.domain.node) } catch let error as RPCError {
            let status = StatusDetails(error)
            isRefused.withLock { $0 = status.code == .resourceExhausted && status.reason == "BUSY" }
          }
        }
      }
      #expect(isRefused.withLock { $0 })
      // A client that disconnects in the middle.
      _ = try? await service.backup(as: ann) { throw TestFailure() }
      try await eventually { (try? await service.backup(as: ann))?.last?.hasTrailer == true }
      // The store keeps nothing for the old backup.
      #expect(try await service.backup(as: ann).last?.hasTrailer == true)
    }
  }

  @Test("A backup lacks only the data that is lost, names its files, and can be restored")
  func damage() async throws {
    try await withService { service in
      let test = service.test
      let files = [
        try await test.makeFile(sectors: [0: sector(1), 1: sector(2), 2: sector(3)]),
        try await test.makeFile(sectors: [0: sector(4)]),
      ]
      let file = files[0]
      func sealed(_ group: SectorCluster, _ index: UInt64) async throws -> [UInt8]? {
        try await group.read(file.fileID, level: 0, indexes: index..<index + 1, version: file.version)[index]
          .map(Array.init)
      }
      let before = try await (sealed(test.group, 0), sealed(test.group, 2))
      let lost = try #require(try await sealed(test.group, 1))
      try await test.group.store.checkpoint()
      try test.damage(lost, in: "sectors")

      let responses = try await service.backup(as: test.domain.ann)
      let trailer = try #require(responses.last?.trailer)
      #expect(trailer.damagedFiles == ["\(file.fileID)"] && trailer.omittedDamagedFiles == 0)
      let header = try #require(responses.first?.header)
      let restored = try await self.restore(self.items(responses), header, to: test.directory + "/restored", test)
      defer { restored.store.stopWithoutCheckpoint() }
      #expect(try await sealed(restored, 0) == before.0)
      #expect(try await sealed(restored, 2) == before.1)
      await expectRefused(.dataLoss(file.fileID, place: .block(level: 0, index: 1))) {
        _ = try await sealed(restored, 1)
      }
      let pieces = try await service.pieces(as: test.domain.ann, known: [:])
      #expect(pieces.trailer.damagedFiles == trailer.damagedFiles)
      let ranges = try await service.pieces(as: test.domain.ann, known: [:], knownRanges: [])
      #expect(ranges.trailer.damagedFiles == trailer.damagedFiles && ranges.lackingPieceCount == 1)
    }
  }

  @Test("Damage of a block map is reported, whatever its row contains")
  func damagedBlockMap() {
    let error = StoreError.damaged(.blockMap(inode: 2, level: 0, group: .max))
    let place = SectorError.DataLossPlace.block(level: 0, index: .max - 63)
    #expect(SectorError(error, generation: .root) == .dataLoss(FileID(generation: .root, inode: 2), place: place))
  }

  @Test("A backup in pieces sends only the pieces that the caller lacks")
  func pieces() async throws {
    try await withService { service in
      let test = service.test
      // More than one offer can list.
      var files: [TestInode] = []
      for number in 0..<8 {
        files.append(
          try await test.makeFile(
            sectors: Dictionary(uniqueKeysWithValues: (0..<200).map { ($0, sector(UInt8(number * 3) &+ UInt8($0))) })))
      }
      let first = try await service.pieces(as: test.domain.ann, known: [:])
      let whole = try await service.backup(as: test.domain.ann)
      // Sessions store the time of their last use, so their piece differs.
      #expect(first.offered.count > 5 && first.trailer.recordCount == whole.last?.trailer.recordCount)
      let items = try first.offered.flatMap { try #require(first.pieces[$0].flatMap(BackupPiece.items)) }
      #expect(first.trailer.itemCount == UInt64(items.count))
      #expect(Array(first.trailer.sha256) == Digest32(sha256: items.flatMap { $0 }).bytes)

      try files[4].write([7: sector(99)])
      try await test.apply(files[4].commit(by: test.domain.node), by: test.domain.node)
      let second = try await service.pieces(as: test.domain.node, known: first.pieces)
      let new = second.offered.filter { first.pieces[$0] == nil }
      #expect(!new.isEmpty && new.count < second.offered.count / 2)
      #expect(second.sentByteCount == new.reduce(0) { $0 + (second.pieces[$1]?.count ?? 0) })
      let all = try second.offered.flatMap { try #require(second.pieces[$0].flatMap(BackupPiece.items)) }
      #expect(Array(second.trailer.sha256) == Digest32(sha256: all.flatMap { $0 }).bytes)
    }
  }

  @Test("A node omits the digest of all data only on request")
  func omittedDigest() async throws {
    try await withService { service in
      func omits(isAsked: Bool) async throws -> Bool {
        try await service.pieces(as: service.test.domain.ann, known: [:], knownRanges: [], acceptsOutline: isAsked)
          .trailer.sha256.isEmpty
      }
      let omitted = try await [omits(isAsked: false), omits(isAsked: true)]
      #expect(omitted == [false, true])
    }
  }

  @Test("A backup by ranges has the pieces of a full one, and reads only the wanted ranges")
  func ranges() async throws {
    try await withService { service in
      let (test, ann) = (service.test, service.test.domain.ann)
      let sectors = Dictionary(uniqueKeysWithValues: (UInt64(0)..<200).map { ($0, sector(UInt8($0))) })
      var file = try await test.makeFile(sectors: sectors)
      for _ in 0..<3 { _ = try await test.makeFile(sectors: sectors) }
      let first = try await service.pieces(as: ann, known: [:], knownRanges: [])
      let full = try await service.pieces(as: ann, known: first.pieces)
      #expect(first.offered == full.offered && first.trailer.sha256 == full.trailer.sha256)

      let same = try await service.pieces(as: ann, known: [:], knownRanges: first.ranges)
      let items = try full.offered.flatMap { try #require(full.pieces[$0].flatMap(BackupPiece.items)) }
      #expect(same.offered.isEmpty && same.trailer.readByteCount == 0 && same.trailer.sha256.isEmpty)
      #expect(same.trailer.itemByteCount == full.trailer.itemByteCount)
      #expect(Array(same.trailer.outlineSha256) == Digest32(sha256: items.flatMap(BackupPiece.outline)).bytes)

      try file.write([7: sector(99)])
      try await test.apply(file.commit(by: test.domain.node), by: test.domain.node)
      let changed = try await service.pieces(as: ann, known: [:], knownRanges: first.ranges)
      let all = try await service.pieces(as: ann, known: first.pieces).offered
      #expect(changed.offered == all.filter { first.pieces[$0] == nil })
      #expect(changed.trailer.readByteCount < first.trailer.readByteCount)
    }
  }

  @Test("With early offers, only the first offer costs a round trip")
  func earlyOffers() async throws {
    try await withService { service in
      let sectors = Dictionary(uniqueKeysWithValues: (UInt64(0)..<200).map { ($0, sector(UInt8($0))) })
      for _ in 0...(9 << 20) / (200 * sector(0).count) { _ = try await service.test.makeFile(sectors: sectors) }
      let plain = try await service.pieces(as: service.test.domain.ann, known: [:], knownRanges: [])
      let early = try await service.pieces(as: service.test.domain.ann, known: [:], knownRanges: [], early: true)
      #expect(plain.awaitedOfferCount > 1 && early.awaitedOfferCount == 1)
      #expect(early.offered == plain.offered && early.sentByteCount == plain.sentByteCount)
    }
  }

  @Test("The service refuses answers that do not match its offer, and ends when nothing more is requested")
  func wrongAnswers() async throws {
    try await withService { service in
      let ann = service.test.domain.ann
      for answers in [[[true]], [[], [Bool](repeating: true, count: 300)]] {
        let status = await failure {
          _ = try await service.exchange(as: ann) { requests in
            for wanted in answers { try await requests.write(.with { $0.wanted = wanted }) }
          }
        }
        #expect(status.code == .invalidArgument, "\(status)")
      }
      let responses = try await service.exchange(as: ann) { try await $0.write(.init()) }
      #expect(responses.count == 2 && responses[0].hasHeader && !responses[1].offer.isEmpty)
      let status = await failure { _ = try await service.exchange(as: nil) { try await $0.write(.init()) } }
      #expect(status.code == .permissionDenied)
    }
  }

  private func items(_ responses: [Blocktree_V1_BackupResponse]) throws -> [[UInt8]] {
    var assembly = SnapshotItemAssembler()
    var items: [[UInt8]] = []
    for response in responses {
      items += try assembly.receive(
        .with {
          $0.itemByteCounts = response.itemByteCounts
          $0.items = response.items
        })
    }
    #expect(assembly.isAtItemBoundary)
    return items
  }

  /// Copies the service's data to the stores of a ``MemberPair``, and returns their directories.
  private func copyToPair(_ service: TestService) async throws -> [String] {
    let responses = try await service.backup(as: service.test.domain.ann)
    let header = try #require(responses.first?.header)
    let directories = ["/first", "/second"].map { service.test.directory + $0 }
    for directory in directories { try self.makeStore(self.items(responses), header, at: directory) }
    try await MemberPair.join(directories, term: header.term + 1_000)
    return directories
  }

  private func makeStore(_ items: [[UInt8]], _ header: Blocktree_V1_BackupHeader, at directory: String) throws {
    let snapshot = try StoreFromSnapshotBuilder.beginOrResume(
      at: directory, InProcessCluster.configuration(), index: StoreLogIndex(header.index), term: header.term)
    try snapshot.add(items.map { try #require(SnapshotItem(encoded: $0)) })
    try snapshot.finish(hardState: LogTermAndVote(term: header.term + 1_000))
    snapshot.releaseDirectory()
  }

  /// Restores a backup as a group of one member.
  private func restore(
    _ items: [[UInt8]], _ header: Blocktree_V1_BackupHeader, to directory: String, _ test: InProcessCluster
  ) async throws -> SectorCluster {
    try self.makeStore(items, header, at: directory)
    let alone = try SectorStore.open(at: directory, InProcessCluster.configuration())
    let credentials = try UnservedStore.credentials(of: alone)
    #expect(credentials.isSectorHost(test.domain.node.credential))
    let impostor = try test.domain.principal(.process, "/node1", services: [.sector])
    #expect(!credentials.isSectorHost(impostor.credential))
    #expect(!credentials.isSectorHost(test.domain.ann.credential))
    try await ClusterRecovery.makeStoreSoleMember(
      alone, as: test.domain.node.path, term: header.term + 1_000, warrant: nil)
    try await alone.close()
    let store = try SectorStore.open(at: directory, InProcessCluster.configuration(), appliesLog: false)
    return try await SectorCluster(
      store: store, generation: .root, sectorSize: store.configuration.sectorSize,
      member: .init(credential: test.domain.node.credential, key: test.domain.node.key), verifier: test.domain.verifier,
      signatures: SignatureCache(), now: presentTime)
  }
}

extension TestService {
  /// Returns all responses of a backup.
  ///
  /// - Parameter meanwhile: Runs once the header has arrived.
  fileprivate func backup(
    as principal: TestPrincipal?, meanwhile: @escaping @Sendable () async throws -> Void = {}
  ) async throws -> [Blocktree_V1_BackupResponse] {
    try await self.call(as: principal) { connection in
      let client = Blocktree_V1_BackupService.Client(wrapping: connection.connection.client)
      return try await client.backup(.init()) { response in
        var responses: [Blocktree_V1_BackupResponse] = []
        for try await message in response.messages {
          if responses.isEmpty { try await meanwhile() }
          responses.append(message)
        }
        return responses
      }
    }
  }
}

/// A backup in pieces, as received by a client that has earlier pieces.
private struct PiecedBackup: Sendable {
  var offered: [Digest32] = []
  /// All pieces, including those that the client already had.
  var pieces: [Digest32: [UInt8]]
  var sentByteCount = 0
  /// Offers during whose round trip no data was under way.
  var awaitedOfferCount = 0
  var ranges: Set<Data> = []
  var lackingPieceCount: Int = 0
  var trailer = Blocktree_V1_BackupTrailer()
}

extension TestService {
  fileprivate func pieces(
    as principal: TestPrincipal, known: [Digest32: [UInt8]], knownRanges: Set<Data>? = nil, early: Bool = false,
    acceptsOutline: Bool = false
  )
    async throws -> PiecedBackup
  {
    try await self.call(as: principal) { connection in
      let client = Blocktree_V1_BackupService.Client(wrapping: connection.connection.client)
      let (answers, answer) = AsyncStream.makeStream(of: [Bool].self)
      return try await client.backupPieces { requests in
        try await requests.write(
          .with {
            ($0.comparesRanges, $0.acceptsEarlyOffers) = (knownRanges != nil, early)
            $0.acceptsOutlineDigest = acceptsOutline
          })
        for await wanted in answers { try await requests.write(.with { $0.wanted = wanted }) }
      } onResponse: { response in
        defer { answer.finish() }
        var backup = PiecedBackup(pieces: known)
        var wanted: ArraySlice<Blocktree_V1_BackupPiece> = []
        var bytes: [UInt8] = []
        for try await message in response.messages {
          if message.hasTrailer { backup.trailer = message.trailer }
          if let knownRanges, !message.ranges.isEmpty {
            backup.ranges.formUnion(message.ranges.map(\.digest))
            answer.yield(message.ranges.map { !knownRanges.contains($0.digest) })
          }
          backup.lackingPieceCount += message.offer.count(where: \.lacksData)
          let digests = try message.offer.map { try #require(Digest32(bytes: $0.sha256)) }
          backup.offered += digests
          if !message.offer.isEmpty {
            #expect(early || wanted.isEmpty)
            if wanted.isEmpty { backup.awaitedOfferCount += 1 }
            wanted += zip(message.offer, digests).filter { backup.pieces[$0.1] == nil }.map(\.0)[...]
            answer.yield(digests.map { backup.pieces[$0] == nil })
          }
          bytes += message.data
          backup.sentByteCount += message.data.count
          guard let piece = wanted.first, bytes.count == Int(piece.byteCount) else { continue }
          let digest = Digest32(sha256: bytes)
          #expect(piece.sha256 == Data(digest.bytes))
          backup.pieces[digest] = bytes
          (bytes, wanted) = ([], wanted.dropFirst())
        }
        return backup
      }
    }
  }

  /// Sends fixed requests and returns all responses.
  fileprivate func exchange(
    as principal: TestPrincipal?,
    _ write: @escaping @Sendable (RPCWriter<Blocktree_V1_BackupPiecesRequest>) async throws -> Void
  ) async throws -> [Blocktree_V1_BackupPiecesResponse] {
    try await self.call(as: principal) { connection in
      let client = Blocktree_V1_BackupService.Client(wrapping: connection.connection.client)
      return try await client.backupPieces(requestProducer: write) { response in
        var responses: [Blocktree_V1_BackupPiecesResponse] = []
        for try await message in response.messages { responses.append(message) }
        return responses
      }
    }
  }
}
