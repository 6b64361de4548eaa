// SPDX-License-Identifier: Apache-2.0

import Raft
import SectorStore
import Sectors
import Synchronization
import TestClusters
import TestSupport
import Testing

@Suite("Transfers of differences", .timeLimit(.minutes(15)))
struct DifferenceTransferTests {
  private static let fileByteCount: Int = 512 << 10

  private static func write(_ inodes: ClosedRange<UInt64>, version: UInt64 = 1, to store: SectorStore) async throws {
    for inode in inodes {
      var change = Change(term: 3)
      let bytes = [UInt8](repeating: UInt8(inode + version), count: self.fileByteCount)
      change.records = [.put(StoredRecord(inode: inode, version: version, bytes: [UInt8(inode)]))]
      change.blocks = [BlockRangeWrite(inode: inode, level: 0, index: 0, bytes: bytes, blockSize: 4_096)]
      _ = try await store.commit(change)
    }
  }

  /// Sends the donor's present state, expects an equal copy, and returns the bytes that were sent in both directions.
  private static func catchUp(from donor: SnapshotDonor, _ cluster: MemberProcesses, store: SectorStore?) async throws
    -> Int
  {
    let receiver = SnapshotReceiver(cluster, 2, directory: donor.target, store: store)
    let (snapshot, transfers, member) = (try await donor.store.snapshot(), SnapshotTransfers(), cluster.id(2))
    transfers.begin(to: member, in: Term(3), totalByteCount: 0)
    try await cluster.withSnapshotServer(2, receiver) { address in
      try await cluster.send(snapshot, of: donor.store, to: address) { transfers.note($0, of: member) }
    }
    try await store?.close()
    try await donor.expectCopy(of: snapshot, member: member, promised: SnapshotReceiver.promised)
    #expect(transfers.end(to: member, .installed) == transfers.totals.byteCount)
    return Int(transfers.totals.byteCount)
  }

  @Test("A member gets little more than the files that it lacks")
  func behind() async throws {
    let (donor, member) = (try SnapshotDonor(seed: 1), try SnapshotDonor(seed: 1))
    for store in [donor.store, member.store] { try await Self.write(1...16, to: store) }
    try await Self.write(16...17, version: 2, to: donor.store)
    let byteCount = try await Self.catchUp(from: donor, try MemberProcesses(2), store: member.store)
    #expect((2 * Self.fileByteCount..<2 * Self.fileByteCount + (64 << 10)).contains(byteCount))
    withExtendedLifetime(member) {}
  }

  @Test("An interrupted first copy continues with a later snapshot")
  func firstCopy() async throws {
    let (donor, cluster) = (try SnapshotDonor(seed: 1), try MemberProcesses(2))
    try await Self.write(1...32, to: donor.store)
    let first = SnapshotReceiver(cluster, 2, directory: donor.target)
    let snapshot = try await donor.store.snapshot()
    try await cluster.withSnapshotServer(2, first) { address in
      async let sending: Void? = try? cluster.send(snapshot, of: donor.store, to: address) { progress in
        if progress.presentByteCount >= 10 * Self.fileByteCount { withUnsafeCurrentTask { $0?.cancel() } }
      }
      #expect(await sending == nil)
      try await eventually { first.inbox.status.header == nil }
    }
    try await Self.write(33...33, to: donor.store)
    #expect(try await Self.catchUp(from: donor, cluster, store: nil) < 24 * Self.fileByteCount)
  }

  @Test("Bytes are counted once over the streams of a transfer")
  func counting() {
    let (transfers, member) = (SnapshotTransfers(), MemberID(2))
    transfers.begin(to: member, in: Term(1), totalByteCount: 100)
    for byteCount: UInt64 in [0, 10, 30, 0, 5] {
      var progress = SnapshotProgress()
      progress.sentByteCount = byteCount
      transfers.note(progress, of: member)
    }
    #expect(transfers.end(to: member, .installed) == 35)
    #expect(transfers.totals.byteCount == 35 && transfers.totals.installedCount == 1)
  }
}
