// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import GRPCProtobuf
package import Traces
package import Trust

/// The rules that a server applies to every call of every method, in the stages of `CallPipeline`.
///
/// They are not interceptors, because the runtime wraps every call in generic closures for those, which takes longer
/// than most small calls.
package struct ServerCallHooks: Sendable {
  /// Returns the error that ends a call because of one of its messages; nil to accept the message. Runs on event loops.
  package typealias RequestCheck = @Sendable ([UInt8]) -> GoogleRPCStatus?

  /// Whether handlers get a cancellation when the grace period begins, so that endless calls can end early.
  var announcesDraining: Bool = true
  /// Begins the span of a call, or returns nil if the call is not sampled. Nil if tracing is off.
  package var beginSpan: (@Sendable (MethodDescriptor, Caller, Metadata) -> RecordedSpan?)?
  /// Runs before the handler of a call, and refuses the call by throwing.
  package var admit: (@Sendable (ServerContext) async throws -> Void)?
  /// Runs once for each method. Returns whether its calls wait for a `CallTurn`.
  package var takesTurns: @Sendable (MethodDescriptor) -> Bool = { _ in false }
  /// Runs before ``admit`` for a caller with a certificate. Returns the check for the call's answers, if they need one.
  package var makeCallerCheck: (@Sendable (VerifiedCredential, MethodDescriptor) -> CallerCheck?)?
  /// Runs once for each method. Returns the check for each message of its calls, if they need one.
  package var makeRequestCheck: (@Sendable (MethodDescriptor) -> RequestCheck?)?
  /// Turns an error thrown by ``admit`` or by the handler of a ``SingleRequestMethod`` into a status.
  package var makeRPCError: @Sendable (any Error, ServerContext) -> RPCError = { error, _ in
    switch error {
    case let error as RPCError: error
    case let error as any RPCErrorConvertible: RPCError(error)
    default: RPCError(code: .unknown, message: "")
    }
  }
  /// Metadata that begins every answer, including errors.
  package var answerMetadata: Metadata = [:]
  /// Methods that take a stream whose valid messages have few fields. They are decoded on the event loop, so a message
  /// with more than ``TransportLimits/maxEventLoopFieldCount`` fields is refused.
  package var methodsWithFewFields: Set<MethodDescriptor> = []
  /// The messages for calls of services that the server lacks, by the services' full names.
  package var unservedMessages: [String: String] = [:]
  package var observer: (any CallObserver)?
  /// Routes the calls that are for exposed servers; nil to refuse them.
  package var proxyRouter: (any ProxyRouter)?

  package init() {}
}

/// Counts the calls that a server handles. Called on event loops.
package protocol CallObserver: Sendable {
  func callBegan()

  /// - Parameters:
  ///   - method: a method that the server has.
  ///   - code: the code that the caller gets; `cancelled` when the call had no answer.
  func callEnded(_ method: MethodDescriptor, _ code: Status.Code, since start: ContinuousClock.Instant)
}
