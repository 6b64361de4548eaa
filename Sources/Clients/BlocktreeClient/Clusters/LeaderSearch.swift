// SPDX-License-Identifier: Apache-2.0

package import Trust

/// Decides which known process a call tries next, until it finds the one that serves it. Does no I/O.
///
/// Each round tries every process once: first the leader named by the last answer, then the others in the order of the
/// ``ClusterEndpoints``. Unreachable processes are skipped without a pause. Pauses come only after answers that name no
/// leader, and between rounds.
package struct LeaderSearch: Sendable {
  package typealias Endpoint = ClusterEndpoints.Endpoint

  /// The pause before the next attempt.
  package enum Pause: Hashable, Sendable {
    case none
    /// Processes answer, but none leads: an election takes a moment. The pause starts short and grows with each round,
    /// counted from 0.
    case election(round: Int)
    /// No process can be reached.
    case outage
  }

  /// The maximum number of redirects without a pause in one round. Processes that name each other could cause an
  /// endless loop.
  package static let redirectsPerRoundMax = 8

  /// Processes that were unreachable or do not lead, in this round.
  private var asked: Set<Endpoint> = []
  private var declined: Set<TreePath> = []
  private(set) var anyDeclined = false
  /// How many of the tried processes refuse the caller's credential.
  private var credentialRefusalCount = 0
  private var leader: TreePath?
  private var redirectCount = 0
  private var roundCount = 0
  private var registryVersion: Int?

  package init() {}

  /// The process to try next; nil if none is known. Returns the same one until its outcome is reported.
  package mutating func nextCycling(in registry: ClusterEndpoints) -> Endpoint? {
    if let registryVersion, registryVersion != registry.servingProcessChangeCount { self.resetRound() }
    self.registryVersion = registry.servingProcessChangeCount
    if let place = self.candidate(in: registry) { return place }
    self.roundCount += 1
    self.resetRound()
    return self.candidate(in: registry)
  }

  /// The addresses that may be dialled together: those of the named leader, or else all that this round has not tried.
  func candidates(in registry: ClusterEndpoints) -> [Endpoint] {
    let named: [Endpoint] = (self.leader.map(registry.endpoints) ?? []).filter { self.isUntried($0, in: registry) }
    return named.isEmpty ? registry.endpointsInOrder.filter { self.isUntried($0, in: registry) } : named
  }

  /// Records that a process cannot serve the call now, for example because it could not be reached.
  package mutating func connectionFailed(_ place: Endpoint, in registry: ClusterEndpoints) -> Pause {
    self.asked.insert(place)
    if self.candidate(in: registry) != nil { return .none }
    return self.anyDeclined ? .election(round: self.roundCount) : .outage
  }

  /// Records that a process refuses the caller's credential.
  package mutating func refusedCredential(_ place: Endpoint, in registry: ClusterEndpoints) -> Pause {
    self.credentialRefusalCount += 1
    return self.connectionFailed(place, in: registry)
  }

  /// Whether the refusal of the credential is final: at least half of the processes tried in this round refuse it, and
  /// none has accepted it. One refusal is not enough: a node that lags may not know the credential yet.
  package var isCredentialRefused: Bool { !self.anyDeclined && self.credentialRefusalCount * 2 >= self.asked.count }

  /// Records that a process does not lead. Call `declined` of the ``ClusterEndpoints`` first.
  package mutating func declined(_ place: Endpoint, leader: KnownProcess?, in registry: ClusterEndpoints) -> Pause {
    self.asked.insert(place)
    if let path = registry.processPath(of: place) { self.declined.insert(path) }
    self.anyDeclined = true
    self.leader = leader?.path
    guard let path = self.leader, self.redirectCount < Self.redirectsPerRoundMax,
      registry.endpoints(of: path).contains(where: { self.isUntried($0, in: registry) })
    else {
      self.leader = nil
      return .election(round: self.roundCount)
    }
    self.redirectCount += 1
    return .none
  }

  private mutating func resetRound() {
    self.asked = []
    self.declined = []
    self.anyDeclined = false
    self.credentialRefusalCount = 0
    self.leader = nil
    self.redirectCount = 0
  }

  private func candidate(in registry: ClusterEndpoints) -> Endpoint? {
    if let leader {
      let place = registry.endpoints(of: leader).first { self.isUntried($0, in: registry) }
      if let place { return place }
    }
    return registry.endpointsInOrder.first { self.isUntried($0, in: registry) }
  }

  private func isUntried(_ place: Endpoint, in registry: ClusterEndpoints) -> Bool {
    if self.asked.contains(place) { return false }
    // Skip other addresses of a process that has already declined.
    return registry.processPath(of: place).map { !self.declined.contains($0) } ?? true
  }
}
