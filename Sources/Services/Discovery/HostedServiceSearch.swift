// SPDX-License-Identifier: Apache-2.0

internal import Routes
package import Trust

/// Adds the processes at which programs host a service to the answer that a cluster gives from credential files.
package struct HostedServiceSearch: Sendable {
  /// Asks processes whether an attached program hosts the service. Returns those that say so, and whether all answered.
  package typealias Ask = @Sendable (Service, [KnownProcess]) async -> (hosting: Set<TreePath>, isComplete: Bool)

  /// Programs come and go at any time, so every answer is as short-lived as an empty one.
  private static let lifetime: Duration = AnswerLifetime.negative
  /// Concurrent searches. Fewer than the streams of a connection, which they share with other lists of hosts.
  private static let searchesMax: Int = 192

  private let cluster: any OwnCluster
  private let ask: Ask
  private let searches: SharedLimit = SharedLimit(Self.searchesMax)

  package init(_ cluster: any OwnCluster, ask: @escaping Ask) {
    self.cluster = cluster
    self.ask = ask
  }

  /// Completes the parts of an answer that the caller may see. Only credentials decide about built-in services.
  func complete(_ answer: FindAnswer, to query: FindQuery, by caller: Caller) async throws(DiscoveryError) -> FindAnswer
  {
    // A gateway has its answer from a member, which has completed it.
    guard let service = query.service, !Service.all.contains(service), self.cluster.isProcessMember,
      self.cluster.home.isSameOrAncestor(of: query.scope)
    else { return answer }
    // Anonymous callers have one share together.
    guard let place = self.searches.reserve(for: caller.credential?.path ?? .root) else { throw .busy }
    defer { withExtendedLifetime(place) {} }
    switch answer {
    case .found(let marked):
      return .found(await self.search(query.kind, service, from: query.scope, marked))
    case .redirect(let redirect):
      guard let marked = redirect.nearestAboveIfReported else { return answer }
      return .redirect(
        Redirect(
          directory: redirect.directory, processes: redirect.processes, lifetime: redirect.lifetime,
          nearestAbove: await self.search(.nearest, service, from: redirect.directory, marked)))
    }
  }

  /// - Parameter marked: the processes whose credentials name the service.
  private func search(
    _ kind: FindKind, _ service: Service, from scope: TreePath, _ marked: MatchingProcesses
  ) async -> MatchingProcesses {
    var isStale = marked.mayBeStale
    var next: TreePath? = scope
    while let start = next, let all = self.processes(kind, start), let directory = all.directory {
      let (hosting, isComplete) = await self.ask(service, all.processes)
      isStale = isStale || !isComplete
      var found = all.processes.filter { hosting.contains($0.path) }
      if directory == marked.directory { found += marked.processes.filter { !hosting.contains($0.path) } }
      if !found.isEmpty {
        return MatchingProcesses(
          directory: directory, processes: found.sorted { $0.path < $1.path }, lifetime: Self.lifetime, isStale: isStale
        )
      }
      next = kind == .nearest ? directory.parent : nil
    }
    return MatchingProcesses(
      directory: marked.directory, processes: marked.processes, lifetime: Self.lifetime, isStale: isStale)
  }

  /// The processes with any service that this cluster knows; nil above its home.
  private func processes(_ kind: FindKind, _ scope: TreePath) -> MatchingProcesses? {
    switch self.cluster.answer(FindQuery(kind: kind, service: nil, scope: scope)) {
    case .found(let found)?: found
    case .redirect(let redirect)?: redirect.nearestAboveIfReported
    case nil: nil
    }
  }
}
