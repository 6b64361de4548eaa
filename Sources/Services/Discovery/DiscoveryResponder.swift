// SPDX-License-Identifier: Apache-2.0

package import Filesystem
package import Routes
package import Trust

/// Answers queries from the credential files that one cluster knows, after checking the caller's permissions.
///
/// A refusal takes the same steps and has the same text whether or not the path exists.
package struct DiscoveryResponder: Sendable {
  private let cluster: any AnsweringCluster
  /// Judges who may read a directory; nil in a process that cannot read directories.
  private let filesystem: FilesystemParts?
  /// Judges who may see data that only operators of the process may see.
  private let operators: Operators
  /// Knows which processes answer for other clusters' directories.
  private let processFinder: ProcessFinder
  private let refusalRoundingInterval: Duration

  /// - Parameters:
  ///   - operators: nil to use the owners that the filesystem service knows.
  ///   - refusalStep: refusals are sent at multiples of this time after the request. Otherwise a caller could tell data
  ///     that must be read from the disk from data in memory.
  package init(
    cluster: any AnsweringCluster, filesystem: FilesystemParts?, operators: Operators? = nil, routes: ProcessFinder,
    refusalStep: Duration = DiscoveryLimits.refusalRoundingInterval
  ) {
    self.cluster = cluster
    self.filesystem = filesystem
    self.operators =
      operators
      ?? Operators(home: cluster.home) { () async throws(FilesystemError) in
        guard let filesystem else { throw .parentUnreachable }
        return try await filesystem.core.knownOwners()
      }
    self.processFinder = routes
    self.refusalRoundingInterval = refusalStep
  }

  /// - Throws: `permissionDenied`, whether or not processes exist.
  package func find(_ query: FindQuery, by caller: Caller) async throws(DiscoveryError) -> FindAnswer {
    let start = ContinuousClock.now
    try self.refuseUnconfirmedCredential(caller)
    guard self.cluster.home.isSameOrAncestor(of: query.scope) else {
      return try await self.answerAboutOtherClusters(query, caller)
    }
    let isCurrent = await self.cluster.hasCurrentState()
    let answer = try await self.cluster.answer(to: query)
    let rights: QueryAnswerRights
    switch answer {
    case .redirect(let redirect):
      // Principals may know which directories are delegated: the processes there judge who may ask about the scope. The
      // nearest processes above are shown only to callers who may ask about the delegated directory itself. Anonymous
      // callers are redirected only along a path that they may read.
      let mustRead = caller == .anonymous || query.kind == .nearest
      let mayRead = mustRead ? try await self.mayQuery(redirect.directory, caller) : false
      rights = QueryAnswerRights(mayRead: mayRead, mayFollow: mayRead || caller != .anonymous)
    case .found:
      rights = QueryAnswerRights(mayRead: try await self.mayQuery(query.scope, caller), mayFollow: true)
    }
    guard let permitted = rights.permitted(answer) else {
      await self.delayRefusal(after: start)
      throw .permissionDenied
    }
    return isCurrent ? permitted : permitted.markedStale
  }

  /// Returns the credential file at a path, for processes, which must identify their callers, and for people who may
  /// see the file.
  package func readCredential(_ path: TreePath, by caller: Caller) async throws(DiscoveryError) -> CredentialAnswer {
    guard let credential = caller.credential else { throw .permissionDenied }
    try self.refuseUnconfirmedCredential(caller)
    var isChecked = true
    if credential.kind == .user, credential.path != path {
      isChecked = try await self.requireVisibility(of: path, for: credential)
    }
    // A removed member would confirm principals that are gone.
    guard await self.cluster.hasCurrentState() else { throw .notServing }
    // Outside its home, this process cannot check permissions. A gateway could read files there nevertheless.
    let isOutside = !isChecked && !self.cluster.home.isSameOrAncestor(of: path)
    let found: CredentialLookupResult = try await isOutside ? .parent : self.cluster.credential(at: path)
    if !isChecked, let answer = try await self.redirectOrDenyIfForbidden(path, found, from: caller) { return answer }
    switch found {
    case .answer(let answer): return answer
    case .parent:
      let query = FindQuery(kind: .contained, service: nil, scope: path.parent ?? path)
      // Reveal only which processes to ask next, not which processes exist.
      guard case .redirect(let redirect)? = self.processFinder.answerFromKnownRoutes(query, mayRead: false) else {
        throw .parentUnreachable(nil)
      }
      return .redirect(redirect)
    case .absent: return try await self.readCredentialFromParent(path, caller)
    }
  }

  /// Reads a credential file that the parent cluster may store: one that lies directly in this cluster's home, or one
  /// below it that is older than the delegation. This process asks the parent cluster, unless the caller must ask there
  /// itself.
  private func readCredentialFromParent(_ path: TreePath, _ caller: Caller) async throws(DiscoveryError)
    -> CredentialAnswer
  {
    let home = self.cluster.home
    // Processes of this directory, and of those above it, must ask the parent cluster themselves. Otherwise two
    // processes could ask each other forever.
    if home.isRoot || caller.credential?.directory.isSameOrAncestor(of: home) != false {
      guard path.parent == home, caller.credential?.directory == home, let parent = self.processFinder.parentCluster
      else {
        return self.processFinder.ownAbsence(of: path)
      }
      return .redirect(parent)
    }
    do {
      let answer: CredentialAnswer = try await self.processFinder.answer(forCredential: path)
      guard case .file(let stored, let lifetime) = answer else { return answer }
      return .file(
        StoredCredential(
          bytes: stored.bytes, file: nil, directory: nil, hasFormerUser: stored.hasFormerUser,
          formerKeyIDs: stored.formerKeyIDs),
        lifetime: lifetime)
    } catch {
      throw .parentUnreachable(self.processFinder.parentCluster?.directory)
    }
  }

  /// SHA-256 of the credential file at a path, if it is known here.
  func knownCredentialDigest(_ path: TreePath) -> Digest32? { self.cluster.knownCredentialDigest(path) }

  /// Checks that the caller is an operator of this process, see ``Operators``.
  ///
  /// - Throws: `permissionDenied` if it is not.
  package func requireOperator(_ caller: Caller) async throws(DiscoveryError) {
    try self.refuseUnconfirmedCredential(caller)
    guard let credential = caller.credential else { throw .permissionDenied }
    let isOperator: Bool
    do throws(FilesystemError) { isOperator = try await self.operators.contains(credential) } catch {
      throw DiscoveryError(error)
    }
    guard isOperator else { throw .permissionDenied }
  }

  // MARK: Permission

  /// Checks that a principal may see the entry at a path. Paths that do not exist pass.
  ///
  /// - Returns: false if the processes of another cluster must check this, because they serve the path.
  private func requireVisibility(
    of path: TreePath, for credential: VerifiedCredential
  ) async throws(DiscoveryError) -> Bool {
    guard let filesystem else {
      try await self.requireOperator(.credential(credential))
      return true
    }
    do throws(FilesystemError) {
      try await filesystem.discovery.requireVisible(path, to: credential.identity)
    } catch {
      switch error {
      case .notFound: break
      case .redirected: return false
      default: throw DiscoveryError(error)
      }
    }
    return true
  }

  /// Checks the permission for a credential file that this cluster stores although another one serves its directory: a
  /// file directly in a delegated directory, or one below it from before the delegation.
  ///
  /// - Returns: the answer for a missing file, if the caller may not see this one. Nil if it may, and for files that
  ///   other clusters store.
  private func redirectOrDenyIfForbidden(
    _ path: TreePath, _ found: CredentialLookupResult, from caller: Caller
  ) async throws(DiscoveryError) -> CredentialAnswer? {
    switch found {
    case .answer(.file), .answer(.absent), .absent: break
    case .answer(.redirect), .parent: return nil
    }
    guard try await !self.mayQuery(path, caller) else { return nil }
    // Answer as for a missing file: below a delegated directory, redirect the caller to its processes.
    let query = FindQuery(kind: .contained, service: nil, scope: path.parent ?? path)
    guard case .redirect(let redirect) = try await self.cluster.answer(to: query) else { throw .permissionDenied }
    return .redirect(redirect)
  }

  private func delayRefusal(after start: ContinuousClock.Instant) async {
    guard self.refusalRoundingInterval > .zero else { return }
    let steps = ((ContinuousClock.now - start) / self.refusalRoundingInterval).rounded(.up)
    // A cancelled call does not wait, and gets no answer.
    try? await Task.sleep(until: start + self.refusalRoundingInterval * max(1, steps), clock: .continuous)
  }

  private func refuseUnconfirmedCredential(_ caller: Caller) throws(DiscoveryError) {
    guard let credential = caller.credential else { return }
    guard self.cluster.confirms(credential) else { throw .permissionDenied }
  }

  /// Whether the caller may ask about a scope that is at or below the home, and not in another cluster.
  private func mayQuery(_ scope: TreePath, _ caller: Caller) async throws(DiscoveryError) -> Bool {
    if let credential = caller.credential, self.credentialPathPermitsQuery(credential, at: scope) { return true }
    guard let filesystem else { throw .notServing }
    do throws(FilesystemError) {
      return try await filesystem.discovery.mayQueryProcesses(scope, by: caller.identity).isPermitted
    } catch {
      throw DiscoveryError(error)
    }
  }

  /// Whether a credential's path alone gives the permission. A process may ask about its own directory and those above.
  /// A filesystem service may ask about everything below its directory, because it has the keys. Directories above a
  /// credential are never renamed, so paths can be compared.
  private func credentialPathPermitsQuery(_ credential: VerifiedCredential, at scope: TreePath) -> Bool {
    guard credential.kind == .process else { return false }
    if scope.isSameOrAncestor(of: credential.directory) { return true }
    return credential.directory.isSameOrAncestor(of: scope) && self.cluster.isFilesystemService(credential)
  }

  /// Answers a query about a scope that is neither at nor below the home.
  private func answerAboutOtherClusters(_ query: FindQuery, _ caller: Caller) async throws(DiscoveryError) -> FindAnswer
  {
    if let credential = caller.credential {
      let mayRead = credential.kind == .process && query.scope.isSameOrAncestor(of: credential.directory)
      guard let answer = self.processFinder.answerFromKnownRoutes(query, mayRead: mayRead) else {
        throw .parentUnreachable(nil)
      }
      return answer
    }
    // Anonymous callers are redirected upwards only along a path that they may read.
    guard let filesystem else { throw .permissionDenied }
    do throws(FilesystemError) {
      guard try await filesystem.discovery.ancestorsPermitTraversal(.anonymous) else {
        throw FilesystemError.permissionDenied
      }
    } catch {
      throw DiscoveryError(error)
    }
    guard let parent = self.processFinder.parentCluster else { throw .parentUnreachable(nil) }
    return .redirect(parent)
  }
}

extension FindAnswer {
  /// A copy of the answer, marked as possibly outdated.
  fileprivate var markedStale: FindAnswer {
    switch self {
    case .found(let found): .found(found.markedStale)
    case .redirect(let redirect):
      .redirect(
        Redirect(
          directory: redirect.directory, processes: redirect.processes, lifetime: redirect.lifetime,
          nearestAbove: redirect.nearestAboveIfReported?.markedStale))
    }
  }
}

extension MatchingProcesses {
  fileprivate var markedStale: MatchingProcesses {
    MatchingProcesses(directory: self.directory, processes: self.processes, lifetime: self.lifetime, isStale: true)
  }
}
