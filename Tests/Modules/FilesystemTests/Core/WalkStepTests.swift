// SPDX-License-Identifier: Apache-2.0

import Inodes
import NIOCore
import NIOPosix
import SectorStore
import Sectors
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@testable import Filesystem

@Suite("Pausing and cancelling walks")
struct WalkStepTests {
  private static let cancelled = FilesystemError.taskStopped

  /// Runs `body` with the directory `/tree/below`, which has a file, and a removed directory in `/tree`.
  private func withTree(_ body: (Filesystem) async throws -> Void) async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 86_400)
      _ = try await filesystem.setAttributes(.root, follow: true, change, filesystem.asOwner)
      for directory in ["/tree", "/tree/below", "/tree/old"] { try await filesystem.makeDirectory(directory) }
      for file in ["/tree/below/file", "/tree/old/file"] { try await filesystem.put(file, [1]) }
      try await filesystem.remove(path("/tree/old"), expecting: .any, keeping: .withContents, filesystem.asOwner)
      try await body(filesystem)
    }
  }

  private static func cancelThisTask() { withUnsafeCurrentTask { $0?.cancel() } }

  private static func inCancelledTask<Value: Sendable>(
    _ body: @escaping @Sendable () async throws -> Value
  ) async throws -> Value {
    try await Task {
      Self.cancelThisTask()
      return try await body()
    }.value
  }

  @Test("A scan that is cancelled after its last page throws instead of ending")
  func cancelledScan() async throws {
    try await self.withTree { filesystem in
      let task = Task {
        var scan = DirectoryScan(filesystem.homeDirectory)
        #expect(try await filesystem.nextPage(of: &scan) != nil && scan.isDone)
        Self.cancelThisTask()
        _ = try await filesystem.nextPage(of: &scan)
      }
      await #expect(throws: Self.cancelled) { try await task.value }
    }
  }

  @Test("Cancelled walks throw, even those that skip damaged entries")
  func cancelledWalks() async throws {
    try await self.withTree { filesystem in
      let place = try await filesystem.resolvedPath(of: path("/tree"), for: InProcessDomain.owner, follow: false)
      await #expect(throws: Self.cancelled) {
        try await Self.inCancelledTask {
          try await RemovalRights(filesystem: filesystem).requireContentsRemovable(
            at: place, for: InProcessDomain.owner)
        }
      }
      await #expect(throws: Self.cancelled) {
        try await Self.inCancelledTask {
          var shortage = Shortage()
          shortage.set(.disk, missing: 1)
          let maker = RoomMaker(keeper: filesystem.trashKeeper, generation: .root, timeout: .seconds(600))
          var search = EvictionSearch(maker, for: shortage, writer: nil)
          _ = try await search.run()
        }
      }
      let store = try #require(filesystem.member).store
      let marked = try await Self.inCancelledTask { try await MarkedDirectories(store) }
      #expect(marked.mustEnter(.max))
    }
  }

  @Test("A cancelled task still examines a removed directory, because a batch may need its space")
  func cancelledBatch() async throws {
    try await self.withTree { filesystem in
      var shortage = Shortage()
      shortage.set(.disk, missing: 1)
      let maker = RoomMaker(keeper: filesystem.trashKeeper, generation: .root, timeout: .seconds(600))
      var search = EvictionSearch(maker, for: shortage, writer: nil)
      var candidates = try await search.run()
      let oldest = candidates[.allItems]?.takeOldest()
      let item = try #require(oldest)
      let fileCount = try await Self.inCancelledTask { () -> Int in
        var examiner = EvictionExaminer(
          filesystem, for: RoomRequest(writer: nil, reach: .allItems), until: .now + .seconds(600))
        let outcome = try await examiner.examine(item, checksRights: false)
        guard case .present(_, let contents) = outcome else { return 0 }
        return contents.files.count
      }
      #expect(fileCount == 2)
    }
  }

  @Test("The event loop reads a socket during a walk through cached directories")
  func socketIsRead() async throws {
    let loops = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    defer { loops.shutdownGracefully { _ in } }
    try await self.withTree { filesystem in
      let loop = loops.next()
      let accepted = loop.makePromise(of: (any Channel).self)
      let listener = try await ServerBootstrap(group: loop).childChannelInitializer { channel in
        accepted.succeed(channel)
        return channel.eventLoop.makeSucceededVoidFuture()
      }.bind(host: "127.0.0.1", port: 0).get()
      let client = try await ClientBootstrap(group: loop).connect(to: #require(listener.localAddress)).get()
      let peer = try await accepted.futureResult.get()
      let walk = Task(executorPreference: EventLoopExecutor(loop)) {
        // The leader then reads without waiting for Raft.
        try await filesystem.role.confirmingReads { () async throws(FilesystemError) -> Bool in
          var warming = DirectoryScan(filesystem.homeDirectory)
          _ = try await filesystem.nextPage(of: &warming)
          // The client notices this only when the event loop reads its socket.
          peer.close(promise: nil)
          for _ in 0..<200_000 where client.isActive {
            var scan = DirectoryScan(filesystem.homeDirectory)
            _ = try await filesystem.nextPage(of: &scan)
          }
          return !client.isActive
        }
      }
      #expect(try await walk.value)
    }
  }
}
