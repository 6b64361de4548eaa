// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import Logging
package import Transport

/// Logs and counts the operations of session streams, as `FailureInterceptor` and `CallMetrics` do for calls. It logs
/// damage and faults of this program, and counts all operations if metrics are on.
package struct SessionOperationObserver: OperationObserver {
  /// Nil when metrics are off.
  private let metrics: CallMetrics?
  private let logger: Logger

  init(_ metrics: CallMetrics?, logger: Logger) {
    self.metrics = metrics
    self.logger = logger
  }

  /// Makes an observer that only logs, and counts nothing.
  package init(logger: Logger) { self.init(nil, logger: logger) }

  package var observesSuccesses: Bool { self.metrics != nil }

  package func operationEnded(
    _ method: MethodDescriptor, _ failure: OperationFailure?, since start: ContinuousClock.Instant?
  ) {
    if let start { self.metrics?.countOperation(method, failure, since: start) }
    guard let failure, [.internalError, .unknown, .dataLoss].contains(failure.code) else { return }
    var metadata: Logger.Metadata = [
      "call": "\(method.fullyQualifiedMethod)", "code": "\(failure.code)", "reason": "\(failure.reason)",
    ]
    for (key, value) in failure.metadata { metadata[key] = "\(value)" }
    // Log this as an error, because the caller may be a program whose errors are never read.
    self.logger.error(failure.code == .dataLoss ? "damage was found" : "fault in a call", metadata: metadata)
  }
}
