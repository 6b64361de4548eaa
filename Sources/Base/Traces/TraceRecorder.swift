// SPDX-License-Identifier: Apache-2.0

private import Support
package import Tracing

private import struct Synchronization.Atomic

/// Decides which requests are sampled, and stores ended spans until the exporter takes them. It never blocks: when its
/// buffer is full, it drops new spans and counts them.
package final class TraceRecorder: Tracer {
  /// The maximum number of ended spans that wait for the exporter. Each takes a few hundred bytes.
  package static let waitingCountMax = 8_192

  /// The numbers of ended spans by outcome.
  package struct Counts: Hashable, Sendable {
    package var sent: UInt64 = 0
    package var dropped: UInt64 = 0
    package var waiting = 0

    package init(sent: UInt64 = 0, dropped: UInt64 = 0, waiting: Int = 0) {
      (self.sent, self.dropped, self.waiting) = (sent, dropped, waiting)
    }
  }

  private struct State {
    var waiting: [FinishedSpan] = []
    /// The counts, except for the spans in `waiting`. A span that the exporter has taken counts as waiting until its
    /// outcome is known.
    var counts = Counts()
  }

  private static let liveRecorderCount = Atomic(0)
  /// Whether this program has a recorder.
  static var hasLiveRecorder: Bool { self.liveRecorderCount.load(ordering: .relaxed) > 0 }

  let showsPaths: Bool
  /// The number of requests to sample out of 2^64.
  private let scaledSamplingRatio: UInt64
  private let samplingState: Atomic<UInt64>
  private let state = Mutex(State())

  /// - Parameters:
  ///   - ratio: the share of requests to sample if their callers do not decide; from 0 to 1.
  ///   - showsPaths: whether spans name the requested files.
  package init(ratio: Double, showsPaths: Bool = false) {
    self.scaledSamplingRatio = ratio >= 1 ? .max : UInt64(max(ratio, 0) * 0x1p64)
    self.showsPaths = showsPaths
    // Random, so that processes that started together do not sample the same requests.
    self.samplingState = Atomic(.random(in: .min ... .max))
    Self.liveRecorderCount.add(1, ordering: .relaxed)
  }

  deinit { Self.liveRecorderCount.subtract(1, ordering: .relaxed) }

  // MARK: Beginning

  /// Begins the span of an incoming request; nil if it is not sampled.
  ///
  /// - Parameter caller: the trace that the caller sent. Pass nil for anonymous callers,
  ///   which must not decide what is sampled.
  package func beginRequest(_ method: @autoclosure () -> String, from caller: TraceContext?) -> RecordedSpan? {
    guard let caller else {
      return self.samplesNextRequest ? self.startSpan(method(), context: .topLevel, ofKind: .server) : nil
    }
    guard caller.isSampled else { return nil }
    var context = InstrumentationContext.topLevel
    context[CurrentSpan.self] = .elsewhere(caller)
    return self.startSpan(method(), context: context, ofKind: .server)
  }

  /// Whether the next request is sampled. Uses a counter with the mixing function of SplitMix64, which spreads samples
  /// evenly: system random numbers would take longer than many requests.
  private var samplesNextRequest: Bool {
    if self.scaledSamplingRatio == .max { return true }
    var bits = self.samplingState.wrappingAdd(0x9e37_79b9_7f4a_7c15, ordering: .relaxed).newValue
    bits = (bits ^ (bits >> 30)) &* 0xbf58_476d_1ce4_e5b9
    bits = (bits ^ (bits >> 27)) &* 0x94d0_49bb_1331_11eb
    return (bits ^ (bits >> 31)) < self.scaledSamplingRatio
  }

  package func startSpan<Instant: TracerInstant>(
    _ operationName: String, context: @autoclosure () -> InstrumentationContext, ofKind kind: SpanKind,
    at instant: @autoclosure () -> Instant, function: String, file fileID: String, line: UInt
  ) -> RecordedSpan {
    var random = SystemRandomNumberGenerator()
    func id() -> UInt64 { .random(in: 1 ... .max, using: &random) }
    let parent = context()[CurrentSpan.self]?.trace
    let isSampled = parent?.isSampled ?? true
    let trace = TraceContext(
      traceID: parent?.traceID ?? .init(high: id(), low: id()), spanID: id(), isSampled: isSampled)
    return RecordedSpan(
      operationName, kind, trace, parent: parent?.spanID, at: instant().nanosecondsSinceEpoch,
      in: isSampled ? self : nil)
  }

  // MARK: Ended spans

  func enqueue(_ span: FinishedSpan) {
    self.state.withLock { state in
      if state.waiting.count < Self.waitingCountMax {
        state.waiting.append(span)
      } else {
        state.counts.dropped += 1
      }
    }
  }

  /// Removes and returns the oldest stored spans. Report their outcome with ``note(sent:)`` or ``note(dropped:)``.
  package func dequeue(_ countMax: Int) -> [FinishedSpan] {
    self.state.withLock { state in
      let next = Array(state.waiting.prefix(countMax))
      state.waiting.removeFirst(next.count)
      state.counts.waiting += next.count
      return next
    }
  }

  package func note(sent count: Int) {
    self.state.withLock { state in
      state.counts.sent += UInt64(count)
      state.counts.waiting -= count
    }
  }

  package func note(dropped count: Int) {
    self.state.withLock { state in
      state.counts.dropped += UInt64(count)
      state.counts.waiting -= count
    }
  }

  package var counts: Counts {
    self.state.withLock { state in
      var counts = state.counts
      counts.waiting += state.waiting.count
      return counts
    }
  }

  /// Does nothing: the exporter takes the spans at its own pace.
  package func forceFlush() {}

  // MARK: Between processes

  package func extract<Carrier, Extract: Extractor>(
    _ carrier: Carrier, into context: inout InstrumentationContext, using extractor: Extract
  ) where Extract.Carrier == Carrier {
    guard let trace = extractor.extract(key: TraceContext.key, from: carrier).flatMap(TraceContext.init) else { return }
    context[CurrentSpan.self] = .elsewhere(trace)
  }

  package func inject<Carrier, Inject: Injector>(
    _ context: InstrumentationContext, into carrier: inout Carrier, using injector: Inject
  ) where Inject.Carrier == Carrier {
    guard let trace = context[CurrentSpan.self]?.trace else { return }
    injector.inject(trace.traceparent, forKey: TraceContext.key, into: &carrier)
  }
}
