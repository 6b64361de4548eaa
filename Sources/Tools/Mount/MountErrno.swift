// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Glibc
private import Trust

/// The error that a program gets, as an `errno`.
package struct MountErrno: Error, Hashable, Sendable {
  package let errorNumber: Int32
  /// Further details for the log.
  let reason: String?

  init(_ number: Int32, _ reason: String? = nil) {
    self.errorNumber = number
    self.reason = reason
  }

  /// Converts any error that this module throws.
  package init(_ error: any Error) {
    switch error {
    case let failure as MountErrno: self = failure
    case let error as BlocktreeError: self.init(Self.number(for: error))
    case let error as PathError: self.init(Self.pathErrno(forRule: error.rawValue))
    case is CancellationError: self.init(EINTR)
    default: self.init(EIO)
    }
  }

  /// Whether the number tells a program everything, so that the error need not be logged.
  static func needsNoLogEntry(_ error: any Error) -> Bool {
    switch error {
    case let failure as MountErrno: failure.errorNumber != EIO
    case let error as BlocktreeError where error.exceededSpaceLimit != nil || error.isMoveBetweenSpaceLimits: true
    case let error as BlocktreeError: error.reason.map { Self.reasonsNotLogged.contains($0) } ?? false
    default: true
    }
  }

  private static let reasonsNotLogged: Set<BlocktreeError.Reason> = [
    .alreadyExists, .crossGeneration, .invalidPath, .isDirectory, .locked, .loop, .moreReaders, .noSuchAttribute,
    .notDirectory, .notEmpty, .notFound, .outOfRange, .permissionDenied,
  ]

  private static func number(for error: BlocktreeError) -> Int32 {
    if error.reason == .invalidPath { return self.pathErrno(forRule: error.metadata["rule"]) }
    if error.exceededSpaceLimit != nil { return EDQUOT }
    // After EINVAL, `mv` would report a move into itself.
    if error.concernsCredential { return EPERM }
    // With this error, programs such as `mv` copy the files instead.
    if error.isMoveBetweenSpaceLimits { return EXDEV }
    // A copy belongs to the caller and has one name, so it needs no consent.
    if error.reason == .shareRefused, ["CONSENT", "OTHER_NAMES", "SIZE"].contains(error.metadata["cause"]) {
      return EXDEV
    }
    if error.reason == .limitReached { return self.number(forLimit: error.metadata["limit"]) }
    // A newer release may have other reasons, but uses the same codes.
    return error.reason.flatMap { self.errnoByReason[$0] } ?? self.number(for: error.code)
  }

  private static func pathErrno(forRule rule: String?) -> Int32 {
    switch rule {
    case PathError.componentTooLong.rawValue, PathError.pathTooLong.rawValue: ENAMETOOLONG
    default: EINVAL
    }
  }

  private static func number(forLimit limit: String?) -> Int32 {
    switch limit {
    case "links": EMLINK
    case "open files": ENFILE
    case "locks", "locked files": ENOLCK
    default: ENOSPC
    }
  }

  /// The `errno` for each reason of the schema and of the client. EIO if no other number fits.
  package static let errnoByReason: [BlocktreeError.Reason: Int32] = {
    var numbers: [BlocktreeError.Reason: Int32] = [:]
    for (number, reasons) in Self.reasonNamesByErrno {
      for reason in reasons.split(separator: " ") { numbers[.init(rawValue: String(reason))] = number }
    }
    return numbers
  }()

  private static let reasonNamesByErrno: [(Int32, String)] = [
    (EACCES, "PERMISSION_DENIED CREDENTIAL_REFUSED PROFILE OFFER_REFUSED"),
    (EAGAIN, "LOCKED"),
    (EBUSY, "LAST_OWNER LEADER_WITHOUT_KEYS SITE_UNCONFIRMED"),
    (EBUSY, "BUSY CONFLICT FILE_CHANGED FILE_OPEN LAST_PROCESS PROCESS_NEEDED RELEASE_REFUSED DELEGATED DRAIN_REFUSED"),
    (EEXIST, "ALREADY_EXISTS"),
    (EFBIG, "OUT_OF_RANGE"),
    (EINVAL, "INVALID_REQUEST INVALID_PATH TOO_LARGE WRONG_TYPE"),
    (EISDIR, "IS_DIRECTORY"),
    (ELOOP, "LOOP"),
    (ENODATA, "NO_SUCH_ATTRIBUTE"),
    (ENOENT, "NOT_FOUND"),
    // Like other encrypted filesystems.
    (ENOKEY, "NO_KEY"),
    (ENOSPC, "NO_SPACE LIMIT_REACHED"),
    (ENOTDIR, "NOT_DIRECTORY"),
    (ENOTEMPTY, "NOT_EMPTY"),
    (EOPNOTSUPP, "UNSUPPORTED_VERSION"),
    (EPERM, "FORMER_PRINCIPAL SHARE_REFUSED"),
    (ESTALE, "NO_SUCH_ACTOR VERSION_GONE WRONG_GENERATION"),
    // Programs then copy the file instead, so that the copy gets its own key.
    (EXDEV, "CROSS_GENERATION MORE_READERS"),
    (EIO, "ACTOR_STOPPED BACKUP_DAMAGED BAD_SIGNATURE CONNECTION_NOT_MADE DATA_LOSS FENCED GENERATION_FROZEN"),
    (EIO, "GENERATION_UNKNOWN INTEGRITY_MISMATCH INTERNAL LOCAL_FILE MAILBOX_FULL MALFORMED_ANSWER"),
    (EIO, "MEMBER_RUNS_TWICE MESSAGE_EXPIRED MESSAGE_REFUSED MESSAGE_TOO_LARGE NO_SUCH_SERVICE NOT_LEADER NOT_NEEDED"),
    (EIO, "NOT_SERVING OPERATION_TOO_OLD OUT_OF_ORDER PARENT_UNREACHABLE PEER_HANDSHAKE_FAILED PEER_NOT_TRUSTED"),
    (EIO, "PEER_UNREACHABLE PROCESS_NOT_CONNECTED RECOVERY_REFUSED REDIRECTED SESSION_UNKNOWN SHUTTING_DOWN"),
    (EIO, "STALE_INCARNATION TOO_MANY_CONNECTIONS TOO_MUCH_AT_ONCE TRANSFER_FAILED WRONG_MEMBER"),
    (EIO, "EXPOSED_CALL_BROKEN MEMBER_ROLLED_BACK NOT_EXPOSED OPERATION_REUSED UPLOAD_GONE UPLOAD_INCOMPLETE"),
  ]

  private static func number(for code: BlocktreeError.Code) -> Int32 {
    switch code {
    case .cancelled: EINTR
    case .invalidArgument, .failedPrecondition: EINVAL
    case .notFound: ENOENT
    case .alreadyExists: EEXIST
    case .permissionDenied, .unauthenticated: EACCES
    case .resourceExhausted, .aborted: EBUSY
    case .outOfRange: EFBIG
    case .unimplemented: EOPNOTSUPP
    default: EIO
    }
  }
}
