// SPDX-License-Identifier: Apache-2.0

private import Support
package import Transport
package import Trust

/// The gRPC servers that programs expose at this process, and their reverse connections.
///
/// The table needs no limit of its own: each entry has a connection, and principals share the limit of those.
package final class ExposedServers: Sendable {
  /// The description of one exposing program.
  package struct Entry: Sendable {
    package let service: Service
    /// The path of the program's credential.
    package let host: TreePath
    /// Nil if the program does not check its server.
    package let health: ServerHealth?
    package let takesCalls: Bool
  }

  /// One exposing program.
  final class Server: Sendable {
    let terms: ExposureTerms
    let connection: ProxyUpstream
    fileprivate let calls: SharedLimit = SharedLimit(ProxyLimits.callsPerProgramMax)
    private let report: Mutex<HealthReport>

    fileprivate init(_ terms: ExposureTerms, _ connection: ProxyUpstream, _ report: HealthReport) {
      self.terms = terms
      self.connection = connection
      self.report = Mutex(report)
    }

    func update(_ report: HealthReport) { self.report.withLock { $0 = report } }

    fileprivate var takesCalls: Bool { self.report.withLock { $0.takesCalls } && self.connection.isUsable }

    fileprivate func health(at now: ContinuousClock.Instant) -> ServerHealth? {
      self.connection.isUsable ? self.report.withLock { $0.health(at: now) } : .stopping
    }
  }

  private struct State {
    var unusedConnections: [LinkToken: (connection: ProxyUpstream, owner: VerifiedCredential)] = [:]
    var servers: [Service: [Server]] = [:]
    var departed: DepartedServers = DepartedServers()
    var firstArrival: ContinuousClock.Instant?
  }

  /// Programs try to reach a restarting process at least once a second.
  private static let arrivalPeriod: Duration = .milliseconds(1_500)

  private let state: Mutex<State> = Mutex(State())

  package init() {}

  /// All exposing programs, including those that take no calls.
  package var listed: [Entry] {
    self.state.withLock { $0.servers }.values.joined().map {
      Entry(service: $0.terms.service, host: $0.terms.host, health: $0.health(at: .now), takesCalls: $0.takesCalls)
    }
  }

  /// Whether a program exposes the service, whatever the health of its server.
  package func has(_ service: Service) -> Bool { self.state.withLock { $0.servers[service] != nil } }

  /// Keeps a reverse connection until its owner uses it, or it closes.
  package func keep(_ connection: ProxyUpstream, _ token: LinkToken, of owner: VerifiedCredential) {
    self.state.withLock { $0.unusedConnections[token] = (connection, owner) }
    connection.whenClosed { self.state.withLock { $0.unusedConnections[token] = nil } }
  }

  /// Adds a server. Nil if the host has no unused connection with this token.
  func add(
    _ service: Service, _ token: LinkToken, of host: VerifiedCredential, allowed: [TreePath], _ report: HealthReport
  ) -> Server? {
    self.state.withLock { state in
      guard let (connection, owner) = state.unusedConnections[token], owner.path == host.path, owner.keyID == host.keyID
      else { return nil }
      state.unusedConnections[token] = nil
      let server = Server(ExposureTerms(service: service, host: host.path, allowed: allowed), connection, report)
      state.departed.replace(by: server.terms)
      state.firstArrival = state.firstArrival ?? .now
      state.servers[service, default: []].append(server)
      return server
    }
  }

  func remove(_ server: Server) {
    self.state.withLock { state in
      let rest = state.servers[server.terms.service, default: []].filter { $0 !== server }
      state.servers[server.terms.service] = rest.isEmpty ? nil : rest
      state.departed.add(server.terms, at: .now)
    }
  }

  /// How long to wait before the call is routed. After a restart of this process, a program that does not allow the
  /// caller can return before the one that does.
  package func denialDelay(
    of service: Service, for caller: VerifiedCredential, at now: ContinuousClock.Instant
  ) -> Duration? {
    guard let first = self.state.withLock({ $0.firstArrival }), now - first < Self.arrivalPeriod,
      self.denies(caller, service, at: now)
    else { return nil }
    return Self.arrivalPeriod - (now - first)
  }

  func denies(_ caller: VerifiedCredential, _ service: Service, at now: ContinuousClock.Instant) -> Bool {
    self.state.withLock { state in
      guard let all = state.servers[service] else { return false }
      return !all.contains { $0.terms.allows(caller) } && !state.departed.allow(caller, service, at: now)
    }
  }

  /// Reserves a call at the least busy server that allows the caller. Uses a late one only if all are late.
  ///
  /// - Parameter refused: the connections that have refused this call.
  /// - Throws: `MessageError` or `ProxyError`.
  package func route(
    to service: Service, for caller: VerifiedCredential, mayUseReserve: Bool, avoiding refused: [ProxyUpstream] = []
  ) throws -> ProxyRoute {
    let all = self.state.withLock { $0.servers[service] } ?? []
    var candidates = all.filter { server in
      server.takesCalls && server.terms.allows(caller) && !refused.contains { $0 === server.connection }
    }
    if candidates.count > 1 {
      let now: ContinuousClock.Instant = .now
      let healthy: [Server] = candidates.filter { $0.health(at: now) != .late }
      if !healthy.isEmpty { candidates = healthy }
      candidates = candidates.shuffled().map { ($0, $0.calls.used) }.sorted { $0.1 < $1.1 }.map(\.0)
    }
    for server in candidates {
      guard let reservation = server.calls.reserve(for: caller.actingPath, mayUseReserve: mayUseReserve) else {
        continue
      }
      return ProxyRoute(server.connection, caller: caller.actingPath, reservation: reservation)
    }
    guard candidates.isEmpty else { throw MessageError.limitReached("calls", limit: ProxyLimits.callsPerProgramMax) }
    if self.denies(caller, service, at: .now) { throw MessageError.permissionDenied }
    throw ProxyError.notExposed
  }
}

/// The exposing programs that have just ended, and may be restarting. Their callers must wait instead of being denied.
struct DepartedServers {
  private static let lifetime: Duration = .seconds(10)
  private static let countMax: Int = 256

  private var entries: [(terms: ExposureTerms, end: ContinuousClock.Instant)] = []

  mutating func add(_ terms: ExposureTerms, at now: ContinuousClock.Instant) {
    self.entries = self.entries.suffix(Self.countMax - 1).filter { now < $0.end && $0.terms != terms }
    self.entries.append((terms, now + Self.lifetime))
  }

  /// Forgets the program that a new one replaces. A host that returns with another list has changed it on purpose.
  mutating func replace(by terms: ExposureTerms) {
    if let index = self.entries.firstIndex(where: { $0.terms == terms }) {
      self.entries.remove(at: index)
    } else {
      self.entries.removeAll { $0.terms.service == terms.service && $0.terms.host == terms.host }
    }
  }

  func allow(_ caller: VerifiedCredential, _ service: Service, at now: ContinuousClock.Instant) -> Bool {
    self.entries.contains { now < $0.end && $0.terms.service == service && $0.terms.allows(caller) }
  }
}
