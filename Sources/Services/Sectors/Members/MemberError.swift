// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import GRPCCore
package import GRPCProtobuf
internal import Inodes
package import Raft
internal import Transport
internal import Trust

/// Reasons to refuse a message of another member, or the rest of its stream. Earlier messages of the stream were
/// accepted.
package enum MemberError: Error, Hashable, Sendable {
  /// The caller is not a process of this cluster.
  case permissionDenied
  /// The caller expects another generation than the one here. Contains the one here.
  case wrongGeneration(UInt64)
  /// The sender is not the member that its process is known as, or the message is for another member.
  case wrongMember(End, expected: MemberID?)
  /// The sender's incarnation of the cluster is over. Contains the later incarnation that has replaced it.
  case staleIncarnation(ClusterIncarnation)
  /// The sender must stop: another process, which started earlier, runs as the same member from a copy of its store.
  case runsTwice
  /// The sender's log, as its header describes it, lacks this committed entry that the sender has acknowledged.
  case rolledBack(lacking: LogPosition)
  /// This process has no store yet, or is not serving now.
  case notServing
  /// Too much is being sent to this process, or it is receiving another snapshot. A retry may succeed.
  case busy
  /// The named field is malformed, missing or out of place.
  case invalid(field: String)
  /// The named item exceeds its limit.
  case tooLarge(String, limit: Int, found: Int)

  package enum End: String, Hashable, Sendable {
    case sender
    case receiver
  }
}

extension MemberError: StatusConvertible {
  static let staleIncarnationReason = "STALE_INCARNATION"
  static let runsTwiceReason = "MEMBER_RUNS_TWICE"
  private static let rolledBackReason: String = "MEMBER_ROLLED_BACK"

  /// The entry that a refusal with ``rolledBack(lacking:)`` names; nil for other failures.
  static func lackingPosition(in refusal: StatusDetails) -> LogPosition? {
    guard refusal.reason == self.rolledBackReason, let term = UInt64(refusal.metadata["term"] ?? ""),
      let index = UInt64(refusal.metadata["index"] ?? "")
    else { return nil }
    return LogPosition(index: Raft.LogIndex(index), term: Term(term))
  }

  package var status: GoogleRPCStatus {
    switch self {
    case .permissionDenied: SectorError.permissionDenied.status
    case .wrongGeneration(let generation): SectorError.wrongGeneration(Generation(generation)).status
    case .wrongMember(let end, let expected):
      .init(
        .failedPrecondition, "The \(end.rawValue) is a different member.", reason: "WRONG_MEMBER",
        ["field": end.rawValue].merging(expected.map { ["member": "\($0.rawValue)"] } ?? [:]) { first, _ in first })
    case .staleIncarnation(let incarnation):
      .init(
        .failedPrecondition, "A recovery has ended that incarnation of the cluster.",
        reason: Self.staleIncarnationReason,
        ["incarnation": "\(incarnation.number.rawValue)"]
          .merging(incarnation.warrant.map { ["warrant": Data($0.bytes).base64EncodedString()] } ?? [:]) { first, _ in
            first
          })
    case .runsTwice:
      .init(
        .failedPrecondition, "Another node runs as the same member.", reason: Self.runsTwiceReason)
    case .rolledBack(let position):
      .init(
        .failedPrecondition, "The sender lacks log entries that it has acknowledged.", reason: Self.rolledBackReason,
        ["term": "\(position.term.rawValue)", "index": "\(position.index.rawValue)"])
    case .notServing: SectorError.notServing.status
    case .busy: SectorError.busy.status
    case .invalid(let field): SectorError.invalid(field: field).status
    case .tooLarge(let what, let limit, let found): SectorError.tooLarge(what, limit: limit, found: found).status
    }
  }
}
