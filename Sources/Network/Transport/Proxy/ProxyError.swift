// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf

/// Why a call has got no status from an exposed server.
package enum ProxyError: Error, Hashable, Sendable, StatusConvertible {
  case notExposed
  case scopeWithoutProcesses
  /// The server may have handled the call.
  case broken

  package var status: GoogleRPCStatus {
    switch self {
    case .notExposed: .init(.unavailable, "No running server is exposed under this name.", reason: "NOT_EXPOSED")
    case .scopeWithoutProcesses: .init(.unavailable, "The scope has no processes.", reason: "NOT_EXPOSED")
    case .broken:
      .init(
        .unavailable, "The exposed server ended or was cut off. It may have handled the call.",
        reason: "EXPOSED_CALL_BROKEN")
    }
  }
}
