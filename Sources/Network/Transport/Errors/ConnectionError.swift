// SPDX-License-Identifier: Apache-2.0

package import Trust

/// Why a connection could not be made, or was closed. Other errors of calls arrive as `RPCError`.
package enum ConnectionError: Error, Sendable {
  /// The TCP connection failed: unknown host, refused, unreachable, or timed out.
  indirect case unreachable(NetworkAddress, DialFailure)
  /// TLS failed, the peer uses another protocol, or it hung up. The text contains the peer's TLS error.
  case handshakeFailed(String)
  /// The handshake took longer than ``TransportLimits/handshakeTimeout``.
  case handshakeTimedOut
  /// The peer's certificate chain does not verify.
  case untrustedPeer(TrustError)
  /// The peer belongs to the domain, but is not the expected process.
  case unexpectedPeer(expected: TreePath?, found: TreePath)
  /// The peer's key has been revoked, or this process does not admit the peer for another reason.
  case peerNotAdmitted(TreePath)
  /// The node has a lower ``NodeProtocol`` than this side.
  case olderRelease(TreePath)
  /// A recent attempt to reach the peer failed. Requests for a connection fail at once until this time has passed.
  case backingOff(retryAfter: Duration, any Error)
  /// The pool or the server has reached its limit of connections.
  case tooManyConnections
  /// The connection, pool or server has been closed.
  case closed
  /// This process has no certificate, so it cannot serve.
  case noIdentity
  /// TLS cannot use a key or certificate of this process.
  case unusableIdentity(String)

  /// The failed dial, also if the pool repeats its error.
  package var dialFailure: DialFailure? {
    switch self {
    case .unreachable(_, let failure): failure
    case .backingOff(_, let error): (error as? ConnectionError)?.dialFailure
    default: nil
    }
  }

  /// The error of the direct attempt, without the layers that the pool and the broker add.
  package var directError: ConnectionError {
    switch self {
    case .unreachable(_, let failure): failure.laterError?.directError ?? self
    case .backingOff(_, let error): (error as? ConnectionError)?.directError ?? self
    default: self
    }
  }

  /// The node that has answered with an older protocol; nil after any other error.
  package var outdatedNode: TreePath? { if case .olderRelease(let node) = self.directError { node } else { nil } }
}

extension ConnectionError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .unreachable(let address, let failure):
      "cannot reach \(address): \(failure.text)"
        + (failure.relayAnswer.map { "; \($0)" } ?? failure.brokerError.map { "; through other nodes: \($0.message)" }
          ?? "")
    case .handshakeFailed(let reason): "the TLS handshake failed: \(reason)"
    case .handshakeTimedOut: "the TLS handshake took too long"
    case .untrustedPeer(let error): "the peer's certificate cannot be trusted: \(error.sentence)"
    case .unexpectedPeer(let expected, let found):
      "expected \(expected.map { "\($0)" } ?? "a node"), but \(found) answered"
    case .peerNotAdmitted(let path): "\(path) is not admitted"
    case .olderRelease(let node): "\(node) runs an older release of Blocktree; upgrade it"
    case .backingOff(let delay, let error): "will try again in \(delay): \(ReadableErrorText.of(error))"
    case .tooManyConnections: "too many connections"
    case .closed: "the connection is closed"
    case .noIdentity: "this node has no certificate"
    case .unusableIdentity(let reason): "this side's key or certificate cannot be used: \(reason)"
    }
  }
}
