// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf

/// Why a call has got no status from an exposed server.
package enum ProxyError: Error, Hashable, Sendable, StatusConvertible {
  case notExposed
  case scopeWithoutProcesses
  case scopeWithoutKeys
  /// The process cannot judge the caller or find the scope at present, for this reason.
  case notReady(String)
  /// The call has not begun, but is too large to be sent again, or has used up its attempts.
  case refused
  /// The server may have handled the call.
  case broken

  package var status: GoogleRPCStatus {
    switch self {
    case .notExposed: .init(.unavailable, "No running server is exposed under this name.", reason: "NOT_EXPOSED")
    case .scopeWithoutProcesses: .init(.unavailable, "The scope has no nodes.", reason: "NOT_EXPOSED")
    case .scopeWithoutKeys:
      .init(.unavailable, "The scope has only storage-only nodes; add a gateway.", reason: "NOT_EXPOSED")
    case .notReady(let cause): .init(.unavailable, cause, reason: "NOT_EXPOSED")
    case .refused: .init(.unavailable, "No server has accepted the call.", reason: "NOT_EXPOSED")
    case .broken:
      .init(
        .unavailable, "The exposed server ended or was cut off. It may have handled the call.",
        reason: "EXPOSED_CALL_BROKEN")
    }
  }

  /// Whether a process sends this error only for calls that no server has begun.
  static func provesNotBegun(_ error: RPCError) -> Bool {
    ["NOT_EXPOSED", "REDIRECTED", "LIMIT_REACHED"].contains(StatusDetails(error).reason)
  }
}
