// SPDX-License-Identifier: Apache-2.0

internal import Transport

/// Why a call failed.
///
/// Programs act on ``code``, ``reason`` and ``retry``, never on the text of ``message``.
public struct BlocktreeError: Error, Hashable, Sendable, CustomStringConvertible {
  /// The category of the failure: a gRPC status code.
  public struct Code: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
    public let rawValue: Int

    public init(rawValue: Int) {
      self.rawValue = rawValue
    }

    public static let cancelled = Code(rawValue: 1)
    public static let unknown = Code(rawValue: 2)
    /// The request breaks a rule.
    public static let invalidArgument = Code(rawValue: 3)
    /// The time limit was reached. The request may or may not have been carried out.
    public static let deadlineExceeded = Code(rawValue: 4)
    public static let notFound = Code(rawValue: 5)
    public static let alreadyExists = Code(rawValue: 6)
    public static let permissionDenied = Code(rawValue: 7)
    /// Too many requests, or no space left.
    public static let resourceExhausted = Code(rawValue: 8)
    /// The current state of the file, process or cluster does not allow this.
    public static let failedPrecondition = Code(rawValue: 9)
    /// Something changed at the same time: read again and retry.
    public static let aborted = Code(rawValue: 10)
    public static let outOfRange = Code(rawValue: 11)
    public static let unimplemented = Code(rawValue: 12)
    public static let internalError = Code(rawValue: 13)
    /// The process cannot be reached or does not serve.
    public static let unavailable = Code(rawValue: 14)
    /// Stored data is damaged.
    public static let dataLoss = Code(rawValue: 15)
    public static let unauthenticated = Code(rawValue: 16)

    /// The name that gRPC uses: `NOT_FOUND`.
    public var description: String {
      Self.names.indices.contains(self.rawValue) ? Self.names[self.rawValue] : "CODE_\(self.rawValue)"
    }

