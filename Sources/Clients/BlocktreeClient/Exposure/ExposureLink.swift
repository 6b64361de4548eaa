// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Keeps a server exposed at one process: opens a reverse connection, registers it, and does so again when it ends.
///
/// A silent connection gets a successor long before it times out. It may only be slow, so its running calls continue.
final class ExposureLink: Sendable {
  private struct State {
    var process: FoundProcess
    var health: ServerHealth = .down
    /// Feeds the calls of `Expose` for the connections that have no registered successor.
    var reports: [LinkToken: AsyncStream<ServerHealth>.Continuation] = [:]
    /// The connection whose state is reported; nil once it is silent.
    var currentToken: LinkToken?
    /// The present reverse connection, and former ones that still have calls.
    var connections: [ExposingConnection] = []
    /// The attempts that have ended since the process last answered.
    var failureCount: Int = 0

    func sendHealth() { for stream in self.reports.values { stream.yield(self.health) } }

    /// Turns new calls away from all other connections.
    mutating func retireConnections(except token: LinkToken) -> [ExposingConnection] {
      let retired: [ExposingConnection] = self.connections.filter { $0.token != token && self.reports[$0.token] != nil }
      for connection in retired { self.reports.removeValue(forKey: connection.token)?.yield(.stopping) }
      return retired
    }
  }

  /// The failures in a row that get a short pause, because the process is probably restarting.
  private static let quickAttemptCountMax: Int = 300
  /// The silence on a local network after which a connection gets a successor.
  private static let silenceMax: Duration = .milliseconds(3_500)
  /// With this many open connections, a silent one gets no successor before it ends.
  private static let connectionCountMax: Int = 4

  private let name: ExposedName
  private let allowed: [String]
  private let backend: ProxyBackend
  private let report: @Sendable (ExposureProgress.LinkState) -> Void
  private let state: Mutex<State>

  init(
    _ name: ExposedName, at process: FoundProcess, allowed: [String], backend: ProxyBackend,
    report: @escaping @Sendable (ExposureProgress.LinkState) -> Void
  ) {
    self.name = name
    self.allowed = allowed
    self.backend = backend
    self.report = report
    self.state = Mutex(State(process: process))
  }

  /// The open reverse connections.
  var connections: [ExposingConnection] { self.state.withLock { $0.connections } }

  /// Sets the addresses for the next dial.
  func update(_ process: FoundProcess) { self.state.withLock { $0.process = process } }

  func setHealth(_ health: ServerHealth) {
    self.state.withLock { state in
      if exchange(&state.health, with: health) != health { state.sendHealth() }
    }
  }

  /// Runs until the task is cancelled, which also ends the running calls.
  func run() async throws {
    defer { for connection in self.connections { connection.close(within: .zero) } }
    async let _ = self.exposeUntilStopping()
    while true {
      try await Task.sleep(for: ServerHealth.reportInterval)
      self.state.withLock { $0.sendHealth() }
    }
  }

  private func exposeUntilStopping() async throws {
    try await withThrowingDiscardingTaskGroup { attempts in
      while self.state.withLock({ $0.health != .stopping }) {
        let (outcome, end) = AsyncThrowingStream.makeStream(of: Void.self)
        attempts.addTask {
          do {
            try await self.exposeOnce(whenSilent: { end.finish() })
            end.finish(throwing: BlocktreeError(code: .unavailable, message: "the connection has ended"))
          } catch {
            end.finish(throwing: error)
          }
        }
        do { for try await _ in outcome {} } catch { try await self.pause(after: BlocktreeError(thrown: error)) }
        try Task.checkCancellation()
      }
    }
  }

  private func pause(after failure: BlocktreeError) async throws {
    try Task.checkCancellation()
    self.report(.failed(failure))
    let isQuick: Bool = self.state.withLock { state in
      state.failureCount += 1
      return state.failureCount <= Self.quickAttemptCountMax
    }
    try await Task.sleep(for: isQuick && failure.isWorthWaiting ? .milliseconds(100) : .seconds(1))
  }

  private func exposeOnce(whenSilent: @escaping @Sendable () -> Void) async throws {
    let (client, shared) = (self.name.client, try await self.name.connection(to: self.state.withLock { $0.process }))
    try await self.name.requireProof(at: shared)
    // A node that is still joining would only close the reverse connection. Other errors concern callers, not hosts.
    do { try await self.name.check(at: shared) } catch is RPCError {}
    // The client closes its shared connections after a few late answers, which would end the running calls.
    let control: NodeConnection = try await client.core.shared.dialer.performHandshake(
      client.byteStream(to: shared.peer.path, refresh: false), authority: "process", expecting: shared.peer.path,
      kind: shared.kind)
    defer { control.close() }
    async let _ = control.run()
    try await self.name.requireProof(at: control)
    let connection = try await ExposingConnection(
      client.byteStream(to: control.peer.path, refresh: false), to: control.peer.path, keyID: control.peer.keyID,
      client.core.shared.dialer, backend: self.backend)
    defer {
      // A stopping process ends the registration first, and lets the running calls finish.
      let isVoid: Bool = client.core.shared.trust.current.isVoid(control.peer)
      connection.close(within: isVoid ? .zero : TransportLimits().drainTimeout)
    }
    self.state.withLock { state in
      state.connections.append(connection)
      state.currentToken = connection.token
    }
    connection.whenClosed { self.state.withLock { $0.connections.removeAll { $0.token == connection.token } } }
    async let _ = self.watch(connection, beside: control, whenSilent: whenSilent)
    try await race {
      try await self.register(connection.token, over: control)
    } against: {
      try await connection.waitUntilClosed()
    }
  }

  private func watch(
    _ connection: ExposingConnection, beside control: NodeConnection, whenSilent: @Sendable () -> Void
  ) async throws {
    repeat {
      try await connection.waitForSilence(of: control.patience(Self.silenceMax))
      // These have probably been dropped, too. The next attempt must not wait for them.
      for other in self.name.client.core.shared.pool.connections where other.peer.path == control.peer.path {
        other.beginGracefulShutdown()
      }
    } while self.connections.count >= Self.connectionCountMax
    self.state.withLock { $0.currentToken = nil }
    whenSilent()
  }

  private func register(_ token: LinkToken, over control: NodeConnection) async throws {
    let (reports, continuation) = AsyncStream.makeStream(of: ServerHealth.self, bufferingPolicy: .bufferingNewest(1))
    self.state.withLock { state in
      state.reports[token] = continuation
      continuation.yield(state.health)
    }
    defer { self.state.withLock { $0.reports[token] = nil } }
    try await Blocktree_V1_ExposureService.Client(wrapping: control.client).expose { writer in
      for await health in reports {
        try await writer.write(
          .with {
            $0.service = self.name.service
            $0.token = Data(token.bytes)
            $0.allowed = self.allowed
            $0.isPaused = !health.takesCalls
            $0.health = .init(health)
          })
      }
    } onResponse: { response in
      for try await answer in response.messages {
        let retired: [ExposingConnection]? = self.state.withLock { state in
          guard state.currentToken == token else { return nil }
          state.failureCount = 0
          return state.retireConnections(except: token)
        }
        guard let retired else { continue }
        for connection in retired { connection.closeWhenIdle() }
        self.report(answer.isPaused ? .paused : .serving)
      }
    }
  }
}

extension Blocktree_V1_ExposeRequest.Health {
  fileprivate init(_ health: ServerHealth) {
    self =
      switch health {
      case .serving: .serving
      case .late: .late
      case .notServing: .notServing
      case .down: .down
      case .stopping: .stopping
      }
  }
}
