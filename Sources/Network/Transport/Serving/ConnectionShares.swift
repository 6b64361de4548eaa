// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// How much other principals depend on the connections of a principal. This decides how much of the reserve these
/// connections may use.
package enum ConnectionPriority: Hashable, Sendable {
  /// The connections of a principal on which no other principals depend. They cannot use the reserve.
  case ordinary
  /// The connections of a process that forwards requests of callers. The first few may use a part of the reserve.
  case forwarding
  /// The connections of the domain's owner and of cluster members, which are needed to revoke keys, and to remove or
  /// stop processes. The first of them always find room, if necessary by closing a connection of the principal with the
  /// most.
  case administrative
}

/// Shares the limit of connections among principals. Makes the decisions; ``ServedConnections`` performs them.
///
/// Callers share the limit by ``FairShare``, which counts all connections of a principal together. Anonymous callers
/// have one limit for all of them. A part stays free as long as a connection can be closed to make room, so that a new
/// client can always do its handshake and prove its identity.
struct ConnectionShares: Sendable {
  enum Verdict: Hashable, Sendable {
    case admitted
    /// Admitted, but the connection with this number must be closed.
    case admittedReplacing(UInt64)
    case refused
  }

  private struct PrincipalUsage {
    /// All connections of the principal.
    var count = 0
    /// The connections that can be closed to make room for a principal with the priority `administrative`.
    var evictableConnections: Set<UInt64> = []
  }

  private let share: FairShare
  private let anonymousMax: Int
  /// False where each principal may use all connections.
  private let limitsPrincipals: Bool
  /// Keyed by principal; nil for all anonymous callers together.
  private var usageByPrincipal: [TreePath?: PrincipalUsage] = [:]

  init(limit: Int, anonymousMax: Int, isShared: Bool = true) {
    self.share = FairShare(limit: limit)
    self.anonymousMax = anonymousMax
    self.limitsPrincipals = isShared
  }

  var totalLimit: Int { self.share.limit }
  /// Connections reserved for handshakes. The first connections of a principal with the priority `administrative` may
  /// use them, too, if no other connection can be closed.
  private var handshakeReserve: Int { self.totalLimit > 1 ? max(1, self.share.reserve / 2) : 0 }
  /// Connections that ordinary callers cannot use.
  private var reservedCount: Int { max(self.share.reserve, self.handshakeReserve) }
  /// The number of connections of a principal with the priority `administrative` that always find room.
  private var guaranteedAdministrativeCount: Int { max(1, self.share.reserve) }
  /// The number of connections of a principal with the priority `forwarding` that may use the reserve, except for
  /// `handshakeReserve`.
  private var guaranteedForwardingCount: Int { max(2, self.share.reserve / 16) }

  func count(of principal: TreePath?) -> Int { self.usageByPrincipal[principal]?.count ?? 0 }

  /// Admits a connection, or refuses it.
  ///
  /// - Parameters:
  ///   - number: of the connection; higher than all numbers before.
  ///   - principal: nil for an anonymous caller.
  ///   - used: the number of connections in use, for any purpose.
  mutating func admit(_ number: UInt64, for principal: TreePath?, _ need: ConnectionPriority, used: Int) -> Verdict {
    let verdict = self.verdict(principal, need, used: used)
    guard verdict != .refused else { return verdict }
    self.usageByPrincipal[principal, default: PrincipalUsage()].count += 1
    if need != .administrative { self.usageByPrincipal[principal]?.evictableConnections.insert(number) }
    return verdict
  }

  /// Removes a connection that has closed, or is about to.
  mutating func end(_ number: UInt64, of principal: TreePath?) {
    guard var holder = self.usageByPrincipal[principal] else { return }
    holder.count -= 1
    holder.evictableConnections.remove(number)
    self.usageByPrincipal[principal] = holder.count > 0 ? holder : nil
  }

  /// Returns whether there is room for a connection that no caller uses: one end of a tunnel, or a connection over
  /// which this process makes calls.
  func hasRoom(forTunnel isTunnel: Bool, used: Int) -> Bool {
    if !self.limitsPrincipals { return used < self.totalLimit }
    return used < self.totalLimit - (isTunnel ? self.reservedCount : self.handshakeReserve)
  }

  private func verdict(_ principal: TreePath?, _ need: ConnectionPriority, used: Int) -> Verdict {
    let own = self.count(of: principal)
    if !self.limitsPrincipals {
      return used < self.totalLimit && (principal != nil || own < self.anonymousMax) ? .admitted : .refused
    }
    let isRoomForAll = used < self.totalLimit - self.reservedCount
    guard principal != nil else { return isRoomForAll && own < self.anonymousMax ? .admitted : .refused }
    // If the limit is low, more than an eighth of it is reserved.
    if isRoomForAll, self.share.allows(own: own, used: used + self.reservedCount - self.share.reserve) {
      return .admitted
    }
    switch need {
    case .ordinary: return .refused
    case .forwarding:
      return own < self.guaranteedForwardingCount && used < self.totalLimit - self.handshakeReserve
        ? .admitted : .refused
    case .administrative:
      if used < self.totalLimit - self.handshakeReserve { return .admitted }
      guard own < self.guaranteedAdministrativeCount else { return .refused }
      if let other = self.evictionCandidate { return .admittedReplacing(other) }
      return used < self.totalLimit ? .admitted : .refused
    }
  }

  /// The newest closable connection of the principal that has the most of them.
  private var evictionCandidate: UInt64? {
    self.usageByPrincipal.values.max { $0.evictableConnections.count < $1.evictableConnections.count }?
      .evictableConnections.max()
  }
}
