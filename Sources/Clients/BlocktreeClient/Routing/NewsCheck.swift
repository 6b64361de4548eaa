// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Transport
internal import Trust

/// Asks all known nodes of a cluster for their proofs once a minute, so that a removed node cannot hide its revocation.
///
/// If the user has named the addresses, only the node in use is asked.
final class NewsCheck: Sendable {
  private typealias Endpoint = ClusterEndpoints.Endpoint

  /// One check of one directory.
  private struct Round: Sendable {
    let start: ContinuousClock.Instant
    /// The nodes that have neither answered nor failed. An unknown node is named after its address.
    var pending: Set<TreePath>
    var answerCount: Int = 0
  }

  private struct State: StateWithWaiters {
    weak var router: ClientRouter?
    var rounds: [TreePath: Round] = [:]
    /// When a call last looked whether a check is due, by directory.
    var lastLooks: [TreePath: ContinuousClock.Instant] = [:]
    /// When a private call first had to wait for each directory. Calls wait only once an hour.
    var waitStarts: [TreePath: ContinuousClock.Instant] = [:]
    /// The nodes that searches have found, by directory.
    var found: [TreePath: [Endpoint]] = [:]
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    var lastWaiterID: UInt64 = 0
    var outcomeCount: Int = 0
  }

  private static let interval: Duration = .milliseconds(NewsLog.checkIntervalMilliseconds)
  private static let lifetime: Duration = .milliseconds(NewsLog.lifetimeMilliseconds)
  private static let lookPause: Duration = .milliseconds(500)
  /// Enough for a relayed connection.
  private static let askTimeout: Duration = .seconds(15)
  /// The pool's lane for connections that are opened only for a check.
  private static let lane: Int = -1
  private static let directoryCountMax: Int = 1_024

  private let trust: KnownTrust
  private let asksOthers: Bool
  private let state: Mutex<State> = Mutex(State())

  init(_ trust: KnownTrust, asksOthers: Bool) {
    self.trust = trust
    self.asksOthers = asksOthers
  }

  func setRouter(_ router: ClientRouter) { self.state.withLock { $0.router = router } }

  /// Adds the nodes that a search has found. Messages go to them without a route.
  func learn(_ found: FoundProcesses) {
    guard let directory = found.directory.flatMap({ try? TreePath(parsing: $0) }) else { return }
    let endpoints: [Endpoint] = found.processes.filter { !$0.isProgram }.flatMap { process -> [Endpoint] in
      guard let path = try? TreePath(parsing: process.path) else { return [] }
      return Endpoint.all(of: path, published: process.addresses, known: [])
    }
    self.state.withLock { state in
      guard state.found[directory] != nil || state.found.count < Self.directoryCountMax else { return }
      let former: [Endpoint] = (state.found[directory] ?? []).filter { !endpoints.contains($0) }
      state.found[directory] = Array((endpoints + former).prefix(ClusterEndpoints.learnedCountMax))
    }
  }

  // MARK: Asking

  /// Begins a check in the background, unless one within the last minute has made that unnecessary.
  ///
  /// - Parameters:
  ///   - connection: the one that a call is about to use; nil if the call has yet to dial.
  ///   - sharesConnections: false to leave the client's connections alone, so that they can become idle.
  func beginIfDue(for directory: TreePath, beside connection: NodeConnection? = nil, sharesConnections: Bool = true) {
    guard !self.hasRecentRound(for: directory), !self.asksOthers || self.isDue(directory) else { return }
    self.begin(for: directory, beside: connection, sharesConnections: sharesConnections)
  }

  private func isDue(_ directory: TreePath) -> Bool {
    let now: ContinuousClock.Instant = .now
    let router: ClientRouter? = self.state.withLock { state in
      if let last = state.lastLooks[directory], now < last + Self.lookPause { return nil }
      state.lastLooks = state.lastLooks.filter { now < $0.value + Self.lookPause }
      state.lastLooks[directory] = now
      return state.router
    }
    guard let router else { return false }
    let log: NewsLog = self.trust.log
    if log.isCheckDue(for: directory, at: KnownTrust.now) { return true }
    // A call that must wait for answers needs the other nodes dialled beside its own.
    let known: Set<TreePath> = self.knownNodes(of: directory, router)
    guard let node = known.first else { return false }
    return log.wait(beforeCalling: node, known: known, failed: [], waited: 0, at: KnownTrust.now) > 0
  }

  private func knownNodes(of directory: TreePath, _ router: ClientRouter) -> Set<TreePath> {
    Set(Self.byNode(self.endpoints(of: directory, router), in: directory).keys)
  }

  private func hasRecentRound(for directory: TreePath) -> Bool {
    self.state.withLock { $0.rounds[directory]?.start }.map { .now < $0 + Self.interval } ?? false
  }

  private func begin(for directory: TreePath, beside connection: NodeConnection?, sharesConnections: Bool) {
    guard let router = self.state.withLock({ $0.router }) else { return }
    let (pool, used): (ConnectionPool, NodeConnection?) = (router.shared.pool, sharesConnections ? connection : nil)
    let endpoints: [Endpoint] = self.endpoints(of: directory, router)
    var nodes: [TreePath: [Endpoint]] = Self.byNode(endpoints, in: directory)
    if let used { nodes[used.peer.path] = [] }
    let start: ContinuousClock.Instant = .now
    guard !nodes.isEmpty, self.add(Round(start: start, pending: Set(nodes.keys)), for: directory) else { return }
    if self.asksOthers { self.trust.noteCheck(of: directory) }
    // The call is about to dial the first address.
    let shared: Endpoint? = sharesConnections && used == nil ? endpoints.first : nil
    for (node, places) in nodes {
      let pooled: NodeConnection? = sharesConnections ? pool.openConnection(toProcess: node)?.connection : nil
      let open: NodeConnection? = used?.peer.path == node ? used : pooled
      // The task ends with the pool's connections at the latest.
      Task.detached {
        let hasAnswered: Bool? = try? await withTimeout(Self.askTimeout) {
          if let open { return await self.ask(over: open) }
          return await self.ask(at: places, in: pool, sharing: shared)
        }
        self.finish(node, in: directory, since: start, hasAnswered: hasAnswered == true)
      }
    }
  }

