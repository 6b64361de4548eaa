// SPDX-License-Identifier: Apache-2.0

import Foundation
import Logging
import Node
import Synchronization
import TestSupport

/// A node that runs in the test's own process, as it would in `btnode run`.
struct EmbeddedNode: RunningNode {
  private final class Log: Sendable {
    let bytes = Mutex<[UInt8]>([])
  }

  let directory: NodeDirectory
  private let log = Log()
  private let end = StopOrRestartRequest()
  private let readiness: AsyncStream<Void>
  private let task: Task<Void, any Error>

  /// Starts the node. The caller must call ``stop()``.
  init(_ directory: NodeDirectory, environment: [String: String]) throws {
    let configuration = try NodeConfiguration(
      flags: [:], environment: EventLoops.added(to: environment), file: nil, directory: directory)
    let logger = Logger(label: "test") { [log = self.log] _ in
      LineLogHandler(level: .info, format: .text) { line in log.bytes.withLock { $0 += line } }
    }
    let (readiness, ready) = AsyncStream.makeStream(of: Void.self)
    self.directory = directory
    self.readiness = readiness
    self.task = Task { [end = self.end] in
      defer { ready.finish() }
      try await Node(directory, configuration, logger: logger).run(until: end) { _ in ready.yield() }
    }
  }

  var logText: String { String(decoding: self.log.bytes.withLock { $0 }, as: UTF8.self) }

  func waitUntilReady() async throws {
    for await _ in self.readiness { return }
    throw TestError("\(self.directory.path) did not become ready")
  }

  func stop() async throws {
    self.end.request(.stop)
    try await withTaskCancellationHandler {
      try await self.task.value
    } onCancel: {
      self.task.cancel()
    }
  }
}
