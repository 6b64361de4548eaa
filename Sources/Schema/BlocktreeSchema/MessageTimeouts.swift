// SPDX-License-Identifier: Apache-2.0

/// The values of `CallRequest.timeout_ms`, on which nodes and the local endpoint must agree.
package enum MessageTimeouts {
  package static let longest: Duration = .seconds(600)
  private static let withoutDeadline: Duration = .seconds(10)

  /// The timeout of a call without `timeout_ms`.
  ///
  /// - Parameter timeLeft: the time until the gRPC deadline; nil if there is none.
  package static func ofPlainCall(timeLeft: Duration?) -> Duration {
    guard let timeLeft else { return Self.withoutDeadline }
    return min(max(timeLeft, .milliseconds(1)), Self.longest)
  }
}
