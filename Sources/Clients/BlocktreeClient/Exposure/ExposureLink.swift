// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import Support
internal import SwiftProtobuf
private import Synchronization
internal import Transport
internal import Trust

/// Keeps a server exposed at one process: opens a reverse connection, registers it, and does so again when it ends.
final class ExposureLink: Sendable {
  private struct State {
    var process: FoundProcess
    var isPaused: Bool = true
    /// Feeds the running call of `Expose`.
    var pauses: AsyncStream<Bool>.Continuation?
    var connection: ExposingConnection?
  }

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

  /// The latest reverse connection, which may have closed.
  var connection: ExposingConnection? { self.state.withLock { $0.connection } }

  /// Sets the addresses for the next dial.
  func update(_ process: FoundProcess) { self.state.withLock { $0.process = process } }

  func setPaused(_ isPaused: Bool) {
    self.state.withLock { state in
      if state.isPaused != isPaused { state.pauses?.yield(isPaused) }
      state.isPaused = isPaused
    }
  }

  /// Runs until the task is cancelled, which also ends the running calls.
  func run() async throws {
    var backoff = Backoff(from: .milliseconds(100), to: .seconds(1))
    while true {
      var failure = BlocktreeError(code: .unavailable, message: "the connection has ended")
      do { try await self.exposeOnce() } catch { failure = try BlocktreeError(thrown: error) }
      try Task.checkCancellation()
      self.report(.failed(failure))
      try await backoff.sleep()
    }
  }

  private func exposeOnce() async throws {
    let (client, control) = (self.name.client, try await self.name.connection(to: self.state.withLock { $0.process }))
    // An earlier release would only close the reverse connection. Other errors concern callers, not hosts.
    do { try await self.name.check(at: control) } catch is RPCError {}
    let connection = try await ExposingConnection(
      client.byteStream(to: control.peer.path, refresh: false), to: control.peer.path, client.core.shared.dialer,
      backend: self.backend)
    defer { connection.close(within: .zero) }
    self.state.withLock { $0.connection = connection }
    try await race {
      try await self.register(connection.token, over: control)
      // The process is stopping, and lets the running calls finish.
      try await connection.waitUntilClosed()
    } against: {
      try await connection.waitUntilClosed()
    }
  }

  private func register(_ token: LinkToken, over control: NodeConnection) async throws {
    let (pauses, continuation) = AsyncStream.makeStream(of: Bool.self, bufferingPolicy: .bufferingNewest(1))
    self.state.withLock { state in
      state.pauses = continuation
      continuation.yield(state.isPaused)
    }
    try await Blocktree_V1_ExposureService.Client(wrapping: control.client).expose { writer in
      for await isPaused in pauses {
        try await writer.write(
          .with {
            $0.service = self.name.service
            $0.token = Data(token.bytes)
            $0.allowed = self.allowed
            $0.isPaused = isPaused
          })
      }
    } onResponse: { response in
      for try await answer in response.messages { self.report(answer.isPaused ? .paused : .serving) }
    }
  }
}
