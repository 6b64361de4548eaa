// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import Support
internal import SwiftProtobuf
internal import Transport
package import Trust

/// Holds leases at the leader of one cluster: renews them, passes recalls to a cache, and follows the leader.
///
/// The stream is open only while the cache is in use. After it breaks, the holder opens another one with the same id,
/// so that changes need not wait until its leases have expired.
package final class LeaseHolder: Sendable {
  private struct State {
    var id = LeaseHolder.makeID()
    var isWanted = false
    /// Whether the leases must end, and the holder get another id.
    var mustRestart = false
    /// The present stream's requests; nil without a stream.
    var stream: LeaseRequestQueue?
    var user: (any LeaseUser)?
  }

  /// The id for the operation that this task performs within ``withOwnChange(forgetting:_:)``.
  @TaskLocal static var idForOwnChange: Data?
  /// The files whose descriptions the holder has forgotten for that operation.
  @TaskLocal static var forgottenFiles: [FileID] = []

  static let renewalInterval = Duration.seconds(1)
  /// The holder stops using its leases this much earlier than the leader expects, because clocks run at different
  /// speeds, and the kernel rounds its times up.
  static let safetyMargin = Duration.milliseconds(250)
  /// The pause after a cluster has refused leases.
  private static let pauseAfterRefusal = Duration.seconds(5)
  /// The first and the longest pause after a stream has broken.
  private static let retryPauses = Duration.milliseconds(10)...Duration.seconds(1)
  /// The random pause after a working stream has broken. An election takes about 100 ms, and the calls of many holders
  /// would delay it.
  private static let millisecondsAfterInterruption = 110...250
  /// How long the end of the program waits for the leader.
  private static let shutdownTimeout = Duration.seconds(1)

  let client: Client
  private let directory: TreePath
  private let state = Mutex(State())
  private let wishes: AsyncStream<Void>
  private let wish: AsyncStream<Void>.Continuation

  /// - Parameter directory: selects the cluster. The caller must be permitted to list it.
  package init(_ client: Client, at directory: TreePath) {
    (self.client, self.directory) = (client, directory)
    (self.wishes, self.wish) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  }

  private static func makeID() -> Data { Data((0..<16).map { _ in UInt8.random(in: .min ... .max) }) }

  var id: Data { self.state.withLock { $0.id } }

  /// Opens the stream unless it is open. Returns at once.
  package func want() {
    let wasWanted = self.state.withLock { state in
      defer { state.isWanted = true }
      return state.isWanted
    }
    if !wasWanted { self.wish.yield() }
  }

  /// Ends all leases, and continues with another id. Call this if an own change may still be applied after it has
  /// failed, because the leader would not recall its data.
  package func restart() {
    self.state.withLock { state in
      state.mustRestart = true
      return state.stream
    }?.end()
  }

  /// Whether the present leader omits the recalls of descriptions that an own change has forgotten.
  package var sparesForgottenFiles: Bool { self.state.withLock { $0.stream }?.sparesForgottenFiles ?? false }

  /// Performs one change, for which the leader need not send this holder recalls of names or absent names.
  ///
  /// - Parameter files: at most eight files whose descriptions need no recall either. The cache must have forgotten
  ///   them, and must not accept them until this method returns.
  package func withOwnChange<Value>(forgetting files: [FileID] = [], _ change: () async throws -> Value) async throws
    -> Value
  {
    for file in files { await self.state.withLock { $0.user }?.finish(.description(file, in: [])) }
    return try await Self.$forgottenFiles.withValue(files) {
      try await Self.$idForOwnChange.withValue(self.id, operation: change)
    }
  }

  /// Keeps the leases until the task is cancelled, and gives them back then. Call this once.
  package func run(for user: any LeaseUser) async {
    self.state.withLock { $0.user = user }
    defer { self.state.withLock { $0.user = nil } }
    // The stream outlives the cancellation, to tell the leader.
    let holding = Task(executorPreference: self.client.core.executor) { await self.holdWheneverWanted(for: user) }
    while (try? await Task.sleep(for: .seconds(3_600))) != nil {}
    self.wish.finish()
    self.restart()
    let hasStream = self.state.withLock { $0.stream != nil }
    let timeout = Task {
      if hasStream { try? await Task.sleep(for: Self.shutdownTimeout) }
      holding.cancel()
    }
    await holding.value
    timeout.cancel()
  }

  private func holdWheneverWanted(for user: any LeaseUser) async {
    for await _ in self.wishes {
      let pause = await self.hold(for: user)
      self.state.withLock { ($0.id, $0.mustRestart) = (Self.makeID(), false) }
      if pause > .zero { try? await Task.sleep(for: pause) }
      self.state.withLock { $0.isWanted = false }
    }
  }

  /// Holds leases with one id, over any number of streams. Returns the pause before the next id may be used.
  private func hold(for user: any LeaseUser) async -> Duration {
    var backoff = Backoff(from: Self.retryPauses.lowerBound, to: Self.retryPauses.upperBound)
    while !Task.isCancelled {
      let start = ContinuousClock.now
      do {
        switch try await self.holdOverStream(for: user) {
        case .released: return .zero
        case .refused: return Self.pauseAfterRefusal
        case .closed: break
        case .interrupted:
          try? await Task.sleep(for: .milliseconds(Int.random(in: Self.millisecondsAfterInterruption)))
          continue
        }
      } catch {
        guard let failure = try? BlocktreeError(thrown: error) else { break }
        guard failure.isTransient || failure.code == .deadlineExceeded else {
          // The leader must know the id for as long as copies of the data exist.
          await user.finish(.everything)
          return Self.pauseAfterRefusal
        }
      }
      if ContinuousClock.now - start > Self.retryPauses.upperBound { backoff.reset() }
      try? await backoff.sleep()
    }
    return .zero
  }

  private func holdOverStream(for user: any LeaseUser) async throws -> LeaseRequestQueue.Outcome {
    try await self.client.core.performRouted(self.directory.description, timeout: nil, isMutation: false) { attempt in
      let (path, cluster) = (attempt.path, attempt.cluster)
      return try await attempt.call { connection, options in
        let renews: Bool = self.state.withLock { !$0.mustRestart }
        let queue = LeaseRequestQueue(holder: self.id, path: path, user: user, renews: renews)
        let mustRestart = self.state.withLock { state in
          state.stream = queue
          return state.mustRestart
        }
        if mustRestart { queue.end() }
        defer {
          self.state.withLock { $0.stream = nil }
          queue.close()
        }
        do { return try await Self.exchange(queue, with: cluster, over: connection, options) } catch {
          // The caller of this closure would retry at once.
          guard queue.hasHadLeases, !Task.isCancelled else { throw error }
          return .interrupted
        }
      }
    }
  }

  private static func exchange(
    _ queue: LeaseRequestQueue, with cluster: ClusterCaller, over connection: NodeConnection, _ options: CallOptions
  ) async throws -> LeaseRequestQueue.Outcome {
    try await connection.filesystem.holdLeases(options: options) { writer in
      for await request in queue.requests { try await writer.write(request) }
    } onResponse: { response in
      defer { queue.close() }
      return try await cluster.withPeriodicHealthChecks(over: connection) {
        try await withThrowingTaskGroup(of: Void.self) { group in
          group.addTask { await queue.renewRegularly() }
          defer { group.cancelAll() }
          for try await message in response.messages {
            // Followers serve reads, too, but grant no leases.
            if message.leaseMs > 0 { cluster.processes.preferLeader(connection.peer.path) }
            try queue.handle(message)
          }
          return queue.outcome
        }
      }
    }
  }
}
