// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Logging
internal import Support
internal import Transport
internal import Trust

/// Detects that other processes no longer accept this one, and logs it once.
///
/// No process is notified of its removal: the others just stop sending messages. A refusal is no proof either, because
/// an attacker on the network could fake it. So this service only logs its observations, and waits.
struct PeerRefusalWatch: Sendable {
  let own: VerifiedCredential
  let pool: ConnectionPool
  let knownProcesses: KnownProcesses
  /// Whether this process is a member that knows its leader, which may be itself. Then it asks no process whether it is
  /// accepted.
  let hasLeader: @Sendable () -> Bool
  let logger: Logger

  private static let interval: Duration = .seconds(4)
  /// The number of consecutive refusals before they are logged: a process that has just started may not know this one
  /// yet.
  private static let refusalsMin = 2
  /// The maximum number of processes that are asked in each round, one after the other.
  private static let askedProcessesMax = 3

  /// Whether other processes accept this one, by their answers so far.
  struct AcceptanceTracker: Hashable, Sendable {
    enum Answer: Sendable {
      case accepted
      case refused
      /// No process could be reached.
      case unknown
    }

    enum AcceptanceChange: Sendable {
      case removed
      case acceptedAgain
    }

    private var refusalCount = 0
    private(set) var isRemoved = false

    /// - Returns: the change to log; nil for none.
    mutating func record(_ answer: Answer) -> AcceptanceChange? {
      switch answer {
      case .unknown: return nil
      case .accepted:
        defer { self = AcceptanceTracker() }
        return self.isRemoved ? .acceptedAgain : nil
      case .refused:
        self.refusalCount += 1
        guard self.refusalCount >= PeerRefusalWatch.refusalsMin, !self.isRemoved else { return nil }
        self.isRemoved = true
        return .removed
      }
    }
  }

  func run() async {
    var standing: AcceptanceTracker = AcceptanceTracker()
    await Worker("checking that other nodes accept this one", every: Self.interval).run { _ in
      let answer: AcceptanceTracker.Answer = self.hasLeader() ? .accepted : await self.askPeersForAcceptance()
      self.logChange(standing.record(answer))
    }
  }

  private func askPeersForAcceptance() async -> AcceptanceTracker.Answer {
    let home = self.own.directory
    var places = self.knownProcesses.allProcesses(in: home)
    if !places.contains(where: { $0.path != self.own.path }), let parent = home.parent {
      places = self.knownProcesses.allProcesses(in: parent)
    }
    var answer = AcceptanceTracker.Answer.unknown
    for place in places.filter({ $0.path != self.own.path }).prefix(Self.askedProcessesMax) {
      guard let address = place.addresses.first else { continue }
      do {
        _ = try await self.pool.connection(to: address, expecting: place.path)
        return .accepted
      } catch {
        if (error as? ConnectionError)?.isOwnCertificateRejected ?? false { answer = .refused }
      }
    }
    return answer
  }

  private func logChange(_ news: AcceptanceTracker.AcceptanceChange?) {
    let process: Logger.Metadata = ["process": "\(self.own.path)"]
    switch news {
    case nil: break
    case .removed where self.own.notAfter < WallClock.date():
      self.logger.error(
        "this node's certificate has expired, and other nodes refuse it: see 'btnode renew'", metadata: process)
    case .removed:
      self.logger.error(
        """
        the other nodes refuse this one: it was removed from the domain, or its path was given to other keys. It \
        does not serve any more, and can be stopped. To add it again: 'btnode request', 'btrpc node add', 'btnode \
        join'
        """, metadata: process)
    case .acceptedAgain: self.logger.notice("the other nodes accept this one again", metadata: process)
    }
  }
}
