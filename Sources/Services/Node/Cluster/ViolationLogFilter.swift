// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Raft
internal import Replication
internal import Sectors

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

  /// Logs violations by other members, or by this one, until the task is cancelled.
  static func logViolations(in cluster: SectorCluster, to logger: Logger) async {
    var notes = ViolationLogFilter()
    for await violation in cluster.protocolViolations where notes.shouldLog(violation, at: .now) {
      // This member's own disk has lost the entry, and the other member is right. `ScrubKeeper` handles the loss.
      if violation.kind == .commitBeyondLog, cluster.replica.firstLostEntry != nil { continue }
      let member = violation.member.map { cluster.members.path(of: $0).map { "\($0)" } ?? "\($0.rawValue)" }
      logger.error(
        "ignored a message that breaks the rules of the consensus",
        metadata: ["member": "\(member ?? "this one")", "violation": "\(violation.kind)"])
    }
  }
}