    private static let names = [
      "OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS",
      "PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE", "UNIMPLEMENTED",
      "INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED",
    ]
  }

  /// The exact cause: a reason of the schema, without the prefix `REASON_`, or a reason of this library.
  public struct Reason: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
    public let rawValue: String

    public init(rawValue: String) {
      self.rawValue = rawValue
    }

    public static let invalidRequest = Reason(rawValue: "INVALID_REQUEST")
    public static let invalidPath = Reason(rawValue: "INVALID_PATH")
    public static let tooLarge = Reason(rawValue: "TOO_LARGE")
    public static let permissionDenied = Reason(rawValue: "PERMISSION_DENIED")
    public static let notFound = Reason(rawValue: "NOT_FOUND")
    public static let alreadyExists = Reason(rawValue: "ALREADY_EXISTS")
    public static let notDirectory = Reason(rawValue: "NOT_DIRECTORY")
    public static let isDirectory = Reason(rawValue: "IS_DIRECTORY")
    public static let notEmpty = Reason(rawValue: "NOT_EMPTY")
    public static let loop = Reason(rawValue: "LOOP")
    public static let crossGeneration = Reason(rawValue: "CROSS_GENERATION")
    /// Some principals have the key of the new directory, but not of the file. Metadata: `readers`, their paths.
    public static let moreReaders = Reason(rawValue: "MORE_READERS")
    /// The path of a new person belonged to a removed principal. Metadata: `removed_ns`, the time of the removal.
    public static let formerPrincipal = Reason(rawValue: "FORMER_PRINCIPAL")
    public static let wrongType = Reason(rawValue: "WRONG_TYPE")
    public static let conflict = Reason(rawValue: "CONFLICT")
    /// The file to replace has changed since it was read, or was removed. Nothing was written.
    public static let fileChanged = Reason(rawValue: "FILE_CHANGED")
    public static let operationTooOld = Reason(rawValue: "OPERATION_TOO_OLD")
    /// Another request was applied with this operation id. For an upload: an earlier attempt has stored the file, and
    /// the source has changed since.
    public static let operationReused = Reason(rawValue: "OPERATION_REUSED")
    /// The process did not get all data of a write.
    public static let uploadIncomplete = Reason(rawValue: "UPLOAD_INCOMPLETE")
    /// An interrupted upload cannot be continued, and its source cannot start again.
    public static let uploadGone: Reason = Reason(rawValue: "UPLOAD_GONE")
    public static let sessionUnknown = Reason(rawValue: "SESSION_UNKNOWN")
    public static let versionGone = Reason(rawValue: "VERSION_GONE")
    public static let dataLoss = Reason(rawValue: "DATA_LOSS")
    public static let noSpace = Reason(rawValue: "NO_SPACE")
    /// The process is overloaded, or other clients kept changing the same files. Nothing was done: retry later.
    public static let busy = Reason(rawValue: "BUSY")
    public static let notServing = Reason(rawValue: "NOT_SERVING")
    /// Another process leads the cluster, and nothing was done. Metadata: `leader` and `addresses`, if known. The
    /// client follows this redirect itself, and throws it only when the cluster had no leader for too long.
    public static let notLeader = Reason(rawValue: "NOT_LEADER")
    public static let limitReached = Reason(rawValue: "LIMIT_REACHED")
    public static let outOfRange = Reason(rawValue: "OUT_OF_RANGE")
    /// No connection could be made.
    public static let peerUnreachable = Reason(rawValue: "PEER_UNREACHABLE")
    /// The process that answered is not the expected one, or has no valid certificate.
    public static let peerNotTrusted = Reason(rawValue: "PEER_NOT_TRUSTED")
    /// The process does not accept the caller's certificate, or no longer does.
    public static let credentialRefused = Reason(rawValue: "CREDENTIAL_REFUSED")
    /// The profile does not allow this: it has no authority, or its credential does not verify.
    public static let profile = Reason(rawValue: "PROFILE")
    /// A file of this machine could not be read or written. Metadata: `path`, `errno`.
    public static let localFile = Reason(rawValue: "LOCAL_FILE")
    /// The connection was closing when the call was made. The client retries such a call itself, and throws this only
    /// when no other process answered.
    public static let callNotBegun = Reason(rawValue: StatusDetails.notBegunReason)
    /// The answer of the process breaks the rules of the schema. Metadata: `field`.
    public static let malformedAnswer = Reason(rawValue: "MALFORMED_ANSWER")

    public var description: String { self.rawValue }
  }

  /// Whether the same request can succeed if it is sent again.
  public enum Retry: Hashable, Sendable {
    /// Fails again unless the request, or the state that it needs, changes first.
    case never
    /// May succeed later; see ``BlocktreeError/retryDelay``.
    case later
    /// May succeed at another process.
    case elsewhere
  }

  public let code: Code
  /// The exact cause; nil if neither a Blocktree process nor this library has named one.
  public let reason: Reason?
  /// A text for people.
  public internal(set) var message: String
  /// The message in its parts, if this program has made the error and it advises a command.
  package var explanation: Explanation?
  /// Details for programs, as the schema lists them for each reason.
  public let metadata: [String: String]
  public let retry: Retry
  /// Time to wait before the next attempt, if the process gave one.
  public let retryDelay: Duration?
  /// Whether an earlier attempt of the change had no answer, and its outcome is still unknown.
  package var followsLostAnswer: Bool = false
  /// For a lack of space: the size of the whole write, if the client knows it.
  var writeByteCount: UInt64?

  /// Whether the change may have been made, or the message handled, despite this error. Then check the result before
  /// you repeat the call. For a write in several steps, this concerns the last step. It has no meaning for reads.
  public var mayBeDone: Bool {
    if self.followsLostAnswer { return true }
    switch self.reason {
    case .messageExpired, .actorStopped: return true
    case .peerUnreachable, .peerNotTrusted, .mailboxFull, .notExposed: return false
    default:
      return !self.hadNoEffect
        && [.unavailable, .deadlineExceeded, .cancelled, .unknown, .internalError].contains(self.code)
    }
  }

  public init(
    code: Code, reason: Reason? = nil, message: String, metadata: [String: String] = [:], retry: Retry = .never,
    retryDelay: Duration? = nil
  ) {
    self.code = code
    self.reason = reason
    self.message = message
    self.metadata = metadata
    self.retry = retry
    self.retryDelay = retryDelay
  }

  /// One line: code, reason, message and metadata.
  public var description: String {
    let why = self.reason.map { " (\($0))" } ?? ""
    let details = self.metadata.sorted { $0.key < $1.key }.map { " \($0.key)=\($0.value)" }.joined()
    return "\(self.code)\(why): \(self.message)\(details)"
  }
}

