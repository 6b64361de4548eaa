// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import NIOCore
import NIOPosix
import Raft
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

/// A store with random contents that can change while it is copied.
final class SnapshotDonor: Sendable {
  static var configuration: StoreConfiguration {
    var configuration = StoreConfiguration(generation: 1)
    configuration.dataFileGrowthBytes = 4 << 20
    configuration.checkpointThresholdBytes = 256 << 10
    // Small batches, so that each import has several restart points.
    configuration.batchBytesMax = 256 << 10
    return configuration
  }

  private let scratch: Scratch
  let store: SectorStore
  private let changes: Mutex<SnapshotChanges>

  init(seed: UInt64) throws {
    self.changes = Mutex(SnapshotChanges(generator: SeededRandom(seed: seed)))
    self.scratch = try Scratch()
    let place = self.scratch.path + "/donor"
    try SectorStore.create(at: place, Self.configuration)
    self.store = try SectorStore.open(at: place, Self.configuration)
  }

  deinit { self.store.stopWithoutCheckpoint() }

  /// All groups of sectors that the changes can write.
  static var sectorGroups: Set<BlockGroupKey> {
    Set((1...24).flatMap { inode in (0..<4).map { BlockGroupKey(inode: inode, level: 0, group: $0) } })
  }

  var directory: String { self.scratch.path }
  var target: String { self.directory + "/copy" }

  /// Changes a random file, together with all other kinds of data in the store.
  func change() async throws {
    let change = self.changes.withLock { $0.next() }
    _ = try await self.store.commit(change)
  }

  func fill(_ count: Int) async throws {
    for _ in 0..<count { try await self.change() }
  }

  static func items(_ snapshot: StoreSnapshot, lostGroups: Set<BlockGroupKey> = []) throws -> [SnapshotItem] {
    var (items, next) = try snapshot.items(byteCountMax: 1 << 20, lostGroups: lostGroups)
    while let cursor = next {
      let page = try snapshot.items(after: cursor, byteCountMax: 1 << 20, lostGroups: lostGroups)
      items += page.items
      next = page.next
    }
    return items
  }

  /// Opens the copy and compares its initial state with the snapshot.
  func expectCopy(
    of snapshot: StoreSnapshot, member: MemberID, promised: LogTermAndVote, lostGroups: Set<BlockGroupKey> = [],
    sourceLocation: SourceLocation = #_sourceLocation
  ) async throws {
    let copy = try SectorStore.open(at: self.target, Self.configuration, appliesLog: false)
    defer { copy.stopWithoutCheckpoint() }
    #expect(copy.configuration.presetMemberID == member.rawValue, sourceLocation: sourceLocation)
    let log = copy.recoveredLog
    #expect(log.hardState == promised, sourceLocation: sourceLocation)
    #expect(log.applied == snapshot.index && log.appliedTerm == snapshot.term, sourceLocation: sourceLocation)
    #expect(log.unappliedEntries.isEmpty, sourceLocation: sourceLocation)
    let copied = try await copy.snapshot()
    let isSame = try Self.items(copied, lostGroups: lostGroups) == Self.items(snapshot, lostGroups: lostGroups)
    #expect(isSame, sourceLocation: sourceLocation)
  }
}

/// Random changes that cover all kinds of data in a store.
private struct SnapshotChanges {
  var generator: SeededRandom
  private var count: UInt64 = 0

  init(generator: SeededRandom) { self.generator = generator }

  private mutating func number(_ range: ClosedRange<UInt64>) -> UInt64 {
    UInt64.random(in: range, using: &self.generator)
  }

  private mutating func bytes(_ count: Int) -> [UInt8] {
    var bytes = [UInt8](repeating: 7, count: count)
    for word in 0..<count / 8 {
      let random = self.generator.next()
      for byte in 0..<8 { bytes[word * 8 + byte] = UInt8(truncatingIfNeeded: random >> UInt64(byte * 8)) }
    }
    return bytes
  }

