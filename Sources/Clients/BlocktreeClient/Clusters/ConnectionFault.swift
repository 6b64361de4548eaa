// SPDX-License-Identifier: Apache-2.0

package import Transport
internal import Trust

/// The reason why a process cannot be reached, as far as it helps to solve the problem.
package enum ConnectionFault: Error, Hashable, Sendable {
  /// The machine answers, but no program listens at the address.
  case refused
  /// No answer arrived in time, or a router or this machine itself found that the other machine does not answer.
  case timedOut
  /// This machine, or a router on the way, has no route to the address.
  case noRoute
  /// The host name in the address cannot be resolved.
  case unknownHost
  /// The certificate of the process has expired by this machine's clock.
  case expired
  /// The certificate of the process is not valid yet by this machine's clock.
  case notYetValid
  /// The process does not accept the caller's certificate.
  case callerRefused
  /// Another process of the domain answers there.
  case otherProcess(String)
  /// The program that answers there is not a process of the domain.
  case notInDomain
  /// The process needs a relay, which is at one of its limits.
  case relayFull
  /// The node with this path has an older protocol.
  case olderRelease(String)
  /// No address is known.
  case noAddress
  /// Any other problem, as a text for people.
  case other(String)

  package init(_ error: ConnectionError) {
    if error.isOwnCertificateRejected {
      self = .callerRefused
      return
    }
    if error.dialFailure?.isRelayFull == true {
      self = .relayFull
      return
    }
    switch error.directError {
    case .unreachable(_, let failure): self.init(failure)
    case .handshakeTimedOut: self = .timedOut
    case .untrustedPeer(.expired): self = .expired
    case .untrustedPeer(.notYetValid): self = .notYetValid
    case .untrustedPeer: self = .notInDomain
    case .unexpectedPeer(_, let found): self = .otherProcess("\(found)")
    case .olderRelease(let node): self = .olderRelease("\(node)")
    case .handshakeFailed(let reason): self = .other(reason)
    default: self = .other("\(error)")
    }
  }

  /// If the host has several addresses, only the first one counts.
  private init(_ failure: DialFailure) {
    self =
      switch failure.causes.first {
      case .refused: .refused
      case .timedOut, .hostUnreachable: .timedOut
      case .noRoute: .noRoute
      case .unknownHost: .unknownHost
      case .other, nil: .other(failure.text)
      }
  }

  /// Whether a connection may succeed with the help of other processes. False only if a certificate or a release was
  /// refused, because their help does not change that.
  package var mayBeReachableByOthers: Bool {
    switch self {
    case .refused, .timedOut, .noRoute, .unknownHost, .noAddress, .other, .notInDomain, .otherProcess, .relayFull: true
    case .expired, .notYetValid, .callerRefused, .olderRelease: false
    }
  }
}
