// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf
internal import Transport

/// Why a message was not delivered, or a program could not attach.
package enum MessageError: Error, Hashable, Sendable {
  case permissionDenied
  /// A malformed request field, by name.
  case invalid(field: String)
  case tooLarge(field: String, limit: Int, found: Int)
  /// No program at this process hosts the service.
  case noSuchService
  /// The address has no living actor.
  case noSuchActor
  /// Too many messages are waiting for the program, or are in flight from this sender. A retry may succeed.
  case mailboxFull
  /// The message timed out. It may have been handled.
  case expired
  /// The program has ended or lost its connection. The message may have been handled.
  case stopped
  /// The program that hosts the service refused to answer, for this reason.
  case refused(String)
  /// A limit is reached. Names the limited resource.
  case limitReached(String, limit: Int)
}

extension MessageError: StatusConvertible {
  package var status: GoogleRPCStatus {
    switch self {
    case .permissionDenied: .init(.permissionDenied, "You may not do this.", reason: "PERMISSION_DENIED")
    case .invalid(let field):
      .init(.invalidArgument, "A field is malformed.", reason: "INVALID_REQUEST", ["field": field])
    case .tooLarge(let field, let limit, let found):
      .init(
        .invalidArgument, "A field is too large.", reason: "TOO_LARGE",
        ["field": field, "limit": "\(limit)", "found": "\(found)"])
    case .noSuchService: .init(.notFound, "No program hosts the service here.", reason: "NO_SUCH_SERVICE")
    case .noSuchActor:
      .init(.notFound, "The actor does not exist any more.", reason: "NO_SUCH_ACTOR")
    case .mailboxFull:
      .init(
        .resourceExhausted, "Too many messages wait for the service.", reason: "MAILBOX_FULL",
        ["retry_delay_ms": "100"], retryAfter: .milliseconds(100))
    case .expired: .init(.deadlineExceeded, "No answer came in time.", reason: "MESSAGE_EXPIRED")
    case .stopped:
      .init(.aborted, "The program ended or was cut off before it answered.", reason: "ACTOR_STOPPED")
    case .refused(let why):
      .init(
        .failedPrecondition, "The service refused the message.", reason: "MESSAGE_REFUSED",
        why.isEmpty ? [:] : ["refusal": why])
    case .limitReached(let what, let limit):
      .init(
        .resourceExhausted, "A limit is reached.", reason: "LIMIT_REACHED",
        ["field": what, "limit": "\(limit)"])
    }
  }
}
