// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The processes that a cluster knows. It has the credential files of the directories that it stores, and copies of the
/// credential files of its own processes.
package protocol ClusterView {
  /// The directory that the cluster serves.
  var home: TreePath { get }
  /// The processes whose credential files lie directly in a directory, if this cluster stores them or has copies.
  func processes(in directory: TreePath) -> [KnownProcess]
}

/// The parts of an answer that the caller may see. Decided before the answer is made.
package struct QueryAnswerRights: Hashable, Sendable {
  /// Whether the caller may see which processes exist: it may read the scope, as far as this cluster can tell.
  package let mayRead: Bool
  /// Whether the caller may see which processes to ask next: it is a principal of the domain, or may read the
  /// directories on the path.
  package let maySeeRedirects: Bool

  package init(mayRead: Bool, mayFollow: Bool) {
    self.mayRead = mayRead
    self.maySeeRedirects = mayFollow
  }

  /// Returns the part of an answer that the caller may see; nil when there is none.
  package func permitted(_ answer: FindAnswer) -> FindAnswer? {
    switch answer {
    case .found: self.mayRead ? answer : nil
    case .redirect(let redirect):
      self.maySeeRedirects
        ? .redirect(
          Redirect(
            directory: redirect.directory, processes: redirect.processes, lifetime: redirect.lifetime,
            nearestAbove: self.mayRead ? redirect.nearestAboveIfReported : nil)) : nil
    }
  }
}

/// The result of a query at one cluster.
package enum LocalQueryOutcome: Hashable, Sendable {
  case answer(FindAnswer)
  /// The caller may not ask this. The outcome is the same whether processes exist or not.
  case denied
  /// The scope is not at or below the cluster's home. The parent cluster knows more
  /// (`RouteTable.answerAboutOtherCluster`).
  case parent
}

/// Where a credential file is stored.
package enum CredentialFileLocation: Hashable, Sendable {
  /// In the asked cluster, if the file exists.
  case here
  case redirect(Redirect)
  /// In the parent cluster, or in a cluster that is reached from there.
  case parent
}

/// Answers queries for one cluster, from the credential files that it knows. Delegated directories further down have
/// their own clusters, to which it redirects.
///
/// The parent cluster stores the credentials of a delegated directory. So it answers for the directory itself, and
/// redirects for everything below.
package struct QueryResponder<View: ClusterView> {
  private let view: View

  package init(_ view: View) {
    self.view = view
  }

  /// The deepest delegated directory at or above a scope, other than the cluster's home, as far as this cluster knows.
  /// Other clusters store everything below it. Nil when there is none.
  package func deepestDelegatedDirectory(of scope: TreePath) -> TreePath? {
    self.directories(downTo: scope).last { directory in
      directory != self.view.home && self.view.processes(in: directory).contains { $0.hosts(.sector) }
    }
  }

  /// The answer for a caller who may see all of it: a redirect to the deepest delegated directory above the scope, or
  /// the processes that were found. Nil when the scope is not at or below the cluster's home. Does the same work
  /// whether processes exist or not.
  package func answerWithinHome(to query: FindQuery) -> FindAnswer? {
    guard self.view.home.isSameOrAncestor(of: query.scope) else { return nil }
    let contained = self.matching(query.service, in: query.scope)
    let nearest = self.nearest(query.service, at: query.scope)
    if let boundary = self.deepestDelegatedDirectory(of: query.scope), boundary != query.scope {
      return .redirect(self.redirectWithFallback(to: boundary, nearestAbove: query.kind == .nearest ? nearest : nil))
    }
    return .found(query.kind == .contained ? contained : nearest)
  }

  /// Returns the part of the answer that the caller may see. Always does the same work, so that its duration reveals
  /// nothing.
  package func outcome(of query: FindQuery, rights: QueryAnswerRights) -> LocalQueryOutcome {
    guard let answer = self.answerWithinHome(to: query) else { return .parent }
    return rights.permitted(answer).map { .answer($0) } ?? .denied
  }

  /// Returns where the credential file at a path is stored.
  package func location(ofCredential path: TreePath) -> CredentialFileLocation {
    // Decide by the directory that contains the file. The parent cluster stores the credentials that lie directly in a
    // delegated directory.
    guard let directory = path.parent else { return self.view.home.isRoot ? .here : .parent }
    guard self.view.home.isSameOrAncestor(of: directory) else { return .parent }
    guard let boundary = self.deepestDelegatedDirectory(of: directory), boundary != directory else { return .here }
    return .redirect(self.redirectWithFallback(to: boundary, nearestAbove: nil))
  }

  /// Names some processes of a delegated directory: those that answer queries, or if none does, those with a sector
  /// service.
  ///
  /// - Parameter nearestAbove: the result for the caller if no process further down is nearer; see ``Redirect``.
  package func redirectWithFallback(to directory: TreePath, nearestAbove: MatchingProcesses?) -> Redirect {
    let all = self.view.processes(in: directory)
    // Processes with a filesystem service answer queries, too.
    let able = all.filter { $0.hosts(.discovery) || $0.hosts(.filesystem) }
    return Redirect(
      directory: directory, processes: able.isEmpty ? all.filter { $0.hosts(.sector) } : able,
      lifetime: AnswerLifetime.positive, nearestAbove: nearestAbove)
  }

  private func nearest(_ service: Service?, at scope: TreePath) -> MatchingProcesses {
    // Check all directories, even when the first one has a match, so that the duration reveals nothing.
    let found = self.directories(downTo: scope).map { self.matching(service, in: $0) }
    return found.last { !$0.isEmpty } ?? .empty(for: AnswerLifetime.negative)
  }

  private func matching(_ service: Service?, in directory: TreePath) -> MatchingProcesses {
    // Nodes serve these two, although their credentials do not name them. Only nodes with keys relay messages.
    let matching = self.view.processes(in: directory).filter {
      $0.hosts(service) || service == .relay && $0.hosts(.filesystem)
        || service == .discovery && ($0.hosts(.sector) || $0.hosts(.filesystem))
    }
    guard !matching.isEmpty else { return .empty(for: AnswerLifetime.negative) }
    return MatchingProcesses(
      directory: directory, processes: Array(matching.sorted { $0.path < $1.path }.prefix(Route.processCountMax)),
      lifetime: AnswerLifetime.positive)
  }

  /// The directories from the cluster's home down to a scope below it.
  private func directories(downTo scope: TreePath) -> [TreePath] {
    guard self.view.home.isSameOrAncestor(of: scope) else { return [] }
    return scope.ancestors.filter { self.view.home.isSameOrAncestor(of: $0) } + [scope]
  }
}
