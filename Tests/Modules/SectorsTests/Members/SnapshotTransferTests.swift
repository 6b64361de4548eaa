// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import NIOPosix
import Raft
import SectorStore
import Sectors
import SnapshotItems
import SwiftProtobuf
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@Suite("Snapshot transfers", .timeLimit(.minutes(15)))
struct SnapshotTransferTests {
  private static func header(
    generation: UInt64 = 1, from sender: UInt64 = 101, to receiver: UInt64 = 102, sectorSize: UInt32 = 4_096,
    index: UInt64 = 5, term: UInt64 = 3
  ) -> Blocktree_V1_InstallRequest {
    .with {
      $0.header = .with {
        $0.generation = generation
        $0.sender = sender
        $0.receiver = receiver
        $0.sectorSize = sectorSize
        $0.index = index
        $0.term = term
      }
    }
  }

  private static func requests(_ items: [[UInt8]]) -> [Blocktree_V1_InstallRequest] {
    var requests = SnapshotInstallRequestBuilder(items)
    return Array(sequence(state: ()) { _ in requests.next() })
  }

  @Test("A snapshot becomes an equal store, while the donor continues to change")
  func transfer() async throws {
    let seed = Seeds.random(1)[0]
    let donor = try SnapshotDonor(seed: seed)
    try await donor.fill(60)
    let cluster = try MemberProcesses(2)
    let receiver = SnapshotReceiver(cluster, 2, directory: donor.target)
    let snapshot = try await donor.store.snapshot()
    let total = try SnapshotDonor.items(snapshot).reduce(0) { $0 + UInt64($1.encoded().count) }
    let seen = Mutex<[SnapshotProgress]>([])
    try await cluster.withSnapshotServer(2, receiver) { address in
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        tasks.addTask {
          repeat { try await donor.change() } while !Task.isCancelled
        }
        try await cluster.send(snapshot, of: donor.store, to: address) { progress in
          // The store exists only after the last item. Ask the receiver, which can be ahead of this answer.
          if SectorStore.exists(at: donor.target) {
            let status = receiver.inbox.status
            #expect(status.isInstalled || status.receivedByteCount >= total * 9 / 10)
          }
          seen.withLock { $0.append(progress) }
        }
        tasks.cancelAll()
      }
      try await eventually { receiver.installed == [snapshot.index] }
      #expect(receiver.inbox.status.isInstalled && receiver.inbox.status.failure == nil)
      // No further snapshot is accepted until the process has restarted from this one.
      let again = await failure { try await cluster.send(snapshot, of: donor.store, to: address) }
      #expect(again.reason == "NOT_SERVING")
    }
    #expect(donor.store.appliedIndex > snapshot.index, "BLOCKTREE_SEED=\(seed)")
    let progress = seen.withLock { $0 }
    #expect(total > 3 << 20)
    #expect(progress.first?.sentByteCount == 0)
    #expect(progress.last?.isInstalled == true && progress.last?.receivedByteCount == progress.last?.sentByteCount)
    #expect(progress.count > 4)
    for progress in progress {
      // The window may be exceeded by one request.
      let underWay = progress.sentByteCount - progress.receivedByteCount
      let most = SnapshotLimits.unacknowledgedByteCountMax + UInt64(SnapshotLimits.requestByteCount)
      #expect(underWay <= most)
    }
    try await donor.expectCopy(of: snapshot, member: cluster.id(2), promised: SnapshotReceiver.promised)
  }

  @Test("An interrupted transfer resumes where it stopped", arguments: [true, false])
  func interruption(_ senderStops: Bool) async throws {
    let seed = Seeds.random(1)[0]
    let donor = try SnapshotDonor(seed: seed)
    // Far more data than can be pending at the interruption.
    try await donor.fill(160)
    let cluster = try MemberProcesses(2)
    let snapshot = try await donor.store.snapshot()
    let first = SnapshotReceiver(cluster, 2, directory: donor.target)
    let total = try SnapshotDonor.items(snapshot).reduce(0) { $0 + UInt64($1.encoded().count) }
    #expect(total > 13 << 20)
    let isHalfway = Mutex(false)
    let addresses = AsyncStream.makeStream(of: NetworkAddress.self)
    async let refusal = failure {
      for await address in addresses.stream {
        try await cluster.send(snapshot, of: donor.store, to: address) { progress in
          guard progress.receivedByteCount >= 2 << 20 else { return }
          isHalfway.withLock { $0 = true }
          if senderStops {
            withUnsafeCurrentTask { $0?.cancel() }
          } else {
            // Slow down from here on, so that the receiver ends before the transfer does, even on a busy machine.
            usleep(50_000)
          }
        }
      }
    }
    try await cluster.withSnapshotServer(2, first) { address in
      addresses.continuation.yield(address)
      addresses.continuation.finish()
      try await eventually { isHalfway.withLock { $0 } }
      if senderStops { try await eventually { first.inbox.status.header == nil } }
    }
    let code = await refusal.code
    #expect(code == (senderStops ? .cancelled : .unavailable))
    #expect(first.installed.isEmpty)
    #expect(throws: StoreError.notAStore) { try SectorStore.open(at: donor.target) }
    try await donor.fill(20)

    // The receiver has restarted, too.
    let second = SnapshotReceiver(cluster, 2, directory: donor.target)
    let last = Mutex<SnapshotProgress?>(nil)
    try await cluster.withSnapshotServer(2, second) { address in
      try await cluster.send(snapshot, of: donor.store, to: address) { progress in last.withLock { $0 = progress } }
    }
    #expect(second.installed == [snapshot.index])
    let progress = try #require(last.withLock { $0 })
    #expect(progress.sentByteCount < total - (1 << 20), "BLOCKTREE_SEED=\(seed)")
    try await donor.expectCopy(of: snapshot, member: cluster.id(2), promised: SnapshotReceiver.promised)
  }

  @Test("Snapshots are accepted from members only")
  func strangers() async throws {
    let donor = try SnapshotDonor(seed: 1)
    let cluster = try MemberProcesses(2)
    let receiver = SnapshotReceiver(cluster, 2, directory: donor.target)
    try await cluster.withSnapshotServer(2, receiver) { address in
      // No certificate, a person, and a process that is not a member.
      for principal in [nil, cluster.domain.ann, cluster.domain.node] {
        let refusal = await failure {
          _ = try await cluster.install([Self.header()], to: address, as: principal)
        }
        #expect(refusal.reason == "PERMISSION_DENIED")
      }
    }
    #expect(receiver.inbox.status == SnapshotImporter.Status())
    #expect(!FileManager.default.fileExists(atPath: donor.target))
  }

  @Test("A sender with a false identity, another target, or unsuitable contents is refused")
  func mismatches() async throws {
    let donor = try SnapshotDonor(seed: 1)
    let cluster = try MemberProcesses(2)
    let receiver = SnapshotReceiver(cluster, 2, directory: donor.target)
    try await cluster.withSnapshotServer(2, receiver) { address in
      func refusal(_ requests: Blocktree_V1_InstallRequest...) async -> StatusDetails {
        await failure { _ = try await cluster.install(requests, to: address, as: cluster.processes[0]) }
      }
      let generation = await refusal(Self.header(generation: 2))
      #expect(generation.reason == "WRONG_GENERATION" && generation.metadata == ["generation": "1"])
      let other = await refusal(Self.header(to: 103))
      #expect(other.reason == "WRONG_MEMBER" && other.metadata == ["field": "receiver", "member": "102"])
      let sender = await refusal(Self.header(from: 103))
      #expect(sender.reason == "WRONG_MEMBER" && sender.metadata == ["field": "sender", "member": "101"])
      #expect(await refusal(Self.header(from: 102)).metadata["field"] == "sender")
      for (header, field) in [
        (Self.header(from: 0), "sender"), (Self.header(to: 0), "receiver"),
        (Self.header(sectorSize: 8_192), "sector_size"), (Self.header(index: 1 << 60 + 1), "index"),
        (Self.header(term: .max), "term"), (.with { $0.items = Data([1]) }, "header"),
      ] {
        let refusal = await refusal(header)
        #expect(refusal.reason == "INVALID_REQUEST" && refusal.metadata == ["field": field])
      }
      var both = Self.header()
      both.itemByteCounts = [1]
      #expect(await refusal(both).metadata == ["field": "header"])
      #expect(receiver.inbox.status == SnapshotImporter.Status())

      let item = SnapshotItem.end(SnapshotCounts()).encoded()
      let tooMany = Blocktree_V1_InstallRequest.with { $0.itemByteCounts = [UInt32](repeating: 1, count: 4_097) }
      let tooLong = Blocktree_V1_InstallRequest.with {
        $0.itemByteCounts = [UInt32(SnapshotLimits.itemByteCountMax + 1)]
      }
      let tooLarge = Blocktree_V1_InstallRequest.with { $0.items = Data(count: 1 << 20 + 1) }
      for request in [tooMany, tooLong, tooLarge] {
        #expect(await refusal(Self.header(), request).reason == "TOO_LARGE")
      }
      let empty = Blocktree_V1_InstallRequest.with { $0.itemByteCounts = [0] }
      let beyond = Blocktree_V1_InstallRequest.with {
        $0.itemByteCounts = [UInt32(item.count)]
        $0.items = Data(item + [1])
      }
      let behind = Blocktree_V1_InstallRequest.with { $0.itemByteCounts = [10, 10] }
      // A stream that ends within an item, and one that ends before the last item.
      let cut = Blocktree_V1_InstallRequest.with { $0.itemByteCounts = [10] }
      for request in [empty, beyond, behind, cut] {
        #expect(await refusal(Self.header(), request).reason == "INVALID_REQUEST")
      }
      #expect(await refusal(Self.header()).metadata == ["field": "items"])
      #expect(await refusal(Self.header(), Self.header()).metadata == ["field": "header"])

      // The right process, but with another store than the donor expects.
      let snapshot = try await donor.store.snapshot()
      let dialer = Dialer(
        try cluster.security(cluster.processes[0]), group: MultiThreadedEventLoopGroup.singleton,
        limits: MemberLimits.transport())
      var peer = cluster.peer(2, at: address)
      peer.id = MemberID(9)
      let wrong = await failure {
        try await SnapshotSender.send(
          snapshot, of: donor.store, from: cluster.id(1), generation: 1, to: peer, dialer: dialer)
      }
      #expect(wrong.reason == "WRONG_MEMBER" && wrong.metadata["member"] == "102")
      // Another process.
      peer = MemberPeer(id: cluster.id(2), path: cluster.processes[0].path, addresses: [address])
      let elsewhere = await failure {
        try await SnapshotSender.send(
          snapshot, of: donor.store, from: cluster.id(1), generation: 1, to: peer, dialer: dialer)
      }
      #expect(elsewhere.reason == "PEER_NOT_TRUSTED")
      receiver.refuseAll()
      let refused = await failure { try await cluster.send(snapshot, of: donor.store, to: address) }
      #expect(refused.reason == "NOT_NEEDED")
    }
    #expect(receiver.installed.isEmpty)
    #expect(throws: StoreError.notAStore) { try SectorStore.open(at: donor.target) }
  }

  @Test("A process that is not a member yet cannot send a snapshot as a member")
  func newProcess() async throws {
    let donor = try SnapshotDonor(seed: 1)
    let cluster = try MemberProcesses(3, memberCount: 2)
    let receiver = SnapshotReceiver(cluster, 2, directory: donor.target)
    try await cluster.withSnapshotServer(2, receiver) { address in
      let refusal = await failure {
        _ = try await cluster.install([Self.header(from: 101)], to: address, as: cluster.processes[2])
      }
      #expect(refusal.reason == "WRONG_MEMBER" && refusal.metadata == ["field": "sender"])
    }
    #expect(receiver.inbox.status == SnapshotImporter.Status())
  }

  /// Accepts a snapshot's stream, and answers nothing, like a process whose disk hangs.
  private struct HungReceiver: Blocktree_V1_SnapshotService.SimpleServiceProtocol {
    func install(
      request: RPCAsyncSequence<Blocktree_V1_InstallRequest, any Error>,
      response: RPCWriter<Blocktree_V1_InstallResponse>, context: ServerContext
    ) async throws {
      for try await _ in request {}
    }
  }

  @Test("A sender gives up when the receiver acknowledges nothing, so that its snapshot can be closed")
  func stalled() async throws {
    let donor = try SnapshotDonor(seed: 1)
    try await donor.fill(1)
    let cluster = try MemberProcesses(2)
    let snapshot = try await donor.store.snapshot()
    defer { snapshot.close() }
    let dialer = Dialer(
      try cluster.security(cluster.processes[0]), group: MultiThreadedEventLoopGroup.singleton,
      limits: MemberLimits.transport())
    try await withServices([HungReceiver()], cluster.security(cluster.processes[1])) { address in
      let refusal = await failure {
        try await SnapshotSender.send(
          snapshot, of: donor.store, from: cluster.id(1), generation: 1, to: cluster.peer(2, at: address),
          dialer: dialer, stallTimeout: .milliseconds(100))
      }
      #expect(refusal.code == .deadlineExceeded)
    }
  }

  @Test("A malformed answer is refused, and a good snapshot is accepted afterwards")
  func damage() async throws {
    let donor = try SnapshotDonor(seed: Seeds.random(1)[0])
    try await donor.fill(6)
    let cluster = try MemberProcesses(2)
    let receiver = SnapshotReceiver(cluster, 2, directory: donor.target)
    let snapshot = try await donor.store.snapshot()
    try await cluster.withSnapshotServer(2, receiver) { address in
      for answer in [[0], [UInt8](repeating: 0xFF, count: 100), SnapshotItem.end(SnapshotCounts()).encoded()] {
        let header = Self.header(index: snapshot.index.rawValue, term: snapshot.term)
        let refusal = await failure {
          _ = try await cluster.install([header] + Self.requests([answer]), to: address, as: cluster.processes[0])
        }
        #expect(refusal.code == .dataLoss && refusal.reason == "DATA_LOSS")
        #expect(receiver.installed.isEmpty)
        #expect(throws: StoreError.notAStore) { try SectorStore.open(at: donor.target) }
      }
      try await cluster.send(snapshot, of: donor.store, to: address)
      try await eventually { receiver.installed == [snapshot.index] }
    }
    try await donor.expectCopy(of: snapshot, member: cluster.id(2), promised: SnapshotReceiver.promised)
  }

  @Test("A donor with lost sectors sends everything else, and the copy lacks the same sectors")
  func damagedDonor() async throws {
    let donor = try SnapshotDonor(seed: Seeds.random(1)[0])
    try await donor.fill(10)
    let cluster = try MemberProcesses(2)
    let receiver = SnapshotReceiver(cluster, 2, directory: donor.target)
    let snapshot = try await donor.store.snapshot()
    let file = try FileHandle(forUpdating: URL(fileURLWithPath: donor.directory + "/donor/data/sectors-000000"))
    // Damage every block, so that one of them is in use.
    let byteCount = try file.seekToEnd()
    for offset in stride(from: UInt64(77), to: byteCount, by: 4_096) {
      try file.seek(toOffset: offset)
      let byte = try file.read(upToCount: 1)?.first ?? 0
      try file.seek(toOffset: offset)
      try file.write(contentsOf: [byte ^ 1])
    }
    try await cluster.withSnapshotServer(2, receiver) { address in
      try await cluster.send(snapshot, of: donor.store, to: address)
      try await eventually { receiver.installed == [snapshot.index] }
    }
    let lostGroups = Set(
      try SnapshotDonor.items(snapshot, lostGroups: SnapshotDonor.sectorGroups).compactMap(\.groupWithLostBlocks))
    #expect(!lostGroups.isEmpty)
    try await donor.expectCopy(
      of: snapshot, member: cluster.id(2), promised: SnapshotReceiver.promised, lostGroups: lostGroups)
  }

  @Test("One snapshot is received at a time, and a newer one replaces an older one")
  func oneAtATime() async throws {
    let donor = try SnapshotDonor(seed: 1)
    try await donor.fill(3)
    let snapshot = try await donor.store.snapshot()
    let cluster = try MemberProcesses(3)
    let receiver = SnapshotReceiver(cluster, 2, directory: donor.target)
    let end = Self.requests([SnapshotItem.end(SnapshotCounts()).encoded()])
    try await cluster.withSnapshotServer(2, receiver) { address in
      // Each transfer yields to the next one, and its sender is told with the next request.
      let displaced = await failure {
        _ = try await cluster.install([Self.header(from: 103, index: 5)] + end, to: address, as: cluster.processes[2]) {
          for index in [UInt64(4), 5] {
            let busy = await failure {
              _ = try await cluster.install([Self.header(index: index)] + end, to: address, as: cluster.processes[0])
            }
            #expect(busy.code == .resourceExhausted && busy.reason == "BUSY" && busy.retryDelay != nil)
          }
          #expect(receiver.inbox.status.header?.index == StoreLogIndex(5))
          let newer = await failure {
            _ = try await cluster.install([Self.header(index: 6)] + end, to: address, as: cluster.processes[0]) {
              #expect(receiver.inbox.status.header?.index == StoreLogIndex(6))
              // The same process after a lost connection may resend its older snapshot.
              try await cluster.send(snapshot, of: donor.store, to: address)
            }
          }
          #expect(newer.reason == "BUSY")
        }
      }
      #expect(displaced.reason == "BUSY")
    }
    #expect(receiver.installed == [StoreLogIndex(3)])
    let copy = try SectorStore.open(at: donor.target)
    #expect(copy.appliedIndex == StoreLogIndex(3))
    copy.stopWithoutCheckpoint()
  }

  @Test("The requests of a snapshot contain exactly its items", arguments: Seeds.random(5))
  func requests(_ seed: UInt64) throws {
    var generator = SeededRandom(seed: seed)
    for _ in 0..<usually(10, soak: 40) {
      let isSmall = generator.chance(50)
      let items = (0..<Int.random(in: 0...(isSmall ? 9_000 : 6), using: &generator)).map { _ in
        let largest = isSmall ? 60 : SnapshotLimits.itemByteCountMax
        return [UInt8](repeating: UInt8(generator.next() & 255), count: Int.random(in: 1...largest, using: &generator))
      }
      var assembly = SnapshotItemAssembler()
      var received: [[UInt8]] = []
      for request in Self.requests(items) {
        #expect(request.items.count <= SnapshotLimits.requestByteCount)
        received += try assembly.receive(request)
      }
      #expect(assembly.isAtItemBoundary)
      #expect(received == items, "BLOCKTREE_SEED=\(seed)")
    }
  }
}
