// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import GRPCProtobuf

/// Observes the results of operations on session streams, as interceptors do for calls.
package protocol OperationObserver: Sendable {
  /// Whether to report all operations, with their durations; otherwise only failures.
  var observesSuccesses: Bool { get }

  /// Called when an operation has ended. Must not wait.
  ///
  /// - Parameters:
  ///   - method: the call that does the same as the operation.
  ///   - failure: nil if the operation succeeded.
  ///   - start: when the operation began; nil if `observesSuccesses` is false.
  func operationEnded(_ method: MethodDescriptor, _ failure: OperationFailure?, since start: ContinuousClock.Instant?)
}

/// Why an operation failed, as reported to its caller.
package struct OperationFailure: Hashable, Sendable {
  package let code: RPCError.Code
  package let reason: String
  package let metadata: [String: String]

  package init(_ status: GoogleRPCStatus) {
    let info: ErrorDetails.ErrorInfo? = status.details.lazy.compactMap(\.errorInfo).first
    (self.code, self.reason, self.metadata) = (status.code, info?.reason ?? "", info?.metadata ?? [:])
  }
}
