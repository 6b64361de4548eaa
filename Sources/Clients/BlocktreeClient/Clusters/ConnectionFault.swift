// SPDX-License-Identifier: Apache-2.0

private import Glibc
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
  /// No address is known.
  case noAddress
  /// Any other problem, as a text for people.
  case other(String)

  package init(_ error: ConnectionError) {
    if error.isOwnCertificateRejected {
      self = .callerRefused
      return
    }
    switch error {
    case .unreachable(_, let reason), .backingOff(_, let reason): self.init(reason: reason)
    case .handshakeTimedOut: self = .timedOut
    case .untrustedPeer(.expired): self = .expired
    case .untrustedPeer(.notYetValid): self = .notYetValid
    case .untrustedPeer: self = .notInDomain
    case .unexpectedPeer(_, let found): self = .otherProcess("\(found)")
    case .handshakeFailed(let reason): self = .other(reason)
    default: self = .other("\(error)")
    }
  }

  /// Recognises the fault from its text. If the text lists several reasons, only the first one counts.
  ///
  /// - Parameter reason: a text from `ReadableErrorText`, which uses the system's own texts for system errors.
  private init(reason: String) {
    let reason = reason.prefix { $0 != "," && $0 != ";" }
    func isSystemError(_ numbers: Int32...) -> Bool {
      numbers.contains { reason.hasPrefix(String(cString: strerror($0))) }
    }
    self =
      if isSystemError(ECONNREFUSED) {
        .refused
      } else if isSystemError(ETIMEDOUT, EHOSTUNREACH) || reason.hasPrefix("no answer in time")
        || reason.hasPrefix("there is no route to the host")
      {
        // Despite the text of EHOSTUNREACH, there is a route: the machine at its end is off, or a firewall refuses.
        .timedOut
      } else if isSystemError(ENETUNREACH, EADDRNOTAVAIL) {
        .noRoute
      } else if reason.hasPrefix("the host ") && reason.hasSuffix(" is not known") {
        .unknownHost
      } else {
        .other(String(reason))
      }
  }

  /// Whether a connection may succeed with the help of other processes. False only if a certificate was refused,
  /// because their help does not change that.
  var mayBeReachableByOthers: Bool {
    switch self {
    case .refused, .timedOut, .noRoute, .unknownHost, .noAddress, .other, .notInDomain, .otherProcess: true
    case .expired, .notYetValid, .callerRefused: false
    }
  }
}
