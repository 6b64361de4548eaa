// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import Support
internal import Trust

/// One attempt to reach a process: by dialling it and, after a head start or a failed dial, also through the broker.
///
/// A dial to a private address usually times out only after several seconds. A relay can restart within that time, so
/// the broker is asked again, with a back-off, for as long as the dial is pending.
struct DialOrBrokerRace {
  private enum Event: Sendable {
    case dialled(Result<NodeConnection, ConnectionError>)
    case brokered(Result<NodeConnection, any Error>)
    case pauseEnded
  }

  /// The pauses between requests to the broker, unless the broker needs longer ones.
  private static let pauses: Backoff = Backoff(from: .milliseconds(250), to: .seconds(1))

  private let dialer: Dialer
  private let broker: any ConnectionBroker
  private let address: NetworkAddress
  private let path: TreePath

  init(_ dialer: Dialer, _ broker: any ConnectionBroker, _ address: NetworkAddress, _ path: TreePath) {
    self.dialer = dialer
    self.broker = broker
    self.address = address
    self.path = path
  }

  func run(headStart: Duration) async throws(ConnectionError) -> NodeConnection {
    let start: ContinuousClock.Instant = .now
    let connectTime: Mutex<Duration> = Mutex(.zero)
    let result = await withTaskGroup(of: Event.self) { group in
      group.addTask { @Sendable in
        do throws(ConnectionError) {
          let channel: any Channel = try await self.dialer.connectSocket(to: self.address)
          connectTime.withLock { $0 = .now - start }
          return .dialled(.success(try await self.performHandshake(channel, .dialled)))
        } catch {
          return .dialled(.failure(error))
        }
      }
      group.addTask { @Sendable in
        try? await Task.sleep(for: headStart)
        // An address that answers needs three round trips in all.
        try? await Task.sleep(for: connectTime.withLock { $0 } * 3)
        return .pauseEnded
      }
      return await self.awaitWinner(&group)
    }
    return try result.get()
  }

  private func awaitWinner(_ group: inout TaskGroup<Event>) async -> Result<NodeConnection, ConnectionError> {
    var isBrokering = false
    var backoff: Backoff = Self.pauses
    var failures: (dialled: ConnectionError?, brokered: (any Error)?) = (nil, nil)
    var winner: NodeConnection?
    // The process was reached, but is full or outdated, so the broker cannot help.
    var refusal: ConnectionError?
    while let event = await group.next() {
      var pause: Duration = .zero
      switch event {
      case .dialled(.success(let connection)):
        winner = self.keepFirst(connection, winner, .dialled)
      case .brokered(.success(let connection)):
        winner = self.keepFirst(connection, winner, .brokered)
      case .dialled(.failure(let error)):
        failures.dialled = error
        if case .tooManyConnections = error { refusal = error }
        if error.outdatedNode != nil { refusal = error }
      case .brokered(.failure(let error)):
        (failures.brokered, isBrokering, pause) = (error, false, backoff.next())
        if (error as? ConnectionError)?.outdatedNode == self.path { refusal = .olderRelease(self.path) }
      case .pauseEnded: break
      }
      if winner != nil || refusal != nil { group.cancelAll() }
      if group.isCancelled || isBrokering { continue }
      pause = max(pause, self.broker.retryDelay(for: self.path))
      if failures.dialled != nil, failures.brokered != nil || pause > .zero {
        group.cancelAll()
      } else if pause > .zero {
        group.addTask { [pause] in
          try? await Task.sleep(for: pause)
          return .pauseEnded
        }
      } else {
        isBrokering = true
        group.addTask { .brokered(await self.connectThroughBroker()) }
      }
    }
    if let winner { return .success(winner) }
    if let refusal { return .failure(refusal) }
    guard let dialled = failures.dialled else { return .failure(.closed) }
    guard !Task.isCancelled, failures.brokered != nil || dialled.dialFailure != nil else {
      return .failure(dialled)
    }
    // The process may be running behind this relay.
    if let relay = (failures.brokered as? ConnectionError)?.outdatedNode { return .failure(.olderRelease(relay)) }
    var failure: DialFailure = DialFailure(dialled)
    failure.brokerError = failures.brokered.map { StatusDetails(describing: $0) }
    failure.relayAnswer = self.broker.relayAnswer(about: self.path)
    return .failure(.unreachable(self.address, failure))
  }

  /// Keeps the first connection, and closes the second.
  private func keepFirst(_ connection: NodeConnection, _ winner: NodeConnection?, _ way: ConnectionMethod)
    -> NodeConnection
  {
    if let winner {
      connection.close()
      return winner
    }
    self.broker.reached(self.path, with: way)
    return connection
  }

  private func performHandshake(
    _ channel: any Channel, _ kind: LinkKind
  ) async throws(ConnectionError) -> NodeConnection {
    try await self.dialer.performHandshake(channel, authority: "\(self.address)", expecting: self.path, kind: kind)
  }

  private func connectThroughBroker() async -> Result<NodeConnection, any Error> {
    do {
      let brokered = try await self.broker.channel(to: self.path)
      return .success(try await self.performHandshake(brokered.channel, brokered.kind))
    } catch {
      return .failure(error)
    }
  }
}

/// The sockets of one attempt to connect, so that the attempt can be cancelled.
final class ConnectAttempt: Sendable {
  private struct State {
    var channels: [any Channel] = []
    var isCancelled = false
  }

  private let state = Mutex(State())

  func register(_ channel: any Channel) {
    let isCancelled = self.state.withLock { state in
      if !state.isCancelled { state.channels.append(channel) }
      return state.isCancelled
    }
    if isCancelled { channel.close(promise: nil) }
  }

  func cancel() {
    let channels = self.state.withLock { state in
      state.isCancelled = true
      defer { state.channels = [] }
      return state.channels
    }
    for channel in channels { channel.close(promise: nil) }
  }
}
