// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf
internal import Transport
package import Trust

/// Why a message was not delivered, or a program could not attach.
package enum MessageError: Error, Hashable, Sendable {
  case permissionDenied
  /// A malformed request field, by name.
  case invalid(field: String)
  /// A message in a session has a field that this release does not know.
  case unknownField(GoogleRPCStatus)
  case tooLarge(field: String, limit: Int, found: Int)
  /// No program at this process hosts the service.
  case noSuchService
  /// No program was found for the service, but this member could not be asked. The message was not delivered.
  case noReachableHost(TreePath)
  /// The message cannot be forwarded to this process, and was not delivered.
  case unreachable(TreePath)
  /// A watched actor belongs to this other node, which alone knows its state.
  case foreignActor(node: String)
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
    case .invalid(let field): .invalidRequest(field: field)
    case .unknownField(let status): status
    case .tooLarge(let field, let limit, let found):
      .init(
        .invalidArgument, "Too large: \(field).", reason: "TOO_LARGE",
        ["field": field, "limit": "\(limit)", "found": "\(found)"])
    case .noSuchService: .init(.notFound, "No program hosts the service here.", reason: "NO_SUCH_SERVICE")
    case .noReachableHost(let member):
      // With this reason, clients try the other processes themselves.
      .init(
        .notFound, "No program hosts the service at a member that can be asked.", reason: "NO_SUCH_SERVICE",
        ["unreachable": "\(member)"])
    case .unreachable(let process):
      .init(
        .unavailable, "The message cannot be forwarded to the program's node.", reason: "PEER_UNREACHABLE",
        ["path": "\(process)"])
    case .foreignActor(let node):
      .init(
        .invalidArgument, "The actor belongs to another node; ask that node.", reason: "INVALID_REQUEST",
        ["field": "actors", "path": node])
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
