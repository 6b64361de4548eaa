// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
private import Support
internal import Transport
private import Trust

/// Calls with much data of open files. Only a few run at a time for each process, so that too many do not share a slow
/// connection. If possible, they use a separate connection, so that small calls need not wait.
final class LargeCallScheduler: Sendable {
  enum Direction {
    case sending
    case receiving
  }

  private struct ConnectionState {
    let connection: NodeConnection
    let sending: CallGate = CallGate(countMax: LargeCallScheduler.writeCountMax)
    let receiving: CallGate = CallGate(counts: LargeCallScheduler.readCounts)
    /// Whether a separate connection was requested. Reset when that connection closes, if it was open for a while. Not
    /// reset after a failed attempt, so that not every large call repeats it.
    var hasRequestedCompanion = false
  }

  /// Writes at a time: enough to keep a fast connection busy.
  private static let writeCountMax: Int = 5
  /// Reads at a time. They are smaller than writes, so a long link needs more.
  private static let readCounts: ClosedRange<Int> = 5...16
  /// A separate connection that closes sooner is not replaced.
  private static let replacedCompanionLifetimeMin = Duration.seconds(10)

  private let dialer: Dialer
  private let connectionStates = Mutex<[ObjectIdentifier: ConnectionState]>([:])
  private let companionRequests: AsyncStream<NodeConnection>
  private let companionRequestContinuation: AsyncStream<NodeConnection>.Continuation

  /// - Parameter dialer: opens the separate connections.
  init(_ dialer: Dialer) {
    self.dialer = dialer
    // Needs no limit of its own, because the number of connections is limited.
    (self.companionRequests, self.companionRequestContinuation) = AsyncStream.makeStream(of: NodeConnection.self)
  }

  /// Maintains the separate connections until the task is cancelled.
  func run() async {
    await withDiscardingTaskGroup { group in
      for await connection in self.companionRequests { group.addTask { await self.runCompanion(connection) } }
    }
  }

  /// Makes a call to the process at the other end of a connection.
  ///
  /// - Parameter usesCompanion: whether to use a separate connection.
  func perform<Answer: Sendable>(
    _ direction: Direction, over connection: NodeConnection, usesCompanion: Bool, _ options: CallOptions,
    _ call: @escaping @Sendable (NodeConnection, CallOptions) async throws -> Answer
  ) async throws -> Answer {
    let (gate, needsCompanion) = self.gate(direction, of: connection, usesCompanion: usesCompanion)
    if needsCompanion { self.companionRequestContinuation.yield(connection) }
    // Use the main connection until the separate one is open.
    func currentConnection() -> NodeConnection {
      (usesCompanion ? connection.largeTransferConnection : nil) ?? connection
    }
    try await self.waitForTurn(gate, of: currentConnection())
    let start: ContinuousClock.Instant = .now
    var time: Duration?
    defer { gate.leave(after: time) }
    let used = currentConnection()
    let wait = AwaitedTransferProgress.beginWaitingIfMeasured(used)
    defer { wait?.end() }
    let answer: Answer = try await used.withStallTimeout(options) { options in
      try await used.onEventLoop { try await call(used, options) }
    }
    time = .now - start
    return answer
  }

  /// Waits for a turn. A mount can queue much data, so everything sent before this call counts as progress.
  private func waitForTurn(_ gate: CallGate, of connection: NodeConnection) async throws {
    let turn = AwaitedTransferProgress.beginWaitingIfMeasured(behindOthersOf: connection)
    defer { turn?.end() }
    try await gate.enter()
  }

  private func gate(
    _ direction: Direction, of connection: NodeConnection, usesCompanion: Bool
  ) -> (CallGate, needsCompanion: Bool) {
    self.connectionStates.withLock { places in
      let id = ObjectIdentifier(connection)
      if places[id] == nil { places = places.filter { $0.value.connection.isUsable } }
      var place = places[id] ?? ConnectionState(connection: connection)
      let needsCompanion = usesCompanion && !place.hasRequestedCompanion
      if needsCompanion { place.hasRequestedCompanion = true }
      places[id] = place
      return (direction == .sending ? place.sending : place.receiving, needsCompanion)
    }
  }

  private func runCompanion(_ connection: NodeConnection) async {
    // This can fail if the other side opened the connection: its address may then lead to another process, or to none.
    // In that case, large calls use the main connection.
    guard let address = connection.remoteAddress,
      let companion = try? await self.dialer.dial(address, expecting: connection.peer.path)
    else { return }
    let start = ContinuousClock.now
    connection.setLargeTransferConnection(companion: companion)
    await companion.run()
    guard .now - start >= Self.replacedCompanionLifetimeMin else { return }
    self.connectionStates.withLock { $0[ObjectIdentifier(connection)]?.hasRequestedCompanion = false }
  }
}
