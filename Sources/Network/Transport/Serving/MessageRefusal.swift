// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import GRPCProtobuf

/// Why the transport ends a call whose data it refuses.
enum MessageRefusal: Error, Hashable {
  private static let tooLargeReason = "MESSAGE_TOO_LARGE"

  /// A message exceeds ``TransportLimits/maxMessageByteCount``.
  case tooLarge(byteCount: Int, limit: Int)
  /// A message has more fields than ``TransportLimits/maxMessageFieldCount``.
  case tooManyFields(limit: Int)
  /// The connection, all connections of its principal, or all connections together hold more unread data than allowed
  /// (``TransportLimits``), and this call exceeded the limit.
  case tooMuchUnreadData

  /// The stream ended in the middle of a message.
  case truncated
  /// A method that takes one message got none, or several.
  case notSingleMessage
  /// A message has flags without a meaning, or its compressed bytes are damaged.
  case malformed
  /// The method's ``ServerCallHooks/RequestCheck`` has refused a message.
  case failedCheck(GoogleRPCStatus)
  /// A message is compressed, but the call did not announce a compression.
  case unannouncedCompression
  case unknownCompression(String)
  /// The metadata exceed ``TransportLimits/maxHeaderListByteCount``.
  case fieldsTooLarge(byteCount: Int, limit: Int)

  var status: GoogleRPCStatus {
    switch self {
    case .tooLarge(let byteCount, let limit):
      GoogleRPCStatus(
        .resourceExhausted, "The message of \(byteCount) bytes is larger than \(limit) bytes.",
        reason: Self.tooLargeReason, ["byte_count": "\(byteCount)", "limit": "\(limit)"])
    case .tooManyFields(let limit):
      GoogleRPCStatus(
        .resourceExhausted, "The message has more than \(limit) fields. Split it.", reason: Self.tooLargeReason,
        ["limit": "\(limit)"])
    case .tooMuchUnreadData:
      GoogleRPCStatus(
        .resourceExhausted, "The server holds too much unread data. Send less at once.",
        reason: "TOO_MUCH_AT_ONCE", retryAfter: .seconds(1))
    case .truncated:
      GoogleRPCStatus(
        .invalidArgument, "The stream ended in the middle of a message.", reason: "INVALID_REQUEST",
        ["field": "message"])
    case .notSingleMessage:
      GoogleRPCStatus(
        .invalidArgument, "The call takes one message.", reason: "INVALID_REQUEST", ["field": "message"])
    case .malformed:
      GoogleRPCStatus(
        .invalidArgument, "A message is malformed.", reason: "INVALID_REQUEST", ["field": "message"])
    case .failedCheck(let status): status
    case .unannouncedCompression:
      GoogleRPCStatus(
        .internalError, "A message is compressed, but the call has no grpc-encoding.", reason: "INVALID_REQUEST",
        ["field": "grpc-encoding"])
    case .unknownCompression(let encoding):
      GoogleRPCStatus(
        .unimplemented, "Messages with the compression \(encoding.prefix(100)) are not accepted.",
        reason: "INVALID_REQUEST", ["field": "grpc-encoding"])
    case .fieldsTooLarge(let byteCount, let limit):
      GoogleRPCStatus(
        .resourceExhausted, "The metadata of at least \(byteCount) bytes are larger than \(limit) bytes.",
        reason: Self.tooLargeReason, ["byte_count": "\(byteCount)", "limit": "\(limit)"])
    }
  }
}
