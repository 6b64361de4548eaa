// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Support
internal import Trust

/// Decides whether this node serves a storage-only site below it, because none of the site's gateways answers.
///
/// Both may serve at once, because the site's cluster orders all commits and holds all locks, and neither grants leases
/// there. So a wrong decision to serve is harmless, but a wrong redirect fails the call. That is why the answer of a
/// gateway is never cached. Clients cache the redirect instead.
final class GatewayFallback: Sendable {
  private enum Outcome: Sendable {
    case gatewayAnswers
    case onlyStorageAnswers
    /// This node could not serve either, and the caller may have a better route to the site.
    case nothingAnswers
  }

  private struct State {
    /// The last check of each site at which no gateway answered.
    var outages: [FileID: (outcome: Outcome, time: ContinuousClock.Instant)] = [:]
    /// The callers that wait for each running check.
    var checks: [FileID: [AsyncStream<Outcome>.Continuation]] = [:]
  }

  private enum Step {
    case use(Outcome)
    case join
    case check(duringOutage: Outcome?)
  }

  private static let checkTimeout: Duration = .seconds(2)
  private static let checkInterval: Duration = .milliseconds(500)
  /// How long a call waits for a check during an outage. The check continues afterwards.
  private static let outageWait: Duration = .milliseconds(100)
  private static let outageLifetime: Duration = .seconds(60)

  private let isServing: @Sendable (KnownProcess) async -> Bool
  private let now: @Sendable () -> ContinuousClock.Instant
  private let state: Mutex<State> = Mutex(State())

  /// - Parameter isServing: asks a node, and must return when it is cancelled.
  init(
    isServing: @escaping @Sendable (KnownProcess) async -> Bool,
    now: @escaping @Sendable () -> ContinuousClock.Instant = { ContinuousClock.now }
  ) {
    self.isServing = isServing
    self.now = now
  }

  /// Whether only gateways serve a site's files, and none of them answers, but a storage-only node does.
  ///
  /// - Parameter nodes: all processes in the site's top directory.
  func isNeeded(at site: FileID, nodes: [KnownProcess]) async -> Bool {
    let gateways: [KnownProcess] = nodes.filter { $0.hosts(.filesystem) }
    guard !gateways.isEmpty, !gateways.contains(where: { $0.hosts(.sector) }) else { return false }
    let (outcomes, waiter) = AsyncStream.makeStream(of: Outcome.self)
    var outage: Outcome?
    switch self.nextStep(at: site, for: waiter) {
    case .use(let outcome): return outcome == .onlyStorageAnswers
    case .join: break
    case .check(let known):
      outage = known
      Task { self.record(await self.check(gateways, storage: nodes.filter { $0.hosts(.sector) }), at: site) }
    }
    let outcome: Outcome? = try? await withTimeout(outage == nil ? nil : Self.outageWait) { () async -> Outcome? in
      for await outcome in outcomes { return outcome }
      return nil
    }
    return (outcome ?? outage) == .onlyStorageAnswers
  }

  private func nextStep(at site: FileID, for waiter: AsyncStream<Outcome>.Continuation) -> Step {
    let now: ContinuousClock.Instant = self.now()
    return self.state.withLock { (state: inout State) -> Step in
      let isChecking: Bool = state.checks[site] != nil
      var known: Outcome?
      if let outage = state.outages[site], now - outage.time < Self.outageLifetime {
        if isChecking || now - outage.time < Self.checkInterval { return .use(outage.outcome) }
        known = outage.outcome
      }
      state.checks[site, default: []].append(waiter)
      return isChecking ? .join : .check(duringOutage: known)
    }
  }

  private func record(_ outcome: Outcome, at site: FileID) {
    let now: ContinuousClock.Instant = self.now()
    let waiters: [AsyncStream<Outcome>.Continuation] = self.state.withLock { state in
      state.outages = state.outages.filter { $0.key != site && now - $0.value.time < Self.outageLifetime }
      if outcome != .gatewayAnswers { state.outages[site] = (outcome: outcome, time: now) }
      return state.checks.removeValue(forKey: site) ?? []
    }
    for waiter in waiters {
      waiter.yield(outcome)
      waiter.finish()
    }
  }

  private func check(_ gateways: [KnownProcess], storage: [KnownProcess]) async -> Outcome {
    async let storageAnswers: Bool = self.isAnyServing(storage)
    if await self.isAnyServing(gateways) { return .gatewayAnswers }
    return await storageAnswers ? .onlyStorageAnswers : .nothingAnswers
  }

  private func isAnyServing(_ nodes: [KnownProcess]) async -> Bool {
    await withTaskGroup(of: Bool.self, returning: Bool.self) { group in
      defer { group.cancelAll() }
      for node in nodes {
        group.addTask { (try? await withTimeout(Self.checkTimeout) { await self.isServing(node) }) == true }
      }
      for await isServing in group where isServing { return true }
      return false
    }
  }
}
