// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf
internal import Transport
package import Trust

/// Why a connection was not made.
package enum LinkError: Error, Hashable, Sendable {
  case permissionDenied
  /// A field of the request is malformed.
  case invalid(field: String)
  /// The signed offer is not accepted.
  case refused(OfferRefusal)
  /// None of the processes that could be asked has a connection to the process.
  case notConnected(TreePath)
  /// A process could be asked for help, but no connection was made. The text says why, for people.
  case notMade(String)
  /// A limit is reached. Names the limited resource.
  case limitReached(String, limit: Int)
}

/// Why an offer was refused.
package enum OfferRefusal: String, Hashable, Sendable {
  /// The signature does not match the offer or the certificate's key, or the certificates do not belong to the domain.
  case forged
  /// The offer was accepted before.
  case replayed
  case expired
  /// The offer is for another process.
  case otherTarget = "other_target"
  /// The sender may not pass on requests to this process.
  case sender
  /// There is no room to remember more offers.
  case busy
}

extension LinkError: StatusConvertible {
  package var status: GoogleRPCStatus {
    switch self {
    case .permissionDenied: .init(.permissionDenied, "You may not do this.", reason: "PERMISSION_DENIED")
    case .invalid(let field): .invalidRequest(field: field)
    case .refused(let refusal):
      .init(
        .permissionDenied, "The request for a connection is refused.", reason: "OFFER_REFUSED",
        ["cause": refusal.rawValue])
    case .notConnected(let process):
      .init(
        .unavailable, "This node has no connection to the other node.", reason: "PROCESS_NOT_CONNECTED",
        ["process": process.description])
    case .notMade(let cause):
      .init(.unavailable, "The connection could not be made.", reason: "CONNECTION_NOT_MADE", ["cause": cause])
    case .limitReached(let what, let limit):
      .init(
        .resourceExhausted, "A limit is reached.", reason: "LIMIT_REACHED",
        ["field": what, "limit": "\(limit)"])
    }
  }
}
