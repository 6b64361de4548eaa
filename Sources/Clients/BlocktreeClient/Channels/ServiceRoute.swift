// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Transport
internal import Trust

/// Leads the calls that arrive at its entrance to a process that has an exposed server, and replaces that process when
/// it fails. `btrpc connect`, `btrpc rpc` and channels all use it.
struct ServiceRoute: Sendable {
  private static let checkInterval: Duration = .seconds(2)
  /// How long a further connection may delay the next check. Its dial continues afterwards.
  private static let laneTimeout: Duration = .seconds(1)

  let name: ExposedName
  let entrance: ProxyEntrance
  private let queue: ExposedCallQueue = ExposedCallQueue()
  /// Not the client's pool: the client closes a connection when its own calls are late, as it can repeat them.
  private let pool: ConnectionPool

  init(to service: String, in scope: String, _ client: Client) throws {
    self.name = try ExposedName(service, in: scope, client)
    self.entrance = ProxyEntrance(scope: self.name.scope, service: service, source: self.queue)
    self.pool = client.core.shared.pool.makePoolForProxy()
  }

  /// Routes calls while `body` runs, and then ends them. Call it once.
  ///
  /// - Parameter body: gets the outcomes of searches: nil, or the reason why no process takes calls.
  func run<Result>(_ body: (AsyncStream<BlocktreeError?>) async throws -> Result) async throws -> Result {
    let (outcomes, report) = AsyncStream.makeStream(of: BlocktreeError?.self, bufferingPolicy: .bufferingNewest(1))
    let search: ExposingProcessSearch = ExposingProcessSearch(self.name, self.pool)
    return try await withThrowingTaskGroup(of: Void.self) { group in
      defer { group.cancelAll() }
      group.addTask { await self.pool.run() }
      group.addTask { await ClientRouter.watchTransferProgress { self.pool.connections } }
      group.addTask { await search.followProcesses() }
      group.addTask { try await self.searchRepeatedly(search) { report.yield($0) } }
      return try await body(outcomes)
    }
  }

  private func searchRepeatedly(_ search: ExposingProcessSearch, report: (BlocktreeError?) -> Void) async throws {
    var outage: ServiceOutage = ServiceOutage()
    var backoff: Backoff = Backoff(from: .milliseconds(50), to: .milliseconds(500))
    var former: ExposingProcessSearch.Choice?
    while true {
      do {
        let choice: ExposingProcessSearch.Choice = try await search.choose(preferring: former.take())
        former = choice
        outage.end()
        backoff.reset()
        await self.use(choice)
        report(nil)
      } catch {
        try Task.checkCancellation()
        let failure: BlocktreeError = try BlocktreeError(thrown: error)
        let waits: Bool = outage.letsCallsWait(after: ServiceOutage.Cause(failure), at: .now)
        let status: BlocktreeError = self.status(for: failure)
        self.queue.suspend(because: status, keepsWaitingCalls: waits)
        if !waits { backoff.reset() }
        report(failure.reason == .notExposed ? status : failure)
      }
      try await backoff.sleep()
      try? await withTimeout(Self.checkInterval) { await self.queue.waitForCall() }
    }
  }

  private func use(_ choice: ExposingProcessSearch.Choice) async {
    guard let lane = self.queue.choose(choice.connection.proxyUpstream) else { return }
    let further: NodeConnection? = try? await withTimeout(Self.laneTimeout) {
      let connection: NodeConnection = try await self.pool.connection(
        to: choice.endpoint.address, expecting: choice.connection.peer.path, lane: lane)
      // Calls to exposed servers pass no interceptor.
      try await self.name.requireProof(at: connection)
      return connection
    }
    if let further { self.queue.addLane(further.proxyUpstream) }
  }

  /// The error for calls. They must not take a search's NOT_FOUND or UNIMPLEMENTED for the server's answer.
  private func status(for failure: BlocktreeError) -> BlocktreeError {
    let name: String = "\(self.name.service) in \(self.name.scope)"
    func unavailable(_ reason: BlocktreeError.Reason, _ message: String) -> BlocktreeError {
      BlocktreeError(code: .unavailable, reason: reason, message: message, retry: .later)
    }
    return switch ServiceOutage.Cause(failure) {
    case .notExposed: unavailable(.notExposed, "no running server is exposed as \(name); see 'btrpc services'")
    case .refused where failure.code == .notFound: unavailable(.notExposed, "\(name): \(failure.message)")
    case .unsupported, .unreachable: unavailable(.peerUnreachable, "\(name): \(failure.message)")
    case .full, .refused: failure
    }
  }
}
