// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
internal import GRPCProtobuf

/// The details of a failed call: the client's view of a status made by `StatusConvertible`.
package struct StatusDetails: Error, Hashable, Sendable {
  package let code: RPCError.Code
  /// For people.
  package let message: String
  /// The stable reason; nil when the error does not come from Blocktree, but from the transport or another program.
  package let reason: String?
  /// The metadata of the reason. Empty without a reason.
  package let metadata: [String: String]
  /// How long the server asks to wait before a retry; nil if it does not say. Never negative.
  package let retryDelay: Duration?

  package init(
    code: RPCError.Code, message: String, reason: String? = nil, metadata: [String: String] = [:],
    retryDelay: Duration? = nil
  ) {
    self.code = code
    self.message = message
    self.reason = reason
    self.metadata = metadata
    self.retryDelay = retryDelay
  }

  /// The client's own reason for a call that the process has certainly not begun, because the connection was closing.
  package static let notBegunReason = "CALL_NOT_BEGUN"

  /// Never fails: if details are missing, foreign or malformed, `reason` is nil.
  package init(_ error: RPCError) {
    var reason: String?
    var metadata: [String: String] = [:]
    var delay: Duration?
    for detail in (try? error.unpackGoogleRPCStatus())?.details ?? [] {
      if let info = detail.errorInfo, info.domain == GoogleRPCStatus.errorDomain, reason == nil {
        reason = info.reason
        metadata = info.metadata
      }
      if let info = detail.retryInfo, info.delay >= .zero { delay = info.delay }
    }
    self.init(code: error.code, message: error.message, reason: reason, metadata: metadata, retryDelay: delay)
  }

  /// Describes any error that a call has thrown. Besides statuses these are errors of the client's own side: the
  /// connection has closed (`unavailable`: use another connection), or the task was cancelled.
  package init(describing error: any Error) {
    switch error {
    case let details as StatusDetails: self = details
    case let error as RPCError: self.init(error)
    case let error as any RPCErrorConvertible: self.init(RPCError(error))
    case let error as RuntimeError where error.code == .clientIsStopped:
      self.init(code: .unavailable, message: error.message)
    case is CancellationError: self.init(code: .cancelled, message: "The call was cancelled.")
    default: self.init(code: .unknown, message: ReadableErrorText.of(error))
    }
  }
}
