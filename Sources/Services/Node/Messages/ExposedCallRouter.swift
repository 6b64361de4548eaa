// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Discovery
internal import Filesystem
internal import GRPCCore
internal import Relay
internal import Routes
internal import Transport
internal import Trust

/// Checks the callers of exposed servers, and routes or redirects their calls.
final class ExposedCallRouter: ProxyRouter {
  /// The right to call is that of messages.
  let admittedAs: MethodDescriptor = Blocktree_V1_RelayService.Method.Call.descriptor

  private let home: TreePath
  private let homeTarget: ProxyTarget
  private let servers: ExposedServers
  private let permissions: MessageRelayServiceHandler.MessagePermissions
  private let discovery: DiscoveryResponder
  private let removal: OwnRemovalState?
  private let metrics: ExposedCallMetrics

  init(_ clients: ClientFacingComponents, removal: OwnRemovalState?, metrics: ExposedCallMetrics) {
    self.home = clients.hub.processDirectory
    self.homeTarget = ProxyTarget(scope: self.home)
    self.servers = clients.exposedServers
    self.permissions = clients.messagePermissions
    self.discovery = clients.discovery.responder
    self.removal = removal
    self.metrics = metrics
  }

  var handler: ExposureServiceHandler {
    ExposureServiceHandler(self.servers, self.permissions) { _ = try await self.route(to: $0, in: $1, for: $2) }
  }

  func accept(_ connection: ProxyUpstream, _ token: LinkToken, from owner: VerifiedCredential) {
    self.servers.keep(connection, token, of: owner)
  }

  func knownRoute(to target: ProxyTarget, for caller: Caller, avoiding refused: [ProxyUpstream]) -> ProxyRoute? {
    guard self.removal?.isRemoved != true, target.hasScope(of: self.homeTarget), let service = target.service else {
      return nil
    }
    return try? self.localRoute(to: service, for: caller, avoiding: refused)
  }

  func route(to target: ProxyTarget, for caller: Caller, avoiding refused: [ProxyUpstream]) async throws -> ProxyRoute {
    guard caller.credential != nil else { throw MessageError.permissionDenied }
    guard let scope = target.scope else { throw MessageError.invalid(field: "blocktree-scope") }
    guard let service = target.service else { throw MessageError.invalid(field: "blocktree-service") }
    return try await self.route(to: service, in: scope, for: caller, avoiding: refused)
  }

  func callBegan() { self.metrics.callBegan() }

  func callEnded(_ code: Status.Code, to target: ProxyTarget, after duration: Duration) {
    self.metrics.callEnded(code, of: target.hasScope(of: self.homeTarget) ? target.service : nil, after: duration)
  }

  private func route(
    to service: Service, in scope: TreePath, for caller: Caller, avoiding refused: [ProxyUpstream] = []
  ) async throws -> ProxyRoute {
    if scope == self.home {
      if let credential = caller.credential,
        let delay = self.servers.denialDelay(of: service, for: credential, at: .now)
      {
        // The awaited programs call CheckExposed before they register, so they must not wait themselves.
        let mayHost: Bool? = try? await self.permissions.mayHost(credential, service)
        if mayHost != true { try await Task.sleep(for: delay) }
      }
      return try self.localRoute(to: service, for: caller, avoiding: refused)
    }
    switch try await self.findProcesses(in: scope, for: caller) {
    case .redirect(let next):
      let processes: [KnownProcess] = next.processes.filter { $0.mayHost(.filesystem) }
      guard !processes.isEmpty else { throw ProxyError.scopeWithoutKeys }
      throw FilesystemError.redirected(
        Redirection(directory: next.directory, processes: processes, lifetime: next.lifetime))
    case .found(let found):
      // Programs and storage-only nodes are found, too.
      let processes: [KnownProcess] = found.processes.filter { $0.hosts(.filesystem) }
      guard !processes.isEmpty else {
        throw found.processes.contains { $0.hosts(.sector) } ? ProxyError.scopeWithoutKeys : .scopeWithoutProcesses
      }
      throw FilesystemError.redirected(Redirection(directory: scope, processes: processes, lifetime: found.lifetime))
    }
  }

  /// A call needs no permission to read its scope. Without it, the caller gets the redirect that every principal gets
  /// for a name below a site.
  private func findProcesses(in scope: TreePath, for caller: Caller) async throws -> FindAnswer {
    do {
      return try await self.discovery.find(FindQuery(kind: .contained, service: nil, scope: scope), by: caller)
    } catch .permissionDenied {
      guard let below = try? scope.appending("_") else { throw DiscoveryError.permissionDenied }
      let query: FindQuery = FindQuery(kind: .contained, service: nil, scope: below)
      let answer: FindAnswer = try await self.discovery.find(query, by: caller)
      guard case .redirect = answer else { throw DiscoveryError.permissionDenied }
      return answer
    }
  }

  private func localRoute(
    to service: Service, for caller: Caller, avoiding refused: [ProxyUpstream]
  ) throws -> ProxyRoute {
    guard let credential = caller.credential, self.permissions.confirms(credential) else {
      throw MessageError.permissionDenied
    }
    return try self.servers.route(
      to: service, for: credential, mayUseReserve: self.permissions.mayUseReserve(credential), avoiding: refused)
  }
}
