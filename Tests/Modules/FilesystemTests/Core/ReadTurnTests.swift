// SPDX-License-Identifier: Apache-2.0

import Actors
import BlocktreeSchema
import Foundation
import Inodes
import NIOCore
import NIOPosix
import Sectors
import SwiftProtobuf
import Synchronization
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@testable import Filesystem

@Suite("Expensive reads take turns")
struct ReadTurnTests {
  private static let fileCount = 40
  private static let owner = InProcessDomain.owner
  private static let notServing = FilesystemError.sector(.notServing)
  private static let listing = Blocktree_V1_ListRequest.with { ($0.path, $0.withInfo) = ("/many", true) }

  private func withHandler(_ body: (FilesystemServiceHandler) async throws -> Void) async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/many")
      for index in 0..<Self.fileCount { try await filesystem.put("/many/\(index)", [1]) }
      try await body(
        FilesystemServiceHandler(
          filesystem.parts, OpenFiles(filesystem.parts, in: ActorRuntime(process: "/node1")),
          introduction: .init(rootCertificate: [], startFrom: { [] })))
    }
  }

  @Test("An abandoned listing, search or download throws, and small reads take no turn")
  func abandoned() async throws {
    try await self.withHandler { handler in
      try await handler.filesystem.put("/large", [UInt8](repeating: 1, count: 200_000))
      let abandonment = CallAbandonment()
      let request = Blocktree_V1_FindEntriesRequest.with { ($0.path, $0.subject) = ("/", .credentials) }
      var search = try await EntrySearch(request, handler.parts.listings, for: Self.owner, abandonment: abandonment)
      abandonment.abandon()
      await #expect(throws: Self.notServing) { try await search.page() }
      await #expect(throws: Self.notServing) {
        try await handler.list(Self.listing, Invocation(caller: Self.owner, abandonment: abandonment))
      }
      await #expect(throws: Self.notServing) {
        try await handler.readInOneMessage(
          .with { $0.path = "/large" }, Invocation(caller: Self.owner, abandonment: abandonment))
      }
      var short = Self.listing
      short.pageSize = 5
      #expect(
        try await handler.list(short, Invocation(caller: Self.owner, abandonment: abandonment)).entries.count == 5)
      #expect(
        try await handler.readInOneMessage(
          .with { $0.path = "/many/0" }, Invocation(caller: Self.owner, abandonment: abandonment)
        ).data == Data([1]))
      let dropped = handler.filesystem.overload.droppedReads.load(ordering: .relaxed)
      #expect(dropped == 0, "Reads that have not waited are no sign of overload")
    }
  }

  @Test("A listing that is abandoned while it waits throws, and the rest of a burst is answered completely")
  func burst() async throws {
    try await self.withHandler { handler in
      let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
      let counts = handler.filesystem.overload
      let entryCounts = await Task(executorPreference: EventLoopExecutor(group.next())) {
        // Two steps fill a pool of one thread, so all listings must wait.
        let step = ReadStep(of: nil, hasBegun: false, abandonment: nil, computesOnEventLoop: false, poolThreadCount: 1)
        let blocking = [step.turnIfFree(), step.turnIfFree()]
        let abandonment = CallAbandonment()
        async let dropped = try? handler.list(Self.listing, Invocation(caller: Self.owner, abandonment: abandonment))
          .entries.count
        // Yielding sees the listing wait even if this thread is too slow for a timer.
        let end = ContinuousClock.now + .seconds(30)
        while counts.waitingReads.load(ordering: .relaxed) == 0, ContinuousClock.now < end { await Task.yield() }
        // Block the loop, so that the listing waits long enough to count as dropped.
        usleep(60_000)
        abandonment.abandon()
        for turn in blocking { turn?.end() }
        var entryCounts: [Int?] = [await dropped]
        await withTaskGroup(of: Int?.self) { tasks in
          for _ in 0..<50 {
            tasks.addTask { try? await handler.list(Self.listing, Invocation(caller: Self.owner)).entries.count }
          }
          for await count in tasks { entryCounts.append(count) }
        }
        return entryCounts
      }.value
      try await group.shutdownGracefully()
      let (waiting, dropped) = (
        counts.waitingReads.load(ordering: .relaxed), counts.droppedReads.load(ordering: .relaxed)
      )
      #expect(entryCounts == [nil] + [Int?](repeating: Self.fileCount, count: 50))
      #expect(waiting == 0 && dropped == 1)
    }
  }
}
