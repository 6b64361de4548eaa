// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Sectors
internal import ServiceLifecycle
internal import Support
internal import Transport
internal import Trust

/// Makes sure that only one process at a time runs with a store and its keys.
///
/// If the directory of a process was copied, or the process is started again at its former machine, two processes are
/// the same member. At its start, a process checks whether another one answers with its identity at its addresses, and
/// ends if so. That misses two processes that start at the same time, or cannot reach each other. They are detected
/// later, by one of them or by other members: see ``ProcessRun``.
struct DuplicateProcessWatch: ServiceLifecycle.Service {
  let own: VerifiedCredential
  let run: ProcessRun
  let dialer: Dialer
  let identity: @Sendable () -> MemberIdentity?
  /// The present and former addresses of this process, where a duplicate may answer.
  let addressesToCheck: @Sendable () -> Set<NetworkAddress>
  let listeningTransport: NodeServerTransport
  let logger: Logger

  /// The time before the first check for another process.
  private static let firstCheckDelay = Duration.seconds(2)
  /// The time between two checks.
  private static let checkInterval = Duration.seconds(15)
  /// How long a start waits for another process to answer. Without another process, the result is usually immediate.
  private static let startupCheckTimeout = Duration.seconds(1)

  /// Checks that no other process answers with this identity. Call it before the process listens.
  static func requireNoDuplicate(_ own: VerifiedCredential, at addresses: Set<NetworkAddress>, _ dialer: Dialer)
    async throws(NodeError)
  {
    enum CheckResult {
      case found(NetworkAddress)
      case notFound
      case timedOut
    }
    let found = await withTaskGroup(of: CheckResult.self) { group -> NetworkAddress? in
      for place in addresses {
        group.addTask {
          let isThere = try? await dialer.admittingOlderReleases.withConnection(to: place) {
            $0.peer.keyID == own.keyID
          }
          return isThere ?? false ? .found(place) : .notFound
        }
      }
      group.addTask {
        try? await Task.sleep(for: Self.startupCheckTimeout)
        return .timedOut
      }
      defer { group.cancelAll() }
      for _ in addresses {
        switch await group.next() {
        case .found(let place): return place
        case .notFound: continue
        case .timedOut, nil: return nil
        }
      }
      return nil
    }
    if let found { throw .runsTwice(own.path, at: found) }
  }

  func run() async throws {
    // When the services restart with another store or certificate, this watch ends without an error. The next one uses
    // the same `ProcessRun`.
    await cancelWhenGracefulShutdown {
      var next = ContinuousClock.now + Self.firstCheckDelay
      await Worker("looking for a duplicate", every: Self.checkInterval, startsAtOnce: true).run { round in
        if ContinuousClock.now >= next {
          next = ContinuousClock.now + Self.checkInterval
          await self.checkForDuplicates()
        }
        round.isLast = self.run.mustStopAsDuplicate
        round.wakesEarly = { [run, next] in run.mustStopAsDuplicate || next <= .now }
      }
    }
    if self.run.mustStopAsDuplicate { throw NodeError.runsTwice(self.own.path, at: nil) }
  }

  private func checkForDuplicates() async {
    guard let listening = try? await self.listeningTransport.listeningAddresses else { return }
    for place in self.addressesToCheck().subtracting(listening) { await self.checkForDuplicate(at: place) }
  }

  private func checkForDuplicate(at address: NetworkAddress) async {
    let other = try? await self.dialer.admittingOlderReleases.withConnection(to: address) {
      connection -> MemberIdentity? in
      guard connection.peer.keyID == self.own.keyID, let identity = self.identity() else { return nil }
      return try await MemberConnections.introduceReturningIdentity(identity, over: connection)
    }
    // A process without a store ends when it gets this call. The members refuse a process with another store.
    guard let other = other ?? nil, other.run != self.run.id,
      other.presentOrFutureMember == self.identity()?.presentOrFutureMember
    else { return }
    self.logger.error(
      "another node runs from a copy of this node's directory; the one that started later stops",
      metadata: ["process": "\(self.own.path)", "address": "\(address)"])
    self.run.stopIfEarlierDuplicate(other.run)
  }
}

/// Ends a process without a store once the ``DuplicateProcessWatch`` of its copy has found it.
struct DuplicateProcessStop: ServiceLifecycle.Service {
  let own: TreePath
  let run: ProcessRun

  func run() async throws {
    await cancelWhenGracefulShutdown {
      await Worker("waiting for a duplicate", every: .seconds(1)).run { $0.isLast = self.run.mustStopAsDuplicate }
    }
    if self.run.mustStopAsDuplicate { throw NodeError.runsTwice(self.own, at: nil) }
  }
}
