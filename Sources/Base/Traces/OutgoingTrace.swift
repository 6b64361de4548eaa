// SPDX-License-Identifier: Apache-2.0

internal import Tracing

/// Determines the trace that a program's outgoing calls belong to.
package struct OutgoingTrace: Hashable, Sendable {
  private let defaultTraceparent: String?

  /// - Parameter traceparent: the default trace for calls without a trace of their own. Ignored if malformed.
  package init(_ traceparent: String? = nil) {
    self.defaultTraceparent = traceparent.flatMap { TraceContext(traceparent: $0) }?.traceparent
  }

  /// Whether calls may belong to a trace: a default trace is set, or the program has installed a tracer for
  /// swift-distributed-tracing. The program must install its tracer before this is read.
  package var mayTraceCalls: Bool {
    self.defaultTraceparent != nil || !(InstrumentationSystem.instrument is NoOpInstrument)
  }

  /// The `traceparent` for a call of the current task: from the program's own tracer, or the default if the tracer
  /// gives none. Nil if there is neither.
  package var traceparent: String? { self.traceparent(or: nil) }

  /// The `traceparent` for a call made while a message is being handled. The program's own tracer takes precedence,
  /// then `received`, the `traceparent` of the message, then the default.
  package func traceparent(or received: String?) -> String? {
    if let context = InstrumentationContext.current {
      var found: String?
      InstrumentationSystem.instrument.inject(context, into: &found, using: TraceparentInjector())
      if let found { return found }
    }
    return received ?? self.defaultTraceparent
  }
}

private struct TraceparentInjector: Injector {
  func inject(_ value: String, forKey key: String, into carrier: inout String?) {
    if key.lowercased() == TraceContext.key { carrier = value }
  }
}
