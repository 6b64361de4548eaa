// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import GRPCCore
internal import NIOCore
package import Transport
internal import Trust

extension BlocktreeError {
  /// Converts an error thrown by the runtime. Rethrows cancellation, which is not a failed call.
  package init(thrown error: any Error) throws(CancellationError) {
    switch error {
    case let error as BlocktreeError: self = error
    case let error as ConnectionError: self.init(error)
    case let error as RPCError: self.init(error)
    case is CancellationError: throw CancellationError()
    case let error as RuntimeError:
      // The connection was closed before the call began.
      self.init(code: .unavailable, message: error.message, retry: .elsewhere)
    case is ChannelError, is IOError:
      self.init(code: .unavailable, message: "The connection broke: \(ReadableErrorText.of(error))", retry: .elsewhere)
    default:
      self.init(code: .unknown, message: ReadableErrorText.of(error))
    }
  }

  init(_ error: RPCError) {
    let details = StatusDetails(error)
    self.init(
      code: Code(rawValue: details.code.rawValue), reason: details.reason, message: details.message,
      metadata: details.metadata, retryDelay: details.retryDelay)
  }

  private static let fullRelayMessage: String =
    "the node can only be reached through a relay, which has too many connections"

  init(_ error: ConnectionError) {
    if error.isOwnCertificateRejected {
      self.init(
        code: .unauthenticated, reason: .credentialRefused,
        message: "The node refuses the caller's credential: it has been replaced or removed, or has expired.")
      return
    }
    let details = StatusDetails(RPCError(error))
    if error.dialFailure?.isRelayFull == true {
      self.init(
        code: .unavailable, reason: details.reason, message: Self.fullRelayMessage,
        metadata: details.metadata.merging(["cause": "relay_full"]) { $1 }, retryDelay: details.retryDelay)
      return
    }
    let message =
      switch error {
      // Of the attempts through other nodes, only a relay's answer helps the user.
      case .unreachable(let address, let failure),
        .backingOff(_, ConnectionError.unreachable(let address, let failure)):
        "cannot reach \(address): \(failure.text)"
          + (failure.relayAnswer.flatMap { address.mayNeedRelay ? "; \($0)" : nil } ?? "")
      case .backingOff(_, let cause): ReadableErrorText.of(cause)
      case .handshakeFailed(let reason): reason
      case .untrustedPeer(let error) where [.expired, .notYetValid].contains(error):
        "the certificate of the node is not valid by the clock of this machine: \(error.sentence)"
      case .untrustedPeer(let error): "the certificate of the node cannot be trusted: \(error.sentence)"
      default: "\(error)"
      }
    self.init(
      code: Code(rawValue: details.code.rawValue), reason: details.reason, message: message,
      metadata: details.metadata, retryDelay: details.retryDelay)
  }

  /// A failed operation of a session.
  package init(_ failure: Blocktree_V1_Failure) {
    let delay = failure.metadata["retry_delay_ms"].flatMap(Int.init).map { Duration.milliseconds($0) }
    self.init(
      code: Code(rawValue: Int(failure.code)), reason: failure.reason.isEmpty ? nil : failure.reason,
      message: failure.message, metadata: failure.metadata, retryDelay: delay.map { max($0, .zero) })
  }

  /// A local credential or certificate that does not verify.
  init(_ error: TrustError, _ what: String) {
    self.init(
      code: .failedPrecondition, reason: .profile, message: "\(what): \(error.sentence)",
      metadata: ["detail": error.rawValue])
  }

  private init(
    code: Code, reason: String?, message: String, metadata: [String: String], retryDelay: Duration?
  ) {
    let reason = reason.map { Reason(rawValue: $0) }
    let retry: Retry =
      switch code {
      case .unavailable: retryDelay == nil ? .elsewhere : .later
      case .resourceExhausted: Self.permanentLimitReasons.contains(reason) ? .never : .later
      default: retryDelay == nil ? .never : .later
      }
    self.init(
      code: code, reason: reason, message: message, metadata: metadata, retry: retry,
      retryDelay: retryDelay.map { min($0, Self.retryDelayMax) })
  }

  /// The longest delay that a process can ask for. Swift cannot wait for the longest that a message can hold.
  private static let retryDelayMax = Duration.seconds(3_600)

  /// Limits that stay exceeded however long the caller waits.
  private static let permanentLimitReasons: Set<Reason?> = [
    .limitReached, .tooLarge, Reason(rawValue: "MESSAGE_TOO_LARGE"),
  ]
}

extension ConnectionError {
  /// Whether the other side rejected this client's certificate in the TLS handshake.
  package var isOwnCertificateRejected: Bool {
    // BoringSSL reports an alert only by its name in a text.
    guard case .handshakeFailed(let reason) = self.directError else { return false }
    return ["CERTIFICATE_UNKNOWN", "BAD_CERTIFICATE", "CERTIFICATE_EXPIRED", "CERTIFICATE_REVOKED", "UNKNOWN_CA"]
      .contains { reason.contains("ALERT_\($0)") }
  }
}
