// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport

extension FileLoads {
  private static let watchedFileCount = 200
  private static let watchTimeout = Duration.seconds(120)

  /// Watches a directory until it is cancelled. It reports the paths of changes, and first an empty list.
  private typealias Watcher =
    @Sendable (_ directory: String, _ report: @escaping @Sendable ([String]) -> Void)
    async throws -> Void

  /// Measures a watch of the client library, which watches at the leader.
  func measureWatch(_ figures: inout Figures) async throws {
    try await self.measureWatch(as: "watch", &figures) { directory, report in
      try await withClient(self.client.profile) { watcher in
        try await watcher.watch(directory) { report($0.events.map(\.path)) }
      }
    }
  }

  /// Measures a watch at a member that does not lead. It uses plain gRPC, because the library would go to the leader.
  func measureWatch(atMember member: Int, of site: BlocktreeCluster, _ figures: inout Figures) async throws {
    try await self.measureWatch(as: "watch.follower", &figures) { directory, report in
      let request = Blocktree_V1_WatchRequest.with {
        $0.path = directory
        $0.anyMember = true
      }
      try await site.withConnection(to: member) { connection in
        try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client).watch(request) { response in
          for try await message in response.messages { report(message.events.map(\.path)) }
        }
      }
    }
  }

  /// Creates files one after the other, and measures how long after each answer the watcher learns of the file.
  private func measureWatch(as name: String, _ figures: inout Figures, _ watch: @escaping Watcher) async throws {
    let directory = "\(self.directory)/watched"
    try await self.client.makeDirectory(directory)
    let bytes = PseudorandomData.bytes(Self.smallByteCount)
    let files = (0..<Self.watchedFileCount).map { "file-\($0)" }
    let (reports, report) = AsyncStream.makeStream(of: (paths: [String], time: ContinuousClock.Instant).self)
    var delays: [Double] = []
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        defer { report.finish() }
        try await watch(directory) { report.yield(($0, .now)) }
      }
      group.addTask {
        defer { report.finish() }
        try await Task.sleep(for: Self.watchTimeout)
        throw BenchFailure("the watch did not report all files")
      }
      defer { group.cancelAll() }
      var pending = reports.makeAsyncIterator()
      // The first report says that the watch has begun.
      _ = await pending.next(isolation: #isolation)
      for file in files {
        _ = try await self.client.writeBytes(bytes, to: "\(directory)/\(file)", .create)
        let answered = ContinuousClock.now
        while true {
          guard let (paths, time) = await pending.next(isolation: #isolation) else {
            try await group.next()
            throw BenchFailure("the watch has ended")
          }
          guard paths.contains(where: { $0.hasSuffix(file) }) else { continue }
          delays.append(max(.zero, time - answered) / .milliseconds(1))
          break
        }
      }
    }
    delays.sort()
    figures.add("\(name).p50", delays[delays.count / 2], "ms")
    figures.add("\(name).p99", delays[delays.count * 99 / 100], "ms")
    for file in files { try await self.client.remove("\(directory)/\(file)") }
    try await self.client.remove(directory, .directory)
  }
}
