// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import NIOCore
internal import NIOPosix

/// Why no connection was made to an address.
package struct DialFailure: Sendable {
  package enum Cause: Hashable, Sendable {
    case refused
    case timedOut
    /// There is a route, but the machine at its end is off, or a firewall refuses.
    case hostUnreachable
    case noRoute
    case unknownHost
    case other
  }

  /// One for each IP address of the host.
  package let causes: [Cause]
  /// A clause for people.
  package let text: String
  /// The error after the TCP connection was made; nil if it was not.
  package private(set) var laterError: ConnectionError?
  /// Why other nodes could not help; nil if none was asked.
  package var brokerError: StatusDetails?
  /// A relay's recent answer about the process, as a clause for people; nil if no relay has answered.
  package var relayAnswer: String?

  /// - Parameter error: an error of the network, or a ``ConnectionError``.
  package init(_ error: any Error) {
    if case .unreachable(_, let failure)? = error as? ConnectionError {
      self = failure
      return
    }
    (self.causes, self.text) = (Self.causes(of: error), ReadableErrorText.of(error))
    self.laterError = error as? ConnectionError
  }

  /// Whether a relay has refused to help, because it is at one of its limits.
  package var isRelayFull: Bool { self.brokerError?.isRefusalByFullRelay ?? false }

  package static var timeout: DialFailure { DialFailure(ChannelError.connectTimeout(.zero)) }

  private static func causes(of error: any Error) -> [Cause] {
    switch error {
    case let error as IOError: [self.cause(ofSystemError: error.errnoCode)]
    case let error as NIOConnectionError:
      error.connectionErrors.isEmpty ? [.unknownHost] : error.connectionErrors.flatMap { self.causes(of: $0.error) }
    case is SocketAddressError.UnknownHost: [.unknownHost]
    case ChannelError.connectTimeout: [.timedOut]
    case ChannelError.writeHostUnreachable: [.hostUnreachable]
    default: [.other]
    }
  }

  private static func cause(ofSystemError number: Int32) -> Cause {
    switch number {
    case ECONNREFUSED: .refused
    case ETIMEDOUT: .timedOut
    case EHOSTUNREACH: .hostUnreachable
    case ENETUNREACH, ENETDOWN, EADDRNOTAVAIL: .noRoute
    default: .other
    }
  }
}

extension StatusDetails {
  /// For the error of a request for help with a connection.
  package var isRefusalByFullRelay: Bool { self.reason == "LIMIT_REACHED" || self.reason == "TOO_MANY_CONNECTIONS" }
}
