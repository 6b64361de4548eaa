// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf

extension ConnectionError: StatusConvertible {
  /// The status for a handler that could not reach another process. Nearly all are UNAVAILABLE, because a retry at
  /// another process, or later, may succeed.
  package var status: GoogleRPCStatus {
    // Callers must be able to tell an outdated node from a lost one, also while the pool repeats the error.
    switch self.outdatedNode == nil ? self : self.directError {
    case .olderRelease(let node):
      .init(.unavailable, "\(self.directError)", reason: "NOT_SERVING", ["cause": "RELEASE", "process": "\(node)"])
    case .unreachable(let address, _):
      .init(.unavailable, "\(self)", reason: "PEER_UNREACHABLE", ["address": "\(address)"])
    case .handshakeFailed, .handshakeTimedOut:
      .init(.unavailable, "\(self)", reason: "PEER_HANDSHAKE_FAILED")
    case .untrustedPeer, .unexpectedPeer, .peerNotAdmitted:
      .init(.unavailable, "\(self)", reason: "PEER_NOT_TRUSTED")
    case .backingOff(let delay, _):
      .init(.unavailable, "\(self)", reason: "PEER_UNREACHABLE", retryAfter: delay)
    case .tooManyConnections:
      .init(.resourceExhausted, "\(self)", reason: "TOO_MANY_CONNECTIONS")
    case .closed:
      .init(.unavailable, "\(self)", reason: "SHUTTING_DOWN")
    case .noIdentity, .unusableIdentity:
      .init(.internalError, "\(self)", reason: "INTERNAL")
    }
  }
}
