// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf
package import SectorStore
internal import Transport

/// Reasons to refuse a snapshot, in addition to ``MemberError``. No new store was created.
package enum SnapshotError: Error, Hashable, Sendable {
  /// The items violate a rule of snapshots.
  case fault(SnapshotFault)
  /// The disk is full. Received items are kept, and the sender can continue once space is free.
  case noSpace
  /// The member already has the log up to the snapshot's index, or has applied more.
  case notNeeded
}

extension SnapshotError: StatusConvertible {
  package var status: GoogleRPCStatus {
    switch self {
    case .fault(let fault):
      .init(
        .dataLoss, "The received data is not a snapshot.", reason: "DATA_LOSS",
        ["part": "snapshot", "fault": fault.rawValue])
    case .noSpace:
      .init(
        .resourceExhausted, "The disk is full.", reason: "NO_SPACE", ["retry_delay_ms": "5000"],
        retryAfter: .seconds(5))
    case .notNeeded:
      .init(.failedPrecondition, "The member has this data already.", reason: "NOT_NEEDED")
    }
  }
}
