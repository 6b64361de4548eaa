// SPDX-License-Identifier: Apache-2.0

package import NIOCore
private import Support
package import Transport
package import Trust

/// The connections that other processes have dialled so that this one can call them. They come from processes of the
/// same directory, of directories below it, and from processes above it that have moved.
package final class ReverseConnections: Sendable {
  private struct State {
    /// Keyed by the path of the process. A new connection replaces the former one.
    var links: [TreePath: NodeConnection] = [:]
    /// Connections whose handshake is not complete, by increasing number.
    var handshakingChannels: [UInt64: any Channel] = [:]
    var lastHandshakeNumber: UInt64 = 0
    /// The number of open connections, including replaced ones.
    var count = 0
    /// The part of `count` that belongs to the processes of each directory.
    var countsByDirectory: [TreePath: Int] = [:]
  }

  /// The maximum number of concurrent handshakes. Another one closes the oldest, so that silent connections cannot
  /// block new ones.
  private static let handshakeCountMax = 64

  private let own: TreePath
  private let handshaker: Dialer
  private let admits: @Sendable (VerifiedCredential) -> Bool
  private let state = Mutex(State())
  private let arrivals: AsyncStream<Arrival>
  private let arrivalsContinuation: AsyncStream<Arrival>.Continuation

  private struct Arrival: Sendable {
    let channel: any Channel
    let number: UInt64
  }

  /// - Parameters:
  ///   - own: the path of this process.
  ///   - dialer: opens the connections, with the limits that ``transportLimits(_:)`` returns.
  ///   - admits: returns whether a process still exists. Without this check, a removed process would dial repeatedly.
  package init(
    of own: TreePath, dialer: Dialer, admits: @escaping @Sendable (VerifiedCredential) -> Bool = { _ in true }
  ) {
    self.admits = admits
    self.own = own
    self.handshaker = dialer
    // The limit for handshakes also limits how many connections wait in the stream.
    (self.arrivals, self.arrivalsContinuation) = AsyncStream.makeStream(of: Arrival.self)
  }

  /// The transport limits for kept connections: frequent keepalives, and no timeout for idle connections.
  package static func transportLimits(_ transport: TransportLimits) -> TransportLimits {
    var result = transport
    result.keepaliveInterval = LinkLimits.keepaliveInterval
    result.pingAnswerTimeout = LinkLimits.keepaliveTimeout
    result.clientIdleTimeout = .seconds(365 * 24 * 3_600)
    return result
  }

  /// Runs the connections until the task is cancelled. Call it once.
  package func run() async {
    await withTaskCancellationHandler {
      await withDiscardingTaskGroup { group in
        for await arrival in self.arrivals {
          group.addTask { await self.runAsClient(arrival) }
        }
      }
    } onCancel: {
      self.arrivalsContinuation.finish()
      for connection in self.connections { connection.close() }
    }
  }

  /// Takes over a connection. Returns false after the end of ``run()``.
  package func acceptUnlessStopped(_ channel: any Channel) -> Bool {
    let (number, evicted) = self.state.withLock { state -> (UInt64, (any Channel)?) in
      var evicted: (any Channel)?
      if state.handshakingChannels.count >= Self.handshakeCountMax, let oldest = state.handshakingChannels.keys.min() {
        evicted = state.handshakingChannels.removeValue(forKey: oldest)
      }
      state.lastHandshakeNumber += 1
      state.handshakingChannels[state.lastHandshakeNumber] = channel
      return (state.lastHandshakeNumber, evicted)
    }
    evicted?.close(promise: nil)
    if case .enqueued = self.arrivalsContinuation.yield(Arrival(channel: channel, number: number)) { return true }
    self.state.withLock { $0.handshakingChannels[number] = nil }
    return false
  }

  package var connections: [NodeConnection] { self.state.withLock { Array($0.links.values) } }

  /// The connection to a process; nil when there is none.
  package func connection(to process: TreePath) -> NodeConnection? {
    self.state.withLock { $0.links[process] }.flatMap { $0.isUsable ? $0 : nil }
  }

  /// Connections to processes that are below this one's directory and above another process, the nearest to that
  /// process first.
  package func connections(towards process: TreePath) -> [NodeConnection] {
    let home = self.own.parent ?? .root
    return self.connections.filter { connection in
      let directory = connection.peer.directory
      return connection.isUsable && home.isAncestor(of: directory)
        && (process.parent.map { $0 == directory } ?? false
          || directory.isAncestor(of: process))
    }.sorted { $0.peer.directory.description.utf8.count > $1.peer.directory.description.utf8.count }
  }

  /// Closes the connections for which `condition` is true, and returns their number.
  @discardableResult
  package func closeConnections(where condition: (VerifiedCredential) -> Bool) -> Int {
    let doomed = self.connections.filter { condition($0.peer) }
    for connection in doomed { connection.close() }
    return doomed.count
  }

  private func runAsClient(_ arrival: Arrival) async {
    let (own, home) = (self.own, self.own.parent ?? .root)
    let connection = try? await self.handshaker.performHandshake(
      arrival.channel, authority: "kept", kind: .keptForCalls,
      accepts: { [admits] in
        $0.path != own && ($0.directory.isSameOrAncestor(of: home) || home.isAncestor(of: $0.directory)) && admits($0)
      })
    let isFull = self.state.withLock { state in
      state.handshakingChannels[arrival.number] = nil
      guard let directory = connection?.peer.directory else { return false }
      // Each directory has a share, so that its processes cannot crowd out those of other directories.
      let own = state.countsByDirectory[directory, default: 0]
      let share = FairShare(limit: LinkLimits.reverseConnectionCountMax)
      guard share.allows(own: own, used: state.count, mayUseReserve: directory == home) else { return true }
      state.count += 1
      state.countsByDirectory[directory] = own + 1
      return false
    }
    guard let connection else { return }
    guard !isFull else { return connection.close() }
    let path = connection.peer.path
    let former = self.state.withLock { $0.links.updateValue(connection, forKey: path) }
    // End the former connection, because this process no longer uses it. Otherwise the other process might keep only
    // that one, and not dial again.
    former?.beginGracefulShutdown()
    await connection.run()
    self.state.withLock { state in
      state.count -= 1
      let rest = state.countsByDirectory[connection.peer.directory, default: 0] - 1
      state.countsByDirectory[connection.peer.directory] = rest > 0 ? rest : nil
      if state.links[path] === connection { state.links[path] = nil }
    }
  }
}
