// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Raft
internal import Replication
internal import Sectors
internal import ServiceLifecycle
internal import Trust

/// Logs violations of Raft's rules, and ends this member's part if the leader contradicts its committed entries.
///
/// Other members have then lost acknowledged changes, and this store may have the last copy. It can never follow that
/// leader, and would be overwritten by a snapshot.
struct ViolationWatch: ServiceLifecycle.Service {
  let cluster: SectorCluster
  let end: StopOrRestartRequest
  let logger: Logger

  func run() async throws {
    await cancelWhenGracefulShutdown {
      var filter: ViolationLogFilter = ViolationLogFilter()
      for await violation in self.cluster.protocolViolations where filter.shouldLog(violation, at: .now) {
        if violation.kind == .committedEntryContradicted { self.end.request(.storeDiverged) }
        // This member's own disk has lost the entry, and the other member is right. `ScrubKeeper` handles the loss.
        if violation.kind == .commitBeyondLog, self.cluster.replica.firstLostEntry != nil { continue }
        let member: String? = violation.member.map { id in
          self.cluster.members.path(of: id).map { "\($0)" } ?? "\(id.rawValue)"
        }
        self.logger.error(
          "ignored a message that breaks the rules of the consensus",
          metadata: ["member": "\(member ?? "this one")", "violation": "\(violation.kind)"])
      }
    }
  }
}

/// Decides which violations of the consensus's rules are logged. A lasting violation is reported with each heartbeat,
/// but logged rarely.
struct ViolationLogFilter {
  /// After this time, the same violation is logged again.
  static let repeatInterval = Duration.seconds(600)

  private var lastLogged: [Violation: ContinuousClock.Instant] = [:]

  mutating func shouldLog(_ violation: Violation, at now: ContinuousClock.Instant) -> Bool {
    if let last = self.lastLogged[violation], now < last + Self.repeatInterval { return false }
    // Bounded by the number of members and kinds.
    self.lastLogged[violation] = now
    return true
  }
}
