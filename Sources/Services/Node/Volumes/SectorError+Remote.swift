// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Inodes
package import Sectors
internal import Trust

// Converts the answers of a sector service back into errors. `SectorError+Status.swift` does the opposite.

extension SectorError {
  /// Converts the error of another cluster's process. An answer without a reason, or with an unexpected one, becomes a
  /// fault.
  ///
  /// The caller must first handle processes that cannot be reached, do not lead or do not serve: their errors would
  /// become faults here, too.
  package init(remote error: BlocktreeError) {
    self =
      Self.matchingSectorError(error)
      ?? .internalFault("unexpected answer: \(error.code) \(error.reason?.rawValue ?? "")")
  }

  private static func matchingSectorError(_ error: BlocktreeError) -> SectorError? {
    let details = error.metadata
    func file() -> FileID? { details["file"].flatMap { FileID(text: $0) } }
    func version(_ key: String) -> Version? { details[key].flatMap { UInt64($0) }.map { Version($0) } }
    func generation() -> Generation? { details["generation"].flatMap { UInt64($0) }.map { Generation($0) } }
    func path(_ key: String) -> TreePath? { details[key].flatMap { try? TreePath(parsing: $0) } }
    func number(_ key: String) -> Int? { details[key].flatMap { Int($0) } }
    switch error.reason?.rawValue {
    case "CONFLICT":
      guard let file = file(), let current = version("current") else { return nil }
      return .conflict(file, current: current)
    case "PERMISSION_DENIED": return .permissionDenied
    case "NOT_FOUND": return file().map { .notFound($0) }
    case "BAD_SIGNATURE" where details["detail"] == Self.credentialOutdatedDetail:
      guard let path = path("path"), let refused = details["serial"].flatMap({ UInt64($0) }) else { return nil }
      return .credentialOutdated(path, refused: refused)
    case "BAD_SIGNATURE": return file().map { .badSignature($0) }
    case "INVALID_REQUEST": return .invalid(field: details["field"] ?? "")
    case "TOO_LARGE":
      return .tooLarge(details["field"] ?? "", limit: number("limit") ?? 0, found: number("found") ?? 0)
    case "WRONG_GENERATION": return generation().map { .wrongGeneration($0) }
    case "VERSION_GONE":
      guard let file = file(), let gone = version("version"), let current = version("current") else { return nil }
      return .versionGone(file, version: gone, current: current)
    case "DATA_LOSS": return .dataLoss(file(), place: Self.place(details))
    case "NO_SPACE": return details["free_bytes"].flatMap { UInt64($0) }.map { .diskFull(freeBytes: $0) } ?? .noSpace
    case "BUSY", "TOO_MUCH_AT_ONCE", "TOO_MANY_CONNECTIONS": return .busy
    case "OPERATION_TOO_OLD": return .operationTooOld
    case "OPERATION_REUSED": return .operationReused
    case "SESSION_UNKNOWN": return .sessionUnknown
    case "FENCED": return details["current"].flatMap { UInt64($0) }.map { .fenced(current: $0, file: file()) }
    case "LOCKED": return path("owner").map { .locked(by: $0) }
    case "FILE_OPEN":
      return .inUse((details["files"] ?? "").split(separator: ",").compactMap { FileID(text: String($0)) })
    case "LAST_OWNER": return .lastOwner
    case "LAST_PROCESS": return .lastProcess
    case "PROCESS_NEEDED" where details["cause"] == "relay": return path("process").map { .onlyRelay($0) }
    case "PROCESS_NEEDED": return path("process").map { .processNeeded($0) }
    case "DELEGATED": return path("directory").map { .delegated($0) }
    case "GENERATION_UNKNOWN": return generation().map { .generationUnknown($0) }
    case "GENERATION_FROZEN": return generation().map { .frozen($0) }
    case "LIMIT_REACHED" where details["quota_directory"] != nil || details["quota_owner"] != nil:
      guard let path = details["quota_directory"] ?? details["quota_owner"],
        let limit = details["limit"].flatMap({ UInt64($0) })
      else { return nil }
      return .quotaExceeded(
        ExceededQuota(
          path: path, directory: file(), isForOwner: details["quota_directory"] == nil, limit: limit,
          growth: details["growth"].flatMap { UInt64($0) } ?? 0))
    case "LIMIT_REACHED" where details["field"] == SectorError.quotaMoveField:
      return .quotaMoveTooLarge(limit: number("limit") ?? 0)
    case "LIMIT_REACHED": return .limitReached(details["field"] ?? "", limit: number("limit") ?? 0)
    default: return nil
    }
  }

  private static func place(_ details: [String: String]) -> DataLossPlace {
    switch details["part"] {
    case "record": return .record
    case "sector", "tree node":
      guard let level = details["level"].flatMap({ Int($0) }), (0...TreeShape.levelsMax).contains(level),
        let index = details["index"].flatMap({ UInt64($0) })
      else { return .record }
      return .block(level: level, index: index)
    case let part: return .store(part ?? "")
    }
  }
}