extension BlocktreeError {
  package static func malformedAnswer(_ field: String) -> BlocktreeError {
    BlocktreeError(
      code: .internalError, reason: .malformedAnswer, message: "The node gave an answer that breaks the schema.",
      metadata: ["field": field])
  }

  package static func invalidPath(_ rule: String, path: String) -> BlocktreeError {
    BlocktreeError(
      code: .invalidArgument, reason: .invalidPath, message: "The path breaks a rule.",
      metadata: ["rule": rule, "path": path])
  }

  static func invalid(_ message: String, field: String) -> BlocktreeError {
    BlocktreeError(code: .invalidArgument, reason: .invalidRequest, message: message, metadata: ["field": field])
  }

  static let deadlineExceeded = BlocktreeError(code: .deadlineExceeded, message: "The answer did not come in time.")

  static let closed = BlocktreeError(code: .unavailable, message: "The client or session has been closed.")

  /// Whether a retry can succeed soon without any other change.
  package var isTransient: Bool { self.retry != .never && (self.code == .unavailable || self.reason == .busy) }

  /// This error, for a change that an earlier attempt may have made.
  var afterLostAnswer: BlocktreeError {
    var error: BlocktreeError = self
    error.followsLostAnswer = true
    return error
  }

  /// Whether the request certainly was not carried out, by any of its attempts.
  package var hadNoEffect: Bool {
    if self.followsLostAnswer { return false }
    return switch self.reason {
    case .busy, .notLeader, .staleIncarnation, .redirected, .parentUnreachable, .generationFrozen, .callNotBegun: true
    case .nodeRefused: true
    case .notServing: self.metadata["cause"] == "REMOVED" || self.isOlderRelease || self.isLeftOutByRestore
    default: false
    }
  }

  /// Whether a process has judged the request itself, and refused it. Retries and other processes would not help.
  package var isRefusal: Bool {
    self.reason != nil && !self.hadNoEffect && ![.unavailable, .deadlineExceeded, .cancelled].contains(self.code)
  }

  /// Whether another process may succeed: this one cannot be reached, or does not serve.
  package var canTryOtherProcess: Bool {
    // A frozen generation concerns the whole cluster, so its other processes refuse the request, too.
    if self.reason == .generationFrozen { return false }
    return self.isUnknownCall || self.code == .unavailable || self.reason == Reason(rawValue: "TOO_MANY_CONNECTIONS")
  }

  /// Whether the node does not host the service, as a storage-only node or one without a store. Nothing was done.
  package var isUnknownCall: Bool { self.code == .unimplemented && self.reason == nil || self.isKeylessNode }

  /// Whether the client has not sent a private call, because the node only stores data.
  package var isKeylessNode: Bool { self.reason == .nodeRefused && self.metadata["cause"] == "keyless" }

  /// Whether a node has an older protocol than this client. The metadata `process` names it. Nothing was done.
  package var isOlderRelease: Bool { self.reason == .notServing && self.metadata["cause"] == "RELEASE" }

  /// Whether a node keeps its store from before a restore, and does not serve. The metadata `process` names it, and
  /// `restored` the restored node. Nothing was done.
  package var isLeftOutByRestore: Bool { self.reason == .notServing && self.metadata["cause"] == "RESTORED" }

  /// A file changed between two reads that must belong together.
  static func changedDuringRead(_ path: String) -> BlocktreeError {
    BlocktreeError(
      code: .aborted, reason: .conflict, message: "The file was changed while it was read.", metadata: ["path": path],
      retry: .later)
  }
}