  private func endpoints(of directory: TreePath, _ router: ClientRouter) -> [Endpoint] {
    guard self.asksOthers else { return [] }
    let routed: [Endpoint] = router.clusters.filter { $0.home == directory }.flatMap(\.endpoints)
    let found: [Endpoint] = self.state.withLock { $0.found[directory] ?? [] }
    var seen: Set<Endpoint> = []
    return (routed + found).filter { seen.insert($0).inserted }
  }

  private static func byNode(_ endpoints: [Endpoint], in directory: TreePath) -> [TreePath: [Endpoint]] {
    Dictionary(grouping: endpoints) { $0.path ?? (try? directory.appending("\($0.address)")) ?? directory }
  }

  /// Returns false if another call has just begun a round.
  private func add(_ round: Round, for directory: TreePath) -> Bool {
    self.state.withLock { state in
      state.rounds = state.rounds.filter { round.start < $0.value.start + Self.interval }
      guard state.rounds[directory] == nil else { return false }
      state.rounds[directory] = round
      return true
    }
  }

  /// Returns whether a node that is not void has answered.
  private func ask(over connection: NodeConnection) async -> Bool {
    do { try await self.trust.refresh(over: connection) } catch { return false }
    return !self.trust.current.isVoid(connection.peer)
  }

  /// Asks one node, at whichever of its addresses answers first.
  private func ask(at places: [Endpoint], in pool: ConnectionPool, sharing shared: Endpoint?) async -> Bool {
    await withTaskGroup(of: Bool.self, returning: Bool.self) { group in
      defer { group.cancelAll() }
      for (index, place) in places.enumerated() {
        group.addTask {
          if index > 0, (try? await Task.sleep(for: DialRace.headStart * index)) == nil { return false }
          let lane: Int = place == shared ? 0 : Self.lane
          guard
            let connection = try? await pool.connection(
              to: place.address, expecting: place.path, lane: lane, early: true)
          else { return false }
          defer { if lane == Self.lane { connection.beginGracefulShutdown() } }
          return await self.ask(over: connection)
        }
      }
      for await hasAnswered in group where hasAnswered { return true }
      return false
    }
  }

  private func finish(
    _ node: TreePath, in directory: TreePath, since start: ContinuousClock.Instant, hasAnswered: Bool
  ) {
    let waiters: [UInt64: CheckedContinuation<Void, Never>] = self.state.withLock { state in
      if state.rounds[directory]?.start == start {
        state.rounds[directory]?.pending.remove(node)
        if hasAnswered { state.rounds[directory]?.answerCount += 1 }
      }
      state.outcomeCount += 1
      return exchange(&state.waiters, with: [:])
    }
    for waiter in waiters.values { waiter.resume() }
  }

  // MARK: Waiting

  /// Holds back a private call while fewer than two nodes of its cluster have brought news within the last hour.
  func waitForAnswers(beforeCalling node: TreePath) async throws {
    guard self.asksOthers, let router = self.state.withLock({ $0.router }) else { return }
    let directory: TreePath = node.parent ?? .root
    let known: Set<TreePath> = self.knownNodes(of: directory, router)
    guard self.trust.log.wait(beforeCalling: node, known: known, failed: [], waited: 0, at: KnownTrust.now) > 0 else {
      return
    }
    // Another program's check may have failed, or was cut short.
    if !self.hasRecentRound(for: directory) { self.begin(for: directory, beside: nil, sharesConnections: true) }
    let start: ContinuousClock.Instant = self.state.withLock { state in
      let now: ContinuousClock.Instant = .now
      state.waitStarts = state.waitStarts.filter { now < $0.value + Self.lifetime }
      let start: ContinuousClock.Instant = state.waitStarts[directory] ?? now
      state.waitStarts[directory] = start
      return start
    }
    try await self.wait { rounds in
      let waited: UInt64 = UInt64(clamping: (ContinuousClock.now - start).wholeMilliseconds)
      let failed: Set<TreePath> = known.subtracting(rounds[directory]?.pending ?? [])
      return .milliseconds(
        self.trust.log.wait(beforeCalling: node, known: known, failed: failed, waited: waited, at: KnownTrust.now))
    }
  }

  /// Lets the running checks bring two answers before the program ends. Otherwise short programs would never get news.
  func finishChecks(within limit: Duration) async {
    guard self.trust.isSaved else { return }
    let end: ContinuousClock.Instant = .now + limit
    try? await self.wait { rounds in
      rounds.values.allSatisfy { $0.pending.isEmpty || $0.answerCount >= 2 } ? .zero : end - .now
    }
  }

  /// - Parameter rest: how much longer to wait. Asked again after each answer or failure.
  private func wait(_ rest: ([TreePath: Round]) -> Duration) async throws {
    while true {
      try Task.checkCancellation()
      let (rounds, count): ([TreePath: Round], Int) = self.state.withLock { ($0.rounds, $0.outcomeCount) }
      let limit: Duration = rest(rounds)
      guard limit > .zero else { return }
      _ = try? await withTimeout(limit) { await self.state.wait { $0.outcomeCount != count } }
    }
  }
}
