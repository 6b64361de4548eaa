// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import GRPCProtobuf

/// An error that can be turned into a gRPC status.
///
/// The runtime turns thrown errors into a status by `RPCErrorConvertible`, in unary calls and in streams alike. A
/// module's errors conform to this protocol next to the handlers, in `X+Status.swift`, and name a status for each case.
package protocol StatusConvertible: RPCErrorConvertible {
  var status: GoogleRPCStatus { get }
}

extension StatusConvertible {
  package var rpcErrorCode: RPCError.Code { self.status.code }
  package var rpcErrorMessage: String { self.status.message }
  package var rpcErrorMetadata: Metadata { self.status.rpcErrorMetadata }
}

extension GoogleRPCStatus {
  /// The domain of all our reasons in an `ErrorInfo`.
  package static let errorDomain = "blocktree"

  /// Makes a status with an `ErrorInfo`. Text that is too long for the headers of a call is shortened: see
  /// ``StatusSizeLimit``.
  ///
  /// - Parameters:
  ///   - code: Tells the caller how to react.
  ///   - message: A sentence for people. Programs must not parse it.
  ///   - reason: One of the stable reasons that the schema lists, in UPPER_SNAKE_CASE.
  ///   - metadata: The values that a program needs to react.
  ///   - delay: How long to wait before a retry; becomes a `RetryInfo`.
  package init(
    _ code: RPCError.Code,
    _ message: String,
    reason: String,
    _ metadata: [String: String] = [:],
    retryAfter delay: Duration? = nil
  ) {
    let metadata = StatusSizeLimit.truncatedToLimit(metadata)
    var details: [ErrorDetails] = [.errorInfo(reason: reason, domain: Self.errorDomain, metadata: metadata)]
    if let delay { details.append(.retryInfo(delay: delay)) }
    var text: String = message
    // Stock gRPC clients show only the text.
    if reason == "INVALID_REQUEST", let field = metadata["field"], !field.isEmpty, !message.contains(field) {
      text += " See the field \(field)."
    }
    self.init(code: code, message: StatusSizeLimit.truncatedToLimit(text), details: details)
  }

  /// The status for a field of a request that is missing, or has a value that the call does not accept.
  package static func invalidRequest(field: String) -> GoogleRPCStatus {
    GoogleRPCStatus(
      .invalidArgument, "The field \(field) is missing or invalid.", reason: "INVALID_REQUEST", ["field": field])
  }
}
