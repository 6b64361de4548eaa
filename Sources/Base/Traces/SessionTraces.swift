// SPDX-License-Identifier: Apache-2.0

private import Support

/// The traces that callers have named for operations of one session stream, until the operations begin.
package final class SessionTraces: Sendable {
  /// The maximum number of stored traces: twice the limit of operations in flight. A caller that names traces for
  /// operations that never come fills only its own session.
  private static let countMax = 512

  private let recorder: TraceRecorder
  private let acceptsCallerTraces: Bool
  private let samplesUntracedOperations: Bool
  private let callerTraces = Mutex<[UInt64: TraceContext]>([:])

  /// - Parameters:
  ///   - hearsCaller: whether the caller may decide what is sampled. False for anonymous callers.
  ///   - drawsOthers: whether to sample some operations without a trace from the caller. False if the callers are
  ///     processes: they have made this choice already, and new traces here would lack their beginning.
  package init(_ recorder: TraceRecorder, hearsCaller: Bool, drawsOthers: Bool = true) {
    self.samplesUntracedOperations = drawsOthers
    self.recorder = recorder
    self.acceptsCallerTraces = hearsCaller
  }

  /// Records the trace that the caller names for an operation.
  package func storeCallerTrace(_ traceparent: String, for id: UInt64) {
    guard self.acceptsCallerTraces, let trace = TraceContext(traceparent: traceparent) else { return }
    self.callerTraces.withLock { if $0.count < Self.countMax { $0[id] = trace } }
  }

  /// Begins the span of an operation; nil if it is not sampled.
  ///
  /// - Parameter method: the full name of the call that does the same.
  package func begin(_ method: String, _ id: UInt64) -> RecordedSpan? {
    let caller = self.callerTraces.withLock { $0.isEmpty ? nil : $0.removeValue(forKey: id) }
    guard caller != nil || self.samplesUntracedOperations else { return nil }
    return self.recorder.beginRequest(method, from: caller)
  }
}
