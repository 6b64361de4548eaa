// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import Pacing
import SectorStore
import Sectors
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Large writes", .timeLimit(.minutes(5)))
struct LargeWriteTests {
  /// The period is a prime, so that misplaced sectors show.
  private static func bytes(_ count: Int) -> [UInt8] {
    var bytes: [UInt8] = makeBytes(4_099) { UInt8(truncatingIfNeeded: $0) }
    while bytes.count < count { bytes += bytes }
    return Array(bytes.prefix(count))
  }

  private static func begin(_ name: String, _ filesystem: Filesystem) async throws -> Upload {
    try await filesystem.beginUpload(path(name), mode: Mode(truncating: 0o644), mustBeNew: false, filesystem.asOwner)
  }

  @Test("Uploads share a bounded memory, continue without it, and return it when they stall")
  func memory() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let memory: WriteMemory = filesystem.pacing.memory
      let data = Data(Self.bytes(7 << 20))
      var stalled: Upload = try await Self.begin("/stalled", filesystem)
      try await stalled.receive(data, zeros: 0)
      try await eventually { memory.largeCommitCount == 0 }

      var held: [WriteMemory.Reservation] = (1..<40).map { _ in memory.registerUpload() }
      for _ in 0..<40 { if let more = memory.reserveLargeCommit() { held.append(more) } }
      #expect(memory.largeCommitCount * SectorLimits.largeCommitByteCountMax <= 32 << 20)
      var upload: Upload = try await Self.begin("/other", filesystem)
      try await upload.receive(data, zeros: 0)
      #expect(40 * (upload.buffer.count + upload.change.blocks.byteCount) <= 32 << 20)
      _ = try await upload.finish(modified: nil)
      withExtendedLifetime(held) {}
      _ = try await stalled.finish(modified: nil)
      for name in ["/stalled", "/other"] { #expect(try await Data(filesystem.get(name)) == data) }
    }
  }

  @Test(
    "An upload to an unmeasured link begins small, unless only one commit fits into a quota", arguments: [false, true])
  func firstPiece(hasQuota: Bool) async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let data: [UInt8] = Self.bytes(1 << 20)
      try await site.rootFilesystem.makeDirectory("/site/d")
      var former: Upload = try await Self.begin("/site/d/file", site.rootFilesystem)
      try await former.append(data)
      let file: FileID = try await former.finish(modified: nil).fileID
      if hasQuota {
        try await site.site.quotas.setQuota(ofOwner: path("/owner"), limit: 1_100 << 10)
        while site.site.store.hasUncountedQuotas { try await site.site.quotas.countNextInodesForQuotas() }
      }
      site.siteGate.roundTrips.withLock { $0 = RoundTrips() }
      let filesystem: Filesystem = try await site.anotherRootFilesystem()
      var upload: Upload = try await Self.begin("/site/d/file", filesystem)
      try await upload.append(Array(data.prefix(129 << 10)))
      #expect(upload.stored?.content.part.size == (hasQuota ? nil : 64 << 10))
      try await upload.append(Array(data.dropFirst(129 << 10)))
      #expect(try await upload.finish(modified: nil).fileID != file)
      #expect(try await filesystem.get("/site/d/file") == data)
    }
  }

  @Test("A lost answer does not end an upload, and a refused piece fails its successors")
  func failures() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let (filesystem, gate) = (site.rootFilesystem, site.siteGate)
      let data = Data(Self.bytes(22 << 20))
      var upload: Upload = try await Self.begin("/site/file", filesystem)
      // The first large commit arrives after the second, unless the machine is too slow for large commits.
      gate.interrupt(after: 1) {
        for _ in 0..<100 where gate.passed < 2 { try? await Task.sleep(for: .milliseconds(10)) }
      }
      try await upload.receive(data, zeros: 0)
      _ = try await upload.finish(modified: nil)

      upload = try await Self.begin("/site/file", filesystem)
      try await upload.append(Self.bytes(5 << 20))
      let commits = PieceCommits(upload)
      let piece = PieceCommits.Piece(change: upload.change, room: RoomRequest(writer: nil, reach: .nothing))
      let unanswered: InodeRecord? = try await commits.perform(commits.sign([piece], after: upload.stored))
      #expect(try await commits.store(piece, after: upload.stored).version == unanswered?.version)

      // For the upload's own pipeline, another writer has changed the inode.
      await #expect(throws: FilesystemError.contended) {
        try await upload.receive(data, zeros: 0)
        _ = try await upload.finish(modified: nil)
      }
      #expect(try await filesystem.newestRecord(upload.fileID)?.version == unanswered?.version)
      await upload.abandon()
      #expect(try site.markedCount == 0)
      #expect(try await Data(filesystem.get("/site/file")) == data)
      try await eventually { filesystem.pacing.memory.largeCommitCount == 0 }
    }
  }

  @Test(
    "On a long link, three commits share a round trip; at the leader, none is sent twice", arguments: [false, true])
  func longLink(isAtLeader: Bool) async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let (filesystem, gate, data) = (site.rootFilesystem, site.siteGate, Self.bytes(10 << 20))
      let counts = Mutex((waiting: 0, most: 0))
      gate.signalsProposals.withLock { $0 = isAtLeader }
      gate.roundTrips.withLock {
        $0 = RoundTrips()
        $0.record(sentAt: 0, at: 100_000_000)
      }
      let delay: @Sendable () async -> Void = {
        counts.withLock { $0 = ($0.waiting + 1, max($0.most, $0.waiting + 1)) }
        try? await Task.sleep(for: .milliseconds(100))
        counts.withLock { $0.waiting -= 1 }
      }
      // On a busy machine, the window can stay small.
      try await eventually {
        var upload = try await Self.begin("/site/file", filesystem)
        let before = gate.passed
        gate.beforeAnswer.withLock { $0 = delay }
        try await upload.append(data)
        gate.beforeAnswer.withLock { $0 = nil }
        if isAtLeader { #expect(upload.stored?.version.rawValue == UInt64(gate.passed - before)) }
        _ = try await upload.finish(modified: nil)
        #expect(try await Data(filesystem.get("/site/file")) == Data(data))
        return counts.withLock { $0.most } == 3
      }
      let (signals, receiver) = AsyncStream<Void>.makeStream()
      _ = try await ProposalSignal.$receiver.withValue(receiver) { try await filesystem.makeDirectory("/own") }
      receiver.finish()
      #expect(await signals.contains { true })
    }
  }

  private static func plan(window: Int = 64 << 20, roundTrip: UInt64 = 1, uploads: Int = 1, yields: Bool = false)
    -> BulkPlan
  {
    var trips = RoundTrips()
    trips.record(sentAt: 0, at: roundTrip)
    return BulkPlan(
      link: LinkEstimate(trips), linkWindowByteCount: window, uploadCount: uploads, hasSmallWrites: yields)
  }

  @Test("Beside small writes, uploads share 1 MiB in flight, unless the link is long")
  func yielding() {
    let (alone, beside) = (Self.plan(), Self.plan(uploads: 2, yields: true))
    #expect(alone.commitByteCount >= 4 * alone.pieceByteCount(after: 1 << 30))
    #expect(alone.permitsInFlight(count: 2, byteCount: 15 << 20))
    #expect(beside.commitByteCount == 512 << 10 && !beside.permitsInFlight(count: 2, byteCount: 513 << 10))
    #expect(beside.pieceByteCount(after: nil) == 2 << 20, "A short file still takes one commit")
    #expect(Self.plan(roundTrip: 100_000_000, yields: true).commitByteCount == alone.commitByteCount)
  }

  @Test("Only recent small writes of other clients count, and only if they have met a bulk commit")
  func smallWrites() {
    let (writes, now) = (SmallWrites(), ContinuousClock.now)
    writes.note(by: "editor", at: now)
    writes.beginBulkCommit()
    writes.note(by: "put", at: now)
    #expect(!writes.haveWaited(besides: "put", at: now))
    for client in ["editor", "put", "put"] { writes.note(by: client, at: now) }
    #expect(writes.haveWaited(besides: "put", at: now + .seconds(1)))
    #expect(!writes.haveWaited(besides: "put", at: now + .seconds(2)))
  }

  @Test("An upload makes small commits after another client's write has waited behind it")
  func besideSmallWrites() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let (filesystem, data) = (site.rootFilesystem, Self.bytes(20 << 20))
      var upload = try await Self.begin("/site/file", filesystem)
      let write: @Sendable () async -> Void = {
        _ = try? await Call.stream(forwarding: .never, client: "editor") { try await filesystem.put("/small", [1]) }
      }
      site.siteGate.beforeAnswer.withLock { $0 = write }
      try await upload.append(data)
      site.siteGate.beforeAnswer.withLock { $0 = nil }
      #expect(try #require(upload.stored).version.rawValue >= 14)
      _ = try await upload.finish(modified: nil)
      #expect(try await Data(filesystem.get("/site/file")) == Data(data))
    }
  }

  @Test("A size that exceeds a storage-only site's quota is refused before any commit")
  func announcedAtSite() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      try await site.site.quotas.setQuota(ofOwner: path("/owner"), limit: 8 << 20)
      while site.site.store.hasUncountedQuotas { try await site.site.quotas.countNextInodesForQuotas() }
      func put(_ name: String) async throws {
        var upload = try await Self.begin(name, site.rootFilesystem)
        upload.announcedByteCount = 5 << 20
        try await upload.append(Self.bytes(5 << 20))
        _ = try await upload.finish(modified: nil)
      }
      try await put("/site/first")
      let before = site.siteGate.passed
      let error = await #expect(throws: FilesystemError.self) { try await put("/site/second") }
      #expect(String(describing: error).contains("quotaExceeded") && site.siteGate.passed == before)
    }
  }

  @Test("A commit overlaps others only within the window, and if it will not overtake them")
  func overlap() {
    var overlap = CommitOverlap()
    let (near, far) = (Self.plan(window: 800), Self.plan(window: 800, roundTrip: 100_000_000))
    func permitted() -> [Int] {
      [10, 80, 900].filter { overlap.permits(byteCount: $0, far) }
    }
    #expect(permitted() == [10, 80, 900])
    let first = overlap.begin(byteCount: 80)
    #expect(permitted() == [80])
    overlap.noteInLog(first)
    #expect(permitted() == [10, 80])
    let second = overlap.begin(byteCount: 80)
    #expect(!overlap.permits(byteCount: 80, near))
    overlap.endOldest()
    #expect(permitted() == [])
    overlap.noteInLog(second)
    overlap.noteFailure()
    #expect(permitted() == [])
    overlap.endOldest()
    overlap.noteInLog(overlap.begin(byteCount: 80))
    #expect(permitted() == [10, 80])
  }

  @Test("Adjacent writes to an open file share a commit, and each is applied once", arguments: [8_192, 10_240])
  func joinedWrites(size: Int) async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let process = OpenFilesTests.Process(filesystem)
      let address: String = try await process.make("/file").address
      let order: WriteDependencies = try process.files.findOpenFile(address, for: InProcessDomain.owner).file.writes
      let data: [UInt8] = Self.bytes(4 * size)
      // A slow first write rules out joining.
      try await eventually {
        let session: [UInt8] = try await filesystem.openSession(owner: path("/owner"))
        let ids: [OperationID] = (1...4).map { OperationID(session: session, sequence: $0) }
        @Sendable func write(_ number: Int, follows: Bool = true) async throws -> Version {
          var request: OperationContext = filesystem.asOwner
          request.operation = ids[number]
          return try await process.files.write(
            data[number * size..<(number + 1) * size], to: address, at: UInt64(number * size),
            after: follows ? ids[number - 1] : nil, request
          ).version
        }
        let first: Version = try await write(0, follows: false)
        order.begin(ids[1])
        defer { order.end(ids[1]) }
        async let third: Version = write(2)
        try await eventually { order.successor(of: ids[1]) != nil }
        async let fourth: Version = write(3)
        try await eventually { order.successor(of: ids[2]) != nil }
        let versions: [Version] = try await [write(1), third, fourth]
        #expect(try await write(2, follows: false) == versions.last)
        #expect(try await filesystem.get("/file") == data)
        return versions.allSatisfy { $0 == first.next }
      }
      await process.end()
    }
  }
}
