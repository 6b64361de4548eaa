// SPDX-License-Identifier: Apache-2.0

import Foundation
import Logging
import Node
import Synchronization
import TestSupport
import Testing

/// A node that runs in the test's own process, as it would in `btnode run`.
struct EmbeddedNode: Sendable {
  private final class Log: Sendable {
    let bytes = Mutex<[UInt8]>([])
  }

  let directory: NodeDirectory
  private let log = Log()
  private let end = StopOrRestartRequest()
  private let readiness: AsyncStream<Void>
  private let task: Task<Void, any Error>

  /// Starts the node. The caller must call ``stop()``.
  init(_ directory: NodeDirectory, environment: [String: String]) async throws {
    try await Self.waitUntilUnlocked(directory)
    let configuration = try NodeConfiguration(
      flags: [:], environment: environment, file: nil, directory: directory)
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

  /// A program that another test starts shares all descriptors until its `exec`. So the lock of the directory's
  /// creation, or of an earlier run, can outlast its `close`.
  private static func waitUntilUnlocked(_ directory: NodeDirectory) async throws {
    try await eventually("\(directory.path) is not locked") {
      let lock = open(directory.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
      guard lock >= 0 else { throw TestError("cannot open \(directory.path): errno \(errno)") }
      defer { close(lock) }
      // Unlock before closing, because such a program can share this descriptor, too.
      return flock(lock, LOCK_EX | LOCK_NB) == 0 && flock(lock, LOCK_UN) == 0
    }
  }

  var logText: String { String(decoding: self.log.bytes.withLock { $0 }, as: UTF8.self) }

  /// Waits until the node serves. Call this only once.
  func waitUntilReady() async throws {
    for await _ in self.readiness { return }
    throw TestError("\(self.directory.path) did not become ready")
  }

  /// Stops the node as SIGTERM does. Records an issue if it ends with an error, or has logged an internal fault.
  func stop() async {
    self.end.request(.stop)
    let result = await withTaskCancellationHandler {
      await self.task.result
    } onCancel: {
      self.task.cancel()
    }
    if case .failure(let error) = result { Issue.record(error, "\(self.logText.suffix(4_000))") }
    let faults = self.logText.split(separator: "\n").filter { $0.contains("fault in a call") }
    #expect(faults.isEmpty, "\(self.directory.path): \(faults.joined(separator: "\n"))")
  }
}
