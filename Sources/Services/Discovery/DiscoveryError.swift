// SPDX-License-Identifier: Apache-2.0

package import Filesystem
internal import GRPCCore
package import GRPCProtobuf
internal import Transport
package import Trust

/// Why the discovery service did not answer.
package enum DiscoveryError: Error, Hashable, Sendable {
  /// The path breaks the rules for paths.
  case invalidPath(PathError)
  /// A field of the request is malformed.
  case invalid(field: String)
  /// The caller may not ask this. The error is the same whether the path exists or not.
  case permissionDenied
  /// This process cannot judge who may ask, because it cannot read directories, or it does not know the present state
  /// of its cluster.
  case notServing
  /// Only the parent cluster knows, but none of its processes is known or can be reached. Nil when not even its
  /// directory is known.
  case parentUnreachable(TreePath?)
  /// Too many requests are running.
  case busy
  /// The filesystem service could not judge who may ask.
  case filesystem(FilesystemError)

  init(_ error: FilesystemError) {
    switch error {
    case .permissionDenied: self = .permissionDenied
    case .invalidPath(let rule): self = .invalidPath(rule)
    case .parentUnreachable: self = .parentUnreachable(nil)
    default: self = .filesystem(error)
    }
  }
}

extension DiscoveryError: StatusConvertible {
  package var status: GoogleRPCStatus {
    switch self {
    case .invalidPath(let rule):
      .init(.invalidArgument, "The path breaks a rule.", reason: "INVALID_PATH", ["rule": rule.rawValue])
    case .invalid(let field): .invalidRequest(field: field)
    case .permissionDenied: .init(.permissionDenied, "You may not do this.", reason: "PERMISSION_DENIED")
    case .notServing:
      .init(.unavailable, "This node cannot answer now.", reason: "NOT_SERVING")
    case .parentUnreachable(let directory):
      .init(
        .unavailable, "The parent cluster cannot be reached.", reason: "PARENT_UNREACHABLE",
        directory.map { ["directory": "\($0)"] } ?? [:], retryAfter: .seconds(1))
    case .busy:
      .init(
        .resourceExhausted, "This node is busy.", reason: "BUSY", ["retry_delay_ms": "100"],
        retryAfter: .milliseconds(100))
    case .filesystem(let error): error.status
    }
  }
}
