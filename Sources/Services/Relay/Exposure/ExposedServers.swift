// SPDX-License-Identifier: Apache-2.0

private import Synchronization
package import Transport
package import Trust

/// The gRPC servers that programs expose at this process, and their reverse connections.
///
/// The table needs no limit of its own: each entry has a connection, and principals share the limit of those.
package final class ExposedServers: Sendable {
  /// One exposing program.
  final class Server: Sendable {
    let service: Service
    let connection: ProxyUpstream
    fileprivate let allowed: [TreePath]
    fileprivate let calls: SharedLimit = SharedLimit(ProxyLimits.callsPerProgramMax)
    private let isPaused: Atomic<Bool> = Atomic(true)

    fileprivate init(_ service: Service, _ connection: ProxyUpstream, allowed: [TreePath]) {
      self.service = service
      self.connection = connection
      self.allowed = allowed
    }

    func setPaused(_ isPaused: Bool) { self.isPaused.store(isPaused, ordering: .relaxed) }

    fileprivate var takesCalls: Bool { !self.isPaused.load(ordering: .relaxed) && self.connection.isUsable }

    fileprivate func allows(_ caller: VerifiedCredential) -> Bool {
      self.allowed.isEmpty || self.allowed.contains { $0.isSameOrAncestor(of: caller.actingPath) || $0 == caller.path }
    }
  }

  private struct State {
    var unusedConnections: [LinkToken: (connection: ProxyUpstream, owner: VerifiedCredential)] = [:]
    var servers: [Service: [Server]] = [:]
  }

  private let state: Mutex<State> = Mutex(State())

  package init() {}

  /// The services that take calls.
  package var services: Set<Service> {
    self.state.withLock { Set($0.servers.values.joined().filter(\.takesCalls).map(\.service)) }
  }

  /// Keeps a reverse connection until its owner uses it, or it closes.
  package func keep(_ connection: ProxyUpstream, _ token: LinkToken, of owner: VerifiedCredential) {
    self.state.withLock { $0.unusedConnections[token] = (connection, owner) }
    connection.whenClosed { self.state.withLock { $0.unusedConnections[token] = nil } }
  }

  /// Adds a paused server. Nil if the host has no unused connection with this token.
  func add(_ service: Service, _ token: LinkToken, of host: VerifiedCredential, allowed: [TreePath]) -> Server? {
    self.state.withLock { state in
      guard let (connection, owner) = state.unusedConnections[token], owner.path == host.path, owner.keyID == host.keyID
      else { return nil }
      state.unusedConnections[token] = nil
      let server = Server(service, connection, allowed: allowed)
      state.servers[service, default: []].append(server)
      return server
    }
  }

  func remove(_ server: Server) {
    self.state.withLock { state in
      let rest = state.servers[server.service, default: []].filter { $0 !== server }
      state.servers[server.service] = rest.isEmpty ? nil : rest
    }
  }

  /// Reserves a call at the least busy server that allows the caller.
  ///
  /// - Throws: `MessageError` or `ProxyError`.
  package func route(to service: Service, for caller: VerifiedCredential, mayUseReserve: Bool) throws -> ProxyRoute {
    let all = self.state.withLock { $0.servers[service] } ?? []
    var candidates = all.filter { $0.takesCalls && $0.allows(caller) }
    if candidates.count > 1 {
      candidates = candidates.shuffled().map { ($0, $0.calls.used) }.sorted { $0.1 < $1.1 }.map(\.0)
    }
    for server in candidates {
      guard let reservation = server.calls.reserve(for: caller.actingPath, mayUseReserve: mayUseReserve) else {
        continue
      }
      return ProxyRoute(server.connection, caller: caller.actingPath, reservation: reservation)
    }
    guard candidates.isEmpty else { throw MessageError.limitReached("calls", limit: ProxyLimits.callsPerProgramMax) }
    guard all.isEmpty || all.contains(where: { $0.allows(caller) }) else { throw MessageError.permissionDenied }
    throw ProxyError.notExposed
  }
}
