// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf
internal import Inodes
internal import Transport
internal import Trust

extension SectorError: StatusConvertible {
  /// The detail that distinguishes an outdated credential from a wrong signature. Both errors have the same reason.
  package static let credentialOutdatedDetail = "REMOVED"
  /// The field that distinguishes `quotaMoveTooLarge` from other limits.
  package static let quotaMoveField = "files in a directory that moves between limits"

  package var status: GoogleRPCStatus {
    switch self {
    case .conflict(let file, let current):
      .init(.aborted, "The file changed.", reason: "CONFLICT", ["file": "\(file)", "current": "\(current)"])
    case .permissionDenied:
      .init(.permissionDenied, "You may not do this.", reason: "PERMISSION_DENIED")
    case .notFound(let file):
      .init(.notFound, "The file does not exist.", reason: "NOT_FOUND", ["file": "\(file)"])
    case .badSignature(let file):
      .init(
        .unauthenticated, "A signature is wrong or its signer unknown.", reason: "BAD_SIGNATURE", ["file": "\(file)"])
    case .credentialOutdated(let path, let refused):
      .init(
        .invalidArgument,
        "The credential is refused: it was issued before the previous credential of \(path) was removed. If it is new, "
          + "the clock of the machine that issued it is behind: set that clock, and issue another credential.",
        reason: "BAD_SIGNATURE",
        ["detail": Self.credentialOutdatedDetail, "path": "\(path)", "serial": "\(refused)"])
    case .integrity(let file, let error):
      .init(
        .invalidArgument, "Sectors, tree nodes and record do not belong together.", reason: "INTEGRITY_MISMATCH",
        ["file": "\(file)", "detail": "\(error)"])
    case .invalidRecord(let file, .tooLarge(let field)):
      .init(
        .invalidArgument, "Too large: \(field).", reason: "TOO_LARGE",
        ["field": field].merging(file.map { ["file": "\($0)"] } ?? [:]) { first, _ in first })
    case .invalidRecord(let file, let error):
      .init(
        .invalidArgument, "A record is malformed.", reason: "INVALID_REQUEST",
        ["field": error.field].merging(file.map { ["file": "\($0)"] } ?? [:]) { first, _ in first })
    case .invalid(let field): .invalidRequest(field: field)
    case .tooLarge(let what, let limit, let found):
      .init(
        .invalidArgument, "Too large: \(what).", reason: "TOO_LARGE",
        ["field": what, "limit": "\(limit)", "found": "\(found)"])
    case .wrongGeneration(let generation):
      .init(
        .failedPrecondition, "This cluster serves another generation.", reason: "WRONG_GENERATION",
        ["generation": "\(generation)"])
    case .versionGone(let file, let version, let current):
      .init(
        .failedPrecondition, "The version does not exist any more.", reason: "VERSION_GONE",
        ["file": "\(file)", "version": "\(version)", "current": "\(current)"])
    case .dataLoss(let file, let place):
      .init(
        .dataLoss, "The stored data is damaged.", reason: "DATA_LOSS",
        place.damageMetadata.merging(file.map { ["file": "\($0)"] } ?? [:]) { first, _ in first })
    case .noSpace:
      .init(
        .resourceExhausted, "The disk is full.", reason: "NO_SPACE", ["retry_delay_ms": "5000"],
        retryAfter: .seconds(5))
    case .diskFull(let freeBytes):
      .init(
        .resourceExhausted,
        "The disk is full: only \(freeBytes) bytes are free, which the node needs itself.",
        reason: "NO_SPACE", ["retry_delay_ms": "5000", "free_bytes": "\(freeBytes)"], retryAfter: .seconds(5))
    case .busy:
      .init(
        .resourceExhausted, "This node is busy.", reason: "BUSY", ["retry_delay_ms": "50"],
        retryAfter: .milliseconds(50))
    case .notServing:
      .init(.unavailable, "This node does not serve now.", reason: "NOT_SERVING")
    case .notLeader(let leader?):
      .init(
        .unavailable, "Another node leads this cluster.", reason: "NOT_LEADER",
        ["leader": "\(leader.path)", "addresses": leader.addresses.map(\.description).joined(separator: ",")])
    case .notLeader(nil):
      .init(
        .unavailable,
        "This node cannot reach a leader: it is stopping, or no majority of the nodes can reach each other.",
        reason: "NOT_LEADER")
    case .leadershipLost:
      .init(.unavailable, "This node has just stopped leading its cluster.", reason: "NOT_SERVING")
    case .operationReused:
      .init(.failedPrecondition, "Another request has used this operation id.", reason: "OPERATION_REUSED")
    case .operationTooOld:
      .init(
        .failedPrecondition,
        "The operation is too old: its result is not stored any more.", reason: "OPERATION_TOO_OLD")
    case .sessionUnknown:
      .init(.failedPrecondition, "The session does not exist any more.", reason: "SESSION_UNKNOWN")
    case .fenced(let current, let file):
      .init(
        .failedPrecondition, "The lock was lost.", reason: "FENCED",
        ["current": "\(current)", "file": file.map { "\($0)" }].compactMapValues(\.self))
    case .locked(let owner):
      .init(.failedPrecondition, "Another client has locked the file.", reason: "LOCKED", ["owner": "\(owner)"])
    case .inUse(let files):
      .init(
        .failedPrecondition, "The file cannot be removed, as a client has it open.", reason: "FILE_OPEN",
        ["files": files.map(\.description).joined(separator: ",")])
    case .lastOwner:
      .init(
        .failedPrecondition,
        "A valid user must own /; give it to another one with 'btrpc chown', or use 'btrpc profile recover' "
          + "for a lost machine.", reason: "LAST_OWNER")
    case .lastProcess:
      .init(
        .failedPrecondition, "The domain would be left without a node that stores it.", reason: "LAST_PROCESS")
    case .processNeeded(let path):
      .init(
        .failedPrecondition, "The cluster cannot do without the node now.", reason: "PROCESS_NEEDED",
        ["process": "\(path)"])
    case .onlyRelay(let path):
      .init(
        .failedPrecondition, "The other members reach each other only through this node.", reason: "PROCESS_NEEDED",
        ["process": "\(path)", "cause": "relay"])
    case .delegated(let directory):
      .init(
        .failedPrecondition, "The directory has a cluster of its own, and this is its last node.",
        reason: "DELEGATED",
        ["directory": "\(directory)"])
    case .generationUnknown(let generation):
      .init(
        .failedPrecondition, "The generation was not allocated, or not for you.", reason: "GENERATION_UNKNOWN",
        ["generation": "\(generation)"])
    case .frozen(let generation):
      .init(
        .unavailable, "This data is being moved to the parent cluster.", reason: "GENERATION_FROZEN",
        ["generation": "\(generation)", "retry_delay_ms": "200"], retryAfter: .milliseconds(200))
    case .unreachable(let generation):
      .init(
        .unavailable, "The nodes that store this cannot be reached.", reason: "PEER_UNREACHABLE",
        ["generation": "\(generation)"])
    case .limitReached(let what, let limit):
      .init(
        .resourceExhausted, "A limit is reached: \(what).", reason: "LIMIT_REACHED",
        ["limit": "\(limit)", "field": what])
    case .quotaExceeded(let quota):
      .init(
        .resourceExhausted,
        "The limit of \(quota.limit) bytes \(quota.isForOwner ? "for files of" : "below") \(quota.path) is reached.",
        reason: "LIMIT_REACHED",
        [
          "limit": "\(quota.limit)", "field": "space \(quota.isForOwner ? "for files of" : "below") \(quota.path)",
          (quota.isForOwner ? "quota_owner" : "quota_directory"): quota.path, "growth": "\(quota.growth)",
        ].merging(quota.directory.map { ["file": "\($0)"] } ?? [:]) { first, _ in first })
    case .quotaMoveTooLarge(let limit):
      .init(
        .resourceExhausted,
        "A directory with more than \(limit) files cannot be moved into or out of a limit on space; copy it instead.",
        reason: "LIMIT_REACHED", ["limit": "\(limit)", "field": Self.quotaMoveField])
    case .internalFault:
      // The log has the details, the answer does not.
      .init(.internalError, "This node has failed.", reason: "INTERNAL")
    }
  }
}

extension SectorError.DataLossPlace {
  var damageMetadata: [String: String] {
    switch self {
    case .block(let level, let index):
      ["part": level == 0 ? "sector" : "tree node", "level": "\(level)", "index": "\(index)"]
    case .record: ["part": "record"]
    case .store(let what): ["part": what]
    }
  }
}

extension RecordError {
  /// The name of the invalid field.
  package var field: String {
    switch self {
    case .malformed(let field), .tooLarge(let field), .contradiction(let field): field
    }
  }
}
