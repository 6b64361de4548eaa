// SPDX-License-Identifier: Apache-2.0

package import Trust

/// One search for processes. It decides which process to ask next, and interprets each answer. It makes no calls
/// itself: its user sends the query to the process that a step names, and passes back the answer.
///
/// A search begins at cached routes, and follows redirects while they make progress: first upwards, each time to a
/// higher directory, until it reaches a directory that contains the scope; then downwards, each time deeper. If a
/// cluster knows no nearer process, the search continues in its parent cluster. If no process of a directory can be
/// reached, it starts again with known processes further up, which may name others.
package struct ProcessSearch: Sendable {
  /// The maximum number of processes that one search asks, including unreachable ones.
  package static let askCountMax = 256
  /// The maximum number of processes of one directory that a search asks.
  package static let askedPerDirectoryMax = 16

  package enum Step: Hashable, Sendable {
    /// Ask this process, and pass its answer to `nextStep`.
    case ask(KnownProcess, FindQuery)
    case finished(Outcome)
  }

  package enum Event: Hashable, Sendable {
    case answered(FindAnswer)
    /// The process refuses to tell the caller.
    case denied
    /// The process cannot be reached.
    case unreachable
    /// The process answers, but does not know the result, or does not serve queries. The text is for people.
    case unable(String)
    /// The process had the credential file, or knows that it does not exist. Only in a search by `init(credential:)`.
    case credentialAnswered
  }

  package enum Outcome: Hashable, Sendable {
    /// The processes that were found, or none if there are none.
    case found(MatchingProcesses)
    case denied(by: TreePath)
    /// The process that stores the credential file has answered, or a search for a route has learned which processes
    /// answer queries about the scope.
    case responsibleProcessFound
    case failed(SearchFailure)
  }

  /// Why a search found no answer. `hop` counts the redirects that were followed; it is 0 where the search began.
  package enum SearchFailure: Error, Hashable, Sendable {
    /// The search knows no process to ask.
    case nobodyKnown
    /// No process of a directory could be reached or could answer.
    case unreachable(TreePath, hop: Int)
    /// Processes of the first directory redirect to the second, which is no nearer to the scope.
    case noProgress(from: TreePath, to: TreePath, hop: Int)
    /// The search exceeds the limit of redirects, or of processes to ask.
    case limitExceeded
  }

  /// The purpose of a search.
  private enum Purpose: Hashable, Sendable {
    case processes
    case credential
    /// To learn which processes answer queries about the scope.
    case route
  }

  /// A cluster that answered with a redirect.
  private struct RedirectingCluster: Sendable {
    let directory: TreePath
    /// The nearest processes in the part of the path that the cluster stores; nil when its answer did not contain them.
    let nearestAbove: MatchingProcesses?
  }

  package let query: FindQuery
  private let purpose: Purpose
  private let loadBalancingSeed: Int
  /// All steps, in order.
  package private(set) var explanation: [FindLogEntry] = []

  /// The present query: the original one, or the same for a directory further up.
  private var queryWithRaisedScope: FindQuery
  private var starts: [FindStart] = []
  /// The clusters that redirected since the search began, or since it last continued in a parent cluster.
  private var redirectingClusters: [RedirectingCluster] = []
  /// The directory whose processes are being asked. The value is meaningless before the search begins.
  private var askedDirectory: TreePath = .root
  private var processesToAsk: ArraySlice<KnownProcess> = []
  private var askedProcess: KnownProcess?
  /// The paths of processes that were unreachable or could not answer. The search does not ask them again.
  private var failedProcesses: Set<TreePath> = []
  private var lastFailure: SearchFailure?
  private var redirectCount = 0
  private var askCount = 0
  /// The shortest lifetime of the answers that the result depends on.
  private var lifetimeMax: Duration?
  private var mayBeStale = false

  /// - Parameter choice: any number; it selects which of several equal processes is asked first.
  package init(_ query: FindQuery, choice: Int = 0) {
    self.init(query, goal: .processes, choice: choice)
  }

  /// A search for the credential file at a path. Ask the processes that it names for that file. Pass on their redirects
  /// as answers. When a process has the file, or knows that it does not exist, pass on `credentialAnswered`.
  package init(credential path: TreePath, choice: Int = 0) {
    // The file is stored where its directory is.
    let query = FindQuery(kind: .contained, service: nil, scope: path.parent ?? path)
    self.init(query, goal: .credential, choice: choice)
  }

  /// A search that ends as soon as it knows which processes answer queries about the scope
  /// (`RouteTable.AnswerAboutOtherCluster.backgroundQuery`).
  package init(learning query: FindQuery, choice: Int = 0) {
    self.init(query, goal: .route, choice: choice)
  }

  private init(_ query: FindQuery, goal: Purpose, choice: Int) {
    self.query = query
    self.queryWithRaisedScope = query
    self.purpose = goal
    self.loadBalancingSeed = choice
  }

  /// The number of processes that were asked.
  package var roundTripCount: Int { self.askCount }
  package var hopCount: Int { self.redirectCount }

  /// - Parameter here: returns the answer of the process's own cluster to a query; nil when other clusters know the
  ///   answer (`LocalQueryOutcome.parent`), and for clients. If it returns nil, the search uses cached routes.
  package mutating func firstStep(
    _ routeTable: inout RouteTable, now: RouteTime, here: (FindQuery) -> FindAnswer? = { _ in nil }
  ) -> Step {
    self.beginFromKnownRoutes(&routeTable, now, here)
  }

  /// Handles the answer of the process that the last step named.
  package mutating func nextStep(
    _ event: Event, _ routeTable: inout RouteTable, now: RouteTime, here: (FindQuery) -> FindAnswer? = { _ in nil }
  ) -> Step {
    guard let process = self.askedProcess else { return self.finish(.failed(self.lastFailure ?? .nobodyKnown)) }
    self.askedProcess = nil
    switch event {
    case .answered(let answer):
      return self.handleAnswer(answer, of: process, &routeTable, now, here)
    case .denied:
      self.note(.denied(process.path))
      return self.finish(.denied(by: process.path))
    case .unreachable:
      self.note(.unreachable(process.path))
      routeTable.removeFromRoutes(process: process.path)
      return self.skip(over: process, &routeTable, now, here)
    case .unable(let reason):
      self.note(.unable(process.path, reason))
      return self.skip(over: process, &routeTable, now, here)
    case .credentialAnswered:
      return self.finish(.responsibleProcessFound)
    }
  }

  // MARK: Choosing a process

  private mutating func beginFromKnownRoutes(
    _ routeTable: inout RouteTable, _ now: RouteTime, _ here: (FindQuery) -> FindAnswer?
  ) -> Step {
    self.redirectingClusters = []
    if self.purpose == .processes, let found = routeTable.lookUpCache(self.queryWithRaisedScope, now: now) {
      self.note(.remembered(found, of: self.queryWithRaisedScope))
      return self.finish(found)
    }
    self.starts = routeTable.starts(towards: self.queryWithRaisedScope.scope, now: now)
    return self.beginAtNextStart(&routeTable, now, here)
  }

  private mutating func beginAtNextStart(
    _ routeTable: inout RouteTable, _ now: RouteTime, _ here: (FindQuery) -> FindAnswer?
  ) -> Step {
    while !self.starts.isEmpty {
      let start = self.starts.removeFirst()
      self.redirectingClusters = []
      guard start.origin == .here else {
        self.note(.began(start.directory, isRemembered: start.origin == .memory))
        return self.enterDirectory(start.directory, start.processes, &routeTable, now, here)
      }
      guard let answer = here(self.queryWithRaisedScope) else { continue }
      self.note(.askedHere(self.queryWithRaisedScope, start.directory))
      self.askedDirectory = start.directory
      return self.handleAnswer(answer, of: nil, &routeTable, now, here)
    }
    return self.finish(.failed(self.lastFailure ?? .nobodyKnown))
  }

  private mutating func enterDirectory(
    _ directory: TreePath, _ processes: [KnownProcess], _ routeTable: inout RouteTable, _ now: RouteTime,
    _ here: (FindQuery) -> FindAnswer?
  ) -> Step {
    self.askedDirectory = directory
    let left = processes.filter { !self.failedProcesses.contains($0.path) }
    let first = left.isEmpty ? 0 : Int(UInt(bitPattern: self.loadBalancingSeed) % UInt(left.count))
    self.processesToAsk = (left[first...] + left[..<first]).prefix(Self.askedPerDirectoryMax)
    return self.askNext(&routeTable, now, here)
  }

  private mutating func askNext(
    _ routeTable: inout RouteTable, _ now: RouteTime, _ here: (FindQuery) -> FindAnswer?
  ) -> Step {
    guard self.askCount < Self.askCountMax else { return self.finish(.failed(.limitExceeded)) }
    guard let process = self.processesToAsk.popFirst() else {
      self.lastFailure = .unreachable(self.askedDirectory, hop: self.redirectCount)
      return self.beginAtNextStart(&routeTable, now, here)
    }
    self.askCount += 1
    self.askedProcess = process
    self.note(.asked(process, self.queryWithRaisedScope, hop: self.redirectCount))
    return .ask(process, self.queryWithRaisedScope)
  }

  private mutating func skip(
    over process: KnownProcess, _ routeTable: inout RouteTable, _ now: RouteTime, _ here: (FindQuery) -> FindAnswer?
  ) -> Step {
    self.failedProcesses.insert(process.path)
    return self.askNext(&routeTable, now, here)
  }

  // MARK: Interpreting answers

  private mutating func handleAnswer(
    _ answer: FindAnswer, of process: KnownProcess?, _ routeTable: inout RouteTable, _ now: RouteTime,
    _ here: (FindQuery) -> FindAnswer?
  ) -> Step {
    switch answer {
    case .redirect(let redirect): self.followRedirect(redirect, of: process, &routeTable, now, here)
    case .found(let found): self.handleFoundProcesses(found, of: process, &routeTable, now, here)
    }
  }

  private mutating func followRedirect(
    _ redirect: Redirect, of process: KnownProcess?, _ routeTable: inout RouteTable, _ now: RouteTime,
    _ here: (FindQuery) -> FindAnswer?
  ) -> Step {
    let isDescending = self.askedDirectory.isSameOrAncestor(of: self.queryWithRaisedScope.scope)
    // Ignore processes outside of the directory: each process of a directory has its credential there.
    let processes = redirect.processes.filter { $0.path.parent == redirect.directory }
    let direction = RedirectDirection(
      from: self.askedDirectory, to: redirect.directory, towards: self.queryWithRaisedScope.scope)
    // From a directory at or above the scope, a search only goes down, unlike the client's search for the processes
    // that perform an operation. Clusters there know the answer, or a deeper cluster. The nearest processes follow from
    // the answers on the way, which requires that each directory is below the one before.
    guard direction == .downwards || direction == .upwards && !isDescending else {
      self.note(.ledNowhere(from: self.askedDirectory, to: redirect.directory))
      self.lastFailure = .noProgress(from: self.askedDirectory, to: redirect.directory, hop: self.redirectCount)
      return self.beginAtNextStart(&routeTable, now, here)
    }
    guard self.redirectCount < RedirectDirection.redirectCountMax else { return self.finish(.failed(.limitExceeded)) }
    self.redirectCount += 1
    self.note(.redirected(to: redirect.directory, processCount: processes.count))
    // Do not cache the answers of the process's own cluster: it can be asked at any time, and knows the present state.
    if process != nil {
      routeTable.cache(
        Redirect(directory: redirect.directory, processes: processes, lifetime: redirect.lifetime), now: now)
    }
    let nearest = isDescending ? self.nearestAbove(in: redirect) : nil
    if let nearest, process != nil {
      let query = FindQuery(kind: .nearest, service: self.queryWithRaisedScope.service, scope: redirect.directory)
      routeTable.cache(nearest, of: query, upTo: self.askedDirectory, now: now)
    }
    self.redirectingClusters.append(RedirectingCluster(directory: self.askedDirectory, nearestAbove: nearest))
    let isTowardsScope = redirect.directory.isSameOrAncestor(of: self.queryWithRaisedScope.scope)
    if self.purpose == .route && isTowardsScope && !redirect.directory.isRoot {
      return self.endBackgroundLookup(isOwn: false, .responsibleProcessFound, &routeTable, now)
    }
    return self.enterDirectory(redirect.directory, processes, &routeTable, now, here)
  }

  /// The nearest processes in the part that the redirecting cluster stores, if its answer has them and they are
  /// plausible.
  private func nearestAbove(in redirect: Redirect) -> MatchingProcesses? {
    guard self.queryWithRaisedScope.kind == .nearest, let found = redirect.nearestAboveIfReported else { return nil }
    guard let directory = found.directory else { return found }
    let isPossible =
      self.askedDirectory.isSameOrAncestor(of: directory) && directory.isSameOrAncestor(of: redirect.directory)
      && found.processes.allSatisfy { $0.path.parent == directory }
    return isPossible ? found : nil
  }

  private mutating func handleFoundProcesses(
    _ found: MatchingProcesses, of process: KnownProcess?, _ routeTable: inout RouteTable, _ now: RouteTime,
    _ here: (FindQuery) -> FindAnswer?
  ) -> Step {
    let isDescending = self.askedDirectory.isSameOrAncestor(of: self.queryWithRaisedScope.scope)
    if let process, !self.isCredibleResult(found, isDescending: isDescending) {
      self.note(.unable(process.path, "it names nodes that are not on the way"))
      return self.skip(over: process, &routeTable, now, here)
    }
    self.note(.found(found))
    self.mayBeStale = self.mayBeStale || found.mayBeStale
    if process != nil {
      routeTable.cache(found, of: self.queryWithRaisedScope, upTo: isDescending ? self.askedDirectory : .root, now: now)
    }
    if self.purpose == .route {
      return self.endBackgroundLookup(isOwn: true, .responsibleProcessFound, &routeTable, now)
    }
    // Continue above only after an empty answer from a cluster on the path to the scope. A process elsewhere answers
    // for all directories up to the root.
    guard self.queryWithRaisedScope.kind == .nearest, found.isEmpty, isDescending else { return self.finish(found) }
    self.capLifetime(found.lifetime)
    var lowest = self.askedDirectory
    while let link = self.redirectingClusters.popLast() {
      guard let nearest = link.nearestAbove else { break }
      if !nearest.isEmpty {
        self.note(.found(nearest))
        return self.finish(nearest)
      }
      self.capLifetime(nearest.lifetime)
      lowest = link.directory
    }
    guard let parent = lowest.parent else { return self.finish(found) }
    self.queryWithRaisedScope = FindQuery(kind: .nearest, service: self.queryWithRaisedScope.service, scope: parent)
    self.note(.wentUp(self.queryWithRaisedScope))
    return self.beginFromKnownRoutes(&routeTable, now, here)
  }

  /// Returns whether the answering process can know the result, and the processes lie in the directory that it names.
  private func isCredibleResult(_ found: MatchingProcesses, isDescending: Bool) -> Bool {
    guard let directory = found.directory else { return found.processes.isEmpty }
    let isInside =
      switch self.queryWithRaisedScope.kind {
      case .contained: directory == self.queryWithRaisedScope.scope
      case .nearest:
        directory.isSameOrAncestor(of: self.queryWithRaisedScope.scope)
          && (!isDescending || self.askedDirectory.isSameOrAncestor(of: directory))
      }
    return isInside && found.processes.allSatisfy { $0.path.parent == directory }
  }

  private mutating func capLifetime(_ lifetime: Duration) {
    self.lifetimeMax = min(self.lifetimeMax ?? lifetime, lifetime)
  }

  private mutating func finish(_ found: MatchingProcesses) -> Step {
    self.capLifetime(found.lifetime)
    let result = MatchingProcesses(
      directory: found.directory, processes: found.processes, lifetime: self.lifetimeMax ?? found.lifetime,
      isStale: self.mayBeStale || found.mayBeStale)
    return self.finish(.found(result))
  }

  private func finish(_ outcome: Outcome) -> Step {
    .finished(outcome)
  }

  private mutating func endBackgroundLookup(
    isOwn: Bool, _ outcome: Outcome, _ routeTable: inout RouteTable, _ now: RouteTime
  ) -> Step {
    routeTable.endBackgroundLookup(self.query, isOwn: isOwn, now: now)
    return .finished(outcome)
  }

  private mutating func note(_ note: FindLogEntry) {
    // The limit is only a safeguard: each step adds only a few entries.
    if self.explanation.count < 4 * Self.askCountMax { self.explanation.append(note) }
  }
}
