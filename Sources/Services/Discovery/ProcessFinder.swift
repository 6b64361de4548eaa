// SPDX-License-Identifier: Apache-2.0

package import Filesystem
internal import GRPCCore
package import Routes
private import Support
internal import Transport
package import Trust

/// Finds processes for the other services of this process: it asks other processes, follows their redirects, and caches
/// the answers.
///
/// Equal queries that run at the same time are asked once. ``run()`` asks them, so that a caller that gives up does not
/// cancel the query for the rest.
package final class ProcessFinder: RouteListProvider, CredentialSource {
  package struct SearchResult: Sendable {
    package let outcome: ProcessSearch.Outcome
    /// All steps, in order.
    package let explanation: [FindLogEntry]
  }

  private enum Job: Sendable {
    case find(FindQuery)
    case learn(FindQuery)
  }

  private typealias Waiter = (id: UInt64, continuation: CheckedContinuation<SearchResult, any Error>)

  private struct State {
    var routeTable: RouteTable
    var table: QueryTable<FindQuery, Waiter>
    /// The queries in `table`, which must end when the finder stops.
    var queries: Set<FindQuery> = []
    var lastWaiterID: UInt64 = 0
    var isStopped = false
  }

  private let client: any DiscoveryClient
  private let cluster: any OwnCluster
  private let findMembers: @Sendable () -> Redirect?
  private let findParentCluster: @Sendable () -> Redirect?
  private let now: @Sendable () -> RouteTime
  private let state: Mutex<State>
  /// Holds few jobs: the table limits the queries, and `RouteTable` limits the background searches.
  private let jobs: AsyncStream<Job>
  private let jobsContinuation: AsyncStream<Job>.Continuation

  /// - Parameters:
  ///   - cluster: answers for this process's own cluster.
  ///   - members: returns the members of the cluster, for a process that is not a member; nil when none is known.
  ///   - findParentCluster: returns the processes of the parent cluster; nil when none is known, and in the root's
  ///     cluster.
  ///   - now: the present time, on a clock that never goes back.
  package init(
    cluster: any OwnCluster, caller: any DiscoveryClient, members: @escaping @Sendable () -> Redirect? = { nil },
    parent findParentCluster: @escaping @Sendable () -> Redirect? = { nil }, limits: RouteLimits = RouteLimits(),
    now: @escaping @Sendable () -> RouteTime
  ) {
    self.findMembers = members
    self.client = caller
    self.cluster = cluster
    self.findParentCluster = findParentCluster
    self.now = now
    self.state = Mutex(
      State(
        routeTable: RouteTable(home: cluster.home, limits: limits),
        table: QueryTable()))
    (self.jobs, self.jobsContinuation) = AsyncStream.makeStream(of: Job.self)
  }

  /// Runs all queries, until the task is cancelled. Call it once.
  package func run() async {
    await withTaskCancellationHandler {
      await withDiscardingTaskGroup { group in
        for await job in self.jobs {
          group.addTask { await self.perform(job) }
        }
      }
    } onCancel: {
      self.stop()
    }
    self.stop()
  }

  // MARK: Queries

  /// Finds processes; needs ``run()``.
  ///
  /// - Throws: `CancellationError`; `DiscoveryError.busy` when too many queries are running.
  package func find(_ kind: FindKind, _ service: Service?, _ scope: TreePath) async throws -> SearchResult {
    let query = FindQuery(kind: kind, service: service, scope: scope)
    let id = self.state.withLock { state in
      state.lastWaiterID += 1
      return state.lastWaiterID
    }
    return try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { continuation in
        let role = self.state.withLock { state -> QueryTable<FindQuery, Waiter>.JoinResult? in
          guard !state.isStopped else { return nil }
          let role = state.table.join(query, as: (id, continuation))
          guard role == .lead else { return role }
          // The first caller waits like the rest, because ``run()`` asks.
          guard state.table.join(query, as: (id, continuation)) == .wait else {
            _ = state.table.finish(query)
            return .full
          }
          state.queries.insert(query)
          return .lead
        }
        switch role {
        case .lead?: self.jobsContinuation.yield(.find(query))
        case .wait?: break
        case .full?: continuation.resume(throwing: DiscoveryError.busy)
        case nil: continuation.resume(throwing: CancellationError())
        }
        // If the task was cancelled before it was registered as a waiter, the handler below has found nothing to
        // cancel.
        if Task.isCancelled { self.cancelWaiter(query, id) }
      }
    } onCancel: {
      self.cancelWaiter(query, id)
    }
  }

  /// Reads a credential file that another cluster stores.
  ///
  /// - Throws: `ProcessSearch.SearchFailure` or `DiscoveryError.permissionDenied` when no process that can answer has
  ///   done so.
  package func readCredential(_ path: TreePath) async throws -> (file: [UInt8], lifetime: Duration)? {
    guard case .file(let stored, let lifetime) = try await self.answer(forCredential: path) else { return nil }
    return (stored.bytes, lifetime)
  }

  /// Whether another cluster confirms that a path has no credential, not even an expired one.
  package func confirmsAbsence(of path: TreePath) async throws -> Bool {
    guard case .absent(_, let isConfirmed, _) = try await self.answer(forCredential: path) else { return false }
    return isConfirmed
  }

  /// The credential that another cluster stores at a path, and whether it has removed or replaced a user there.
  package func history(of path: TreePath) async throws -> CredentialHistory {
    switch try await self.answer(forCredential: path) {
    case .file(let stored, _): (try CredentialFile(bytes: stored.bytes), stored.hasFormerUser, stored.formerKeyIDs)
    case .absent(_, let isConfirmed, let hasFormerUser):
      (nil, hasFormerUser || isConfirmed && self.cluster.hasFormerUser(at: path), [])
    case .redirect: throw ProcessSearch.SearchFailure.nobodyKnown
    }
  }

  /// The answer for a credential that neither this cluster nor its parent has found.
  func ownAbsence(of path: TreePath) -> CredentialAnswer {
    .absent(
      lifetime: AnswerLifetime.negative, isConfirmed: self.cluster.confirmsAbsence(of: path),
      hasFormerUser: self.cluster.hasFormerUser(at: path))
  }

  /// The final answer, after all redirects.
  func answer(forCredential path: TreePath) async throws -> CredentialAnswer {
    let finder = ProcessSearch(credential: path, choice: .random(in: 0 ... .max))
    var answer: CredentialAnswer?
    let cluster = self.cluster
    let search = try await self.runSearch(finder, here: { _ in cluster.redirectToChildCluster(forCredential: path) }) {
      process, _ in
      let said = try await self.client.readCredential(path, at: process)
      if case .redirect(let redirect) = said {
        guard cluster.isProcessMember, redirect.directory == cluster.home else { return .answered(.redirect(redirect)) }
        // The redirect leads back to this cluster, where the caller has already looked.
        answer = self.ownAbsence(of: path)
        return .credentialAnswered
      }
      answer = said
      return .credentialAnswered
    }
    switch (search.outcome, answer) {
    case (.responsibleProcessFound, nil), (.responsibleProcessFound, .redirect?):
      throw ProcessSearch.SearchFailure.nobodyKnown
    case (.responsibleProcessFound, let answer?): return answer
    case (.failed(let failure), _): throw failure
    case (.denied, _): throw DiscoveryError.permissionDenied
    case (.found, _): throw ProcessSearch.SearchFailure.nobodyKnown
    }
  }

  private func perform(_ job: Job) async {
    let cluster = self.cluster
    switch job {
    case .find(let query):
      let search: Result<SearchResult, any Error>
      do {
        search = .success(
          try await self.runSearch(ProcessSearch(query, choice: .random(in: 0 ... .max)), here: cluster.answer) {
            process, query in .answered(try await self.client.find(query, at: process))
          })
      } catch {
        search = .failure(error)
      }
      for waiter in self.finishQuery(query) { waiter.continuation.resume(with: search) }
    case .learn(let query):
      // The search has stored its result in the route table.
      _ = try? await self.runSearch(ProcessSearch(learning: query, choice: .random(in: 0 ... .max)), here: { _ in nil })
      {
        process, query in .answered(try await self.client.find(query, at: process))
      }
    }
  }

  /// Runs a search through all its steps.
  ///
  /// - Parameter ask: asks one process.
  private func runSearch(
    _ finder: ProcessSearch, here: @Sendable (FindQuery) -> FindAnswer?,
    _ ask: (KnownProcess, FindQuery) async throws -> ProcessSearch.Event
  ) async throws -> SearchResult {
    var finder = finder
    var step = self.state.withLock { state in
      self.addMembersAndParentCluster(to: &state.routeTable)
      return finder.firstStep(&state.routeTable, now: self.now(), here: here)
    }
    while true {
      switch step {
      case .finished(let outcome): return SearchResult(outcome: outcome, explanation: finder.explanation)
      case .ask(let process, let query):
        let event: ProcessSearch.Event
        do { event = try await ask(process, query) } catch {
          try Task.checkCancellation()
          event = Self.event(error)
        }
        step = self.state.withLock { finder.nextStep(event, &$0.routeTable, now: self.now(), here: here) }
      }
    }
  }

  /// Converts an error into the event that tells the search about the process that was asked.
  private static func event(_ error: any Error) -> ProcessSearch.Event {
    switch error {
    case is UnreachableProcess: .unreachable
    case let details as StatusDetails where details.code == .permissionDenied: .denied
    case let details as StatusDetails: .unable(details.message)
    default: .unable("\(error)")
    }
  }

  private func addMembersAndParentCluster(to routeTable: inout RouteTable) {
    if let members = self.findMembers() { routeTable.setStaticRoute(members.processes, of: members.directory) }
    guard let parent = self.parentCluster else { return }
    routeTable.setParentCluster(parent.processes, of: parent.directory)
  }

  // MARK: Answers

  /// Answers a query about other clusters' directories; nil when no process is known that knows more.
  ///
  /// - Parameter mayRead: whether the caller may see the processes at the scope.
  package func answerFromKnownRoutes(_ query: FindQuery, mayRead: Bool) -> FindAnswer? {
    let elsewhere = self.state.withLock { state in
      self.addMembersAndParentCluster(to: &state.routeTable)
      return state.routeTable.answerAboutOtherCluster(query, mayRead: mayRead, now: self.now())
    }
    if let query = elsewhere.backgroundQuery { self.jobsContinuation.yield(.learn(query)) }
    return elsewhere.answer
  }

  /// The processes of the parent cluster; nil when none is known, and in the root's cluster.
  package var parentCluster: Redirect? { self.findParentCluster() }

  package func list(countMax: Int) -> (routes: [ListedRoute], total: Int) {
    let now = self.now()
    return self.state.withLock { state in
      (
        state.routeTable.trie.list(count: countMax, now: now).map { ListedRoute($0, rest: $0.route.expiry - now) },
        state.routeTable.trie.count
      )
    }
  }

  // MARK: Shutdown

  private func cancelWaiter(_ query: FindQuery, _ id: UInt64) {
    let waiter = self.state.withLock { $0.table.leave(query) { $0.id == id } }
    waiter?.continuation.resume(throwing: CancellationError())
  }

  private func finishQuery(_ query: FindQuery) -> [Waiter] {
    self.state.withLock { state in
      state.queries.remove(query)
      return state.table.finish(query)
    }
  }

  private func stop() {
    let queries = self.state.withLock { state in
      state.isStopped = true
      return state.queries
    }
    self.jobsContinuation.finish()
    for query in queries {
      for waiter in self.finishQuery(query) { waiter.continuation.resume(throwing: CancellationError()) }
    }
  }
}

/// The process's own cluster, for the queries of the process itself.
package protocol OwnCluster: Sendable {
  /// The directory that it serves.
  var home: TreePath { get }
  /// Whether this process is a member, and so has the data of its cluster.
  var isProcessMember: Bool { get }
  /// The answer of this cluster; nil when other clusters know it.
  func answer(_ query: FindQuery) -> FindAnswer?
  /// The processes to ask about a credential file that this cluster does not store; nil when it does not know them.
  func redirectToChildCluster(forCredential path: TreePath) -> FindAnswer?
  /// Whether this cluster serves a path, and certainly has no credential there.
  func confirmsAbsence(of path: TreePath) -> Bool
  /// Whether this cluster has recorded the removal or replacement of a user or device at a path.
  func hasFormerUser(at path: TreePath) -> Bool
}

extension OwnCluster {
  package var isProcessMember: Bool { true }
  package func confirmsAbsence(of _: TreePath) -> Bool { false }
  package func hasFormerUser(at _: TreePath) -> Bool { false }
}
