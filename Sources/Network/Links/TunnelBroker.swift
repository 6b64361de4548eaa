// SPDX-License-Identifier: Apache-2.0

package import NIOCore
private import Support
package import Transport
package import Trust

/// The tunnels through a process. It decides which principals get one, and joins the two ends.
package final class TunnelBroker: Sendable {
  /// The tokens with which the connections of the two ends begin.
  package struct Tokens: Hashable, Sendable {
    package let caller: LinkToken
    package let target: LinkToken
  }

  /// The state of an open tunnel.
  package struct TunnelStatus: Sendable {
    package let caller: TreePath
    package let target: TreePath
    package let age: Duration
    package let byteCount: UInt64
  }

  private let limits: LinkLimits
  private let principalBandwidthScheduler: RelayScheduler
  private let state: Mutex<State>

  private struct State {
    var table: TunnelTable
    /// First ends that wait for the second.
    var waiting: [UInt64: Splice.End] = [:]
    var open: [UInt64: Splice] = [:]
    var byteCount: UInt64 = 0
    var isAccepting: Bool = true
  }

  package init(_ limits: LinkLimits = LinkLimits()) {
    self.limits = limits
    self.principalBandwidthScheduler = RelayScheduler()
    self.state = Mutex(State(table: TunnelTable(limits)))
  }

  /// Bytes relayed by open and former tunnels.
  package var relayedByteCount: UInt64 {
    self.state.withLock { state in state.open.values.reduce(state.byteCount) { $0 + $1.byteCount } }
  }

  package var status: [TunnelStatus] {
    self.state.withLock { state in
      state.open.compactMap { number, splice in
        state.table.tunnels[number].map {
          TunnelStatus(caller: $0.caller, target: $0.target, age: .now - $0.start, byteCount: splice.byteCount)
        }
      }
    }
  }

  /// Prepares a tunnel, which waits for its ends for ``LinkLimits/tunnelSetupTimeout``.
  ///
  /// - Parameter mayUseReserve: whether the caller may use the reserved tunnels.
  package func prepareTunnel(
    for caller: TreePath, to target: TreePath, mayUseReserve: Bool = false
  ) throws(LinkError) -> Tokens {
    let stale = self.state.withLock { state in
      state.table.removeExpired(now: .now).compactMap { state.waiting.removeValue(forKey: $0) }
    }
    for end in stale { end.channel.close(promise: nil) }
    let tokens = Tokens(caller: LinkToken(), target: LinkToken())
    try self.state.withLock { state throws(LinkError) in
      guard state.isAccepting else { throw .notConnected(target) }
      try state.table.prepareTunnel(tokens, for: caller, to: target, mayUseReserve: mayUseReserve, now: .now)
    }
    return tokens
  }

  /// Opens no more tunnels, and returns the targets of the present ones.
  func stopAccepting() -> Set<TreePath> {
    self.state.withLock { state in
      state.isAccepting = false
      return Set(state.table.tunnels.values.filter { $0.arrivedCount == 2 }.map(\.target))
    }
  }

  /// Opens tunnels again after ``stopAccepting()``.
  package func startAccepting() { self.state.withLock { $0.isAccepting = true } }

  /// Removes a prepared tunnel if neither end has arrived.
  package func cancelIfUnused(_ tokens: Tokens) {
    self.state.withLock { $0.table.cancelIfUnused(tokens) }
  }

  /// Takes over one end. Call it on the channel's event loop. Bytes that the channel has already read go to the other
  /// end.
  package func acceptEnd(_ channel: any Channel, _ token: LinkToken) -> Bool {
    guard let end = try? Splice.End(channel) else { return false }
    let step = self.state.withLock { state -> (TunnelTable.Arrival, Splice.End?)? in
      guard state.isAccepting, let arrival = state.table.arrived(token, now: .now) else { return nil }
      if !arrival.isSecond { state.waiting[arrival.number] = end }
      return (arrival, arrival.isSecond ? state.waiting.removeValue(forKey: arrival.number) : nil)
    }
    guard let (arrival, first) = step else { return false }
    let number = arrival.number
    guard arrival.isSecond else {
      let patience = channel.eventLoop.scheduleTask(in: TimeAmount(self.limits.tunnelSetupTimeout)) {
        self.closeWaitingEnd(number)
      }
      channel.closeFuture.whenComplete { _ in
        patience.cancel()
        self.closeWaitingEnd(number)
      }
      return true
    }
    // If the first end has just closed, there is nothing to join.
    guard let first else {
      self.ended(number, 0)
      return false
    }
    let splice = Splice { self.ended(number, $0) }
    self.state.withLock { $0.open[number] = splice }
    splice.join(first, end, pace: self.principalBandwidthScheduler.makeTunnelAccess(for: arrival.caller.description))
    return true
  }

  /// Called when the first end has closed or timed out. Does nothing once the ends are joined.
  private func closeWaitingEnd(_ number: UInt64) {
    let end = self.state.withLock { state -> Splice.End? in
      guard let end = state.waiting.removeValue(forKey: number) else { return nil }
      state.table.ended(number)
      return end
    }
    end?.channel.close(promise: nil)
  }

  private func ended(_ number: UInt64, _ byteCount: UInt64) {
    self.state.withLock { state in
      state.open[number] = nil
      state.table.ended(number)
      state.byteCount += byteCount
    }
  }
}

