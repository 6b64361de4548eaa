// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
private import Glibc
internal import NIOCore
internal import NIOPosix
internal import NIOSSL

/// Describes errors of the system, the network and TLS for people, without names of functions, types and source files.
package enum ReadableErrorText {
  /// Returns a clause without a full stop. Errors of other kinds use their own description.
  package static func of(_ error: any Error) -> String {
    switch error {
    case let error as IOError: String(cString: strerror(error.errnoCode))
    case let error as NIOConnectionError: self.connectFailureText(error)
    case let error as ChannelError: self.channelErrorText(error)
    case let error as SocketAddressError.UnknownHost: "the host \(error.host) is not known"
    case is SocketAddressError: "this is not a usable address"
    case let error as NIOSSLError: self.tlsErrorText(error)
    case let error as BoringSSLError: self.handshakeFailureText("\(error)")
    case is NIOSSLCloseTimedOutError: "the connection is closed"
    case is CancellationError: "it was cancelled"
    case let error as RuntimeError: error.cause.map(self.of) ?? error.message
    case let error as RPCError: error.message
    default: "\(error)"
    }
  }

  /// Describes an error on a connection whose peer has not shown a certificate. Never says that the peer refused our
  /// certificate.
  static func ofUnidentifiedPeer(_ error: any Error) -> String {
    let text = self.of(error)
    return text.contains(self.alertMarker)
      ? "the other side closed the connection before it had identified itself" : text
  }

  /// Part of BoringSSL's names for errors that the other side reported.
  private static let alertMarker = "ALERT_"

  /// Lists each reason once: a host name may have many addresses.
  private static func connectFailureText(_ error: NIOConnectionError) -> String {
    var reasons: [String] = []
    for failure in error.connectionErrors.map({ self.of($0.error) }) where !reasons.contains(failure) {
      reasons.append(failure)
    }
    if !reasons.isEmpty { return reasons.joined(separator: ", ") }
    return (error.dnsAError ?? error.dnsAAAAError).map(self.of) ?? "the host \(error.host) is not known"
  }

  private static func channelErrorText(_ error: ChannelError) -> String {
    switch error {
    case .connectTimeout: "no answer in time"
    case .writeHostUnreachable: "there is no route to the host"
    case .connectPending, .ioOnClosedChannel, .alreadyClosed, .outputClosed, .inputClosed, .eof:
      "the connection is closed"
    default: "\(error)"
    }
  }

  private static func tlsErrorText(_ error: NIOSSLError) -> String {
    switch error {
    case .handshakeFailed(let error): self.handshakeFailureText("\(error)")
    case .uncleanShutdown, .shutdownFailed, .writeDuringTLSShutdown, .readInInvalidTLSState: "the other side hung up"
    case .failedToLoadCertificate: "the certificate cannot be read"
    case .failedToLoadPrivateKey: "the private key cannot be read"
    default: "the TLS handshake failed"
    }
  }

  /// - Parameter text: BoringSSL's message, which contains its reason in capitals:
  ///   `error:10000412:SSL routines:OPENSSL_internal:SSLV3_ALERT_BAD_CERTIFICATE at ...`.
  private static func handshakeFailureText(_ text: String) -> String {
    let reason = text.firstRange(of: "OPENSSL_internal:").map { text[$0.upperBound...].prefix { $0 != " " } } ?? ""
    // Keep the name of the reason: people can look it up in the library's documentation, and programs match it.
    let name = reason.isEmpty ? "" : " (\(reason))"
    if text.contains("EOF") || text.contains("zeroReturn") || text.contains("syscallError") {
      return "the other side hung up while the connection was made"
    }
    if ["WRONG_VERSION", "UNSUPPORTED_PROTOCOL", "HTTP_REQUEST", "HTTPS_PROXY"].contains(where: reason.contains) {
      return "the program there speaks another protocol\(name)"
    }
    if reason.contains(self.alertMarker) {
      return reason.contains("CERTIFICATE") || reason.contains("UNKNOWN_CA")
        ? "the other side does not accept the certificate\(name)" : "the other side ended the handshake\(name)"
    }
    return "the TLS handshake failed\(name)"
  }
}