  mutating func next() -> Change {
    self.count += 1
    var change = Change(term: 3)
    let inode = self.number(1...24)
    let record = self.bytes(Int(self.number(0...500)))
    change.records = [
      .put(StoredRecord(inode: inode, version: self.count, bytes: record, parents: [inode % 5 + 1]))
    ]
    let sectors = self.bytes(Int(self.number(1...100)) * 4_096)
    let node = self.bytes(4_096)
    change.blocks = [
      BlockRangeWrite(inode: inode, level: 0, index: self.number(0...150), bytes: sectors, blockSize: 4_096),
      BlockRangeWrite(inode: inode, level: 1, index: self.number(0...3), bytes: node, blockSize: 4_096),
    ]
    let session = SessionID(high: self.number(1...40), low: 1)
    change.sessionsOpened = [.init(session: session, owner: [1, 2], openedAt: 5)]
    change.operations = [.init(session: session, sequence: self.count, result: self.bytes(30))]
    if let digest = Digest(self.bytes(32)) { change.certificates = [.init(digest: digest, bytes: self.bytes(300))] }
    change.facts = [.init(key: "fact \(self.number(1...50))", value: self.bytes(20))]
    return change
  }
}

/// A member that receives snapshots.
final class SnapshotReceiver: Sendable {
  static let promised = LogTermAndVote(term: 8, vote: 101)

  let inbox: SnapshotImporter
  let handler: SnapshotServiceHandler
  private let state: Shared

  private final class Shared: Sendable {
    let installed = Mutex<[StoreLogIndex]>([])
    let isWanted = Mutex(true)
  }

  var installed: [StoreLogIndex] { self.state.installed.withLock { $0 } }
  func refuseAll() { self.state.isWanted.withLock { $0 = false } }

  init(
    _ cluster: MemberProcesses, _ number: Int, directory: String, incarnations: IncarnationGuard? = nil,
    store: SectorStore? = nil
  ) {
    let state = Shared()
    var configuration = SnapshotImporter.Configuration(
      directory: directory, store: SnapshotDonor.configuration,
      wants: { _, _ in state.isWanted.withLock { $0 } }, hardState: { Self.promised },
      installed: { index in state.installed.withLock { $0.append(index) } })
    configuration.presentStore = store
    let inbox = SnapshotImporter(configuration)
    let processes = cluster.processes
    self.state = state
    self.inbox = inbox
    self.handler = SnapshotServiceHandler(
      .init(
        identity: { cluster.identity(number) },
        admits: { credential in processes.contains { $0.path == credential.path } },
        knownMembers: cluster.knownMembers, inbox: { inbox }, incarnations: incarnations ?? cluster.incarnations()))
  }
}

extension MemberProcesses {
  /// Runs the server of a member that receives snapshots while `body` runs.
  func withSnapshotServer(
    _ number: Int, _ receiver: SnapshotReceiver, _ body: (NetworkAddress) async throws -> Void
  ) async throws {
    try await withServices([receiver.handler], self.security(self.processes[number - 1]), body)
  }

  /// Sends a snapshot from member 1 to member 2.
  func send(
    _ snapshot: StoreSnapshot, of store: SectorStore, incarnation: ClusterIncarnation = .first,
    to address: NetworkAddress,
    progress: @escaping @Sendable (SnapshotProgress) -> Void = { _ in }
  ) async throws {
    let dialer = Dialer(
      try self.security(self.processes[0]), group: MultiThreadedEventLoopGroup.singleton.next(),
      limits: MemberLimits.transport())
    try await SnapshotSender.send(
      snapshot, of: store, from: self.id(1), incarnation: incarnation, generation: 1, to: self.peer(2, at: address),
      dialer: dialer,
      progress: progress)
  }

  /// Sends these requests as a principal, after the receiver has answered the first. Returns the responses.
  func install(
    _ requests: [Blocktree_V1_InstallRequest], to address: NetworkAddress, as principal: TestPrincipal?,
    whenStarted: @escaping @Sendable () async throws -> Void = {}
  ) async throws -> [Blocktree_V1_InstallResponse] {
    let started = AsyncStream.makeStream(of: Void.self)
    return try await self.call(address, as: principal) { connection in
      let client = Blocktree_V1_SnapshotService.Client(wrapping: connection.client)
      return try await client.install { writer in
        guard let first = requests.first else { return }
        try await writer.write(first)
        for await _ in started.stream { break }
        try await whenStarted()
        for request in requests.dropFirst() { try await writer.write(request) }
      } onResponse: { response in
        var responses: [Blocktree_V1_InstallResponse] = []
        for try await message in response.messages {
          responses.append(message)
          started.continuation.yield()
        }
        return responses
      }
    }
  }
}