/// The state of all tunnels. It makes decisions, and ``TunnelBroker`` performs them.
package struct TunnelTable: Sendable {
  package struct Tunnel: Sendable {
    package let caller: TreePath
    package let target: TreePath
    fileprivate let tokens: TunnelBroker.Tokens
    package fileprivate(set) var start: ContinuousClock.Instant
    /// The number of ends that have arrived.
    fileprivate var arrivedCount = 0
  }

  package struct Arrival: Sendable {
    package let number: UInt64
    package let caller: TreePath
    package let isSecond: Bool
  }

  private let limits: LinkLimits
  package private(set) var tunnels: [UInt64: Tunnel] = [:]
  /// Each token is valid for one end.
  private var tokens: [LinkToken: UInt64] = [:]
  private var countsByCaller: [TreePath: Int] = [:]
  private var lastNumber: UInt64 = 0

  package init(_ limits: LinkLimits) {
    self.limits = limits
  }

  package mutating func prepareTunnel(
    _ tokens: TunnelBroker.Tokens, for caller: TreePath, to target: TreePath, mayUseReserve: Bool = false,
    now: ContinuousClock.Instant
  ) throws(LinkError) {
    let kept = mayUseReserve ? 0 : FairShare(limit: self.limits.tunnelCountMax).reserve
    guard self.tunnels.count < self.limits.tunnelCountMax - kept else {
      throw .limitReached("tunnels", limit: self.limits.tunnelCountMax)
    }
    guard self.countsByCaller[caller, default: 0] < self.limits.tunnelCountOfPrincipalMax else {
      throw .limitReached("tunnels", limit: self.limits.tunnelCountOfPrincipalMax)
    }
    self.lastNumber += 1
    self.tunnels[self.lastNumber] = Tunnel(caller: caller, target: target, tokens: tokens, start: now)
    self.tokens[tokens.caller] = self.lastNumber
    self.tokens[tokens.target] = self.lastNumber
    self.countsByCaller[caller, default: 0] += 1
  }

  /// Records the arrival of an end; nil when no tunnel waits for the token.
  package mutating func arrived(_ token: LinkToken, now: ContinuousClock.Instant) -> Arrival? {
    guard let number = self.tokens.removeValue(forKey: token), var tunnel = self.tunnels[number] else { return nil }
    guard tunnel.arrivedCount > 0 || !self.isExpired(tunnel, now) else {
      self.ended(number)
      return nil
    }
    tunnel.arrivedCount += 1
    if tunnel.arrivedCount == 2 { tunnel.start = now }
    self.tunnels[number] = tunnel
    return Arrival(number: number, caller: tunnel.caller, isSecond: tunnel.arrivedCount == 2)
  }

  package mutating func cancelIfUnused(_ tokens: TunnelBroker.Tokens) {
    guard let number = self.tokens[tokens.caller], self.tunnels[number]?.arrivedCount == 0 else { return }
    self.ended(number)
  }

  package mutating func ended(_ number: UInt64) {
    guard let tunnel = self.tunnels.removeValue(forKey: number) else { return }
    self.tokens[tunnel.tokens.caller] = nil
    self.tokens[tunnel.tokens.target] = nil
    let count = self.countsByCaller[tunnel.caller, default: 0] - 1
    self.countsByCaller[tunnel.caller] = count > 0 ? count : nil
  }

  /// Removes and returns tunnels whose ends did not both arrive in time.
  package mutating func removeExpired(now: ContinuousClock.Instant) -> [UInt64] {
    let expired = self.tunnels.filter { $0.value.arrivedCount < 2 && self.isExpired($0.value, now) }.map(\.key)
    for number in expired { self.ended(number) }
    return expired
  }

  private func isExpired(_ tunnel: Tunnel, _ now: ContinuousClock.Instant) -> Bool {
    now - tunnel.start > self.limits.tunnelSetupTimeout
  }
}
