// SPDX-License-Identifier: Apache-2.0

private import Support
package import Tracing

/// The record of one step of a sampled request, and its duration. It is stored when it ends.
///
/// Requests that are not sampled have no spans: ``current`` and ``begin(_:)`` are nil, and nothing is allocated.
package final class RecordedSpan: Span {
  /// The limit of attributes, events and links of one span, each. Further ones are ignored.
  private static let detailCountMaxPerKind = 32

  struct Content: Sendable {
    var name: String
    var attributes: SpanAttributes = [:]
    var events: [SpanEvent] = []
    var links: [TraceContext] = []
    var status: SpanStatus?
    /// In nanoseconds since 1970.
    var end: UInt64?
  }

  package let trace: TraceContext
  /// Nil for the first span of a trace.
  let parent: UInt64?
  let kind: SpanKind
  /// In nanoseconds since 1970.
  let start: UInt64
  /// Nil if nothing is recorded, because the span's trace is not sampled.
  private let recorder: TraceRecorder?
  private let content: Mutex<Content>

  init(
    _ name: String, _ kind: SpanKind, _ trace: TraceContext, parent: UInt64?, at start: UInt64,
    in recorder: TraceRecorder?
  ) {
    self.trace = trace
    self.parent = parent
    self.kind = kind
    self.start = start
    self.recorder = recorder
    self.content = Mutex(Content(name: name))
  }

  // MARK: The current task

  /// The span of the current task; nil if its request is not sampled. In a process that
  /// records no traces, this only reads one number.
  package static var current: RecordedSpan? {
    guard TraceRecorder.hasLiveRecorder, case .here(let span)? = InstrumentationContext.current?[CurrentSpan.self],
      span.isRecording
    else { return nil }
    return span
  }

  /// Begins a child span of the current task's span; nil if the request is not sampled.
  package static func begin(_ name: StaticString) -> RecordedSpan? { self.current?.beginChild("\(name)") }

  /// Runs `body` with this span as the current one, so that new spans become its children.
  package func runAsCurrent<Value, Failure: Error>(
    _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    let result = await InstrumentationContext.$current.withValue(self.context) { () async -> Result<Value, Failure> in
      do throws(Failure) { return .success(try await body()) } catch { return .failure(error) }
    }
    return try result.get()
  }

  /// Runs `body` once for several requests. Its spans become children of the first request's span. The other requests
  /// get a span that links to the first one.
  package static func runInSharedSpan<Value>(for spans: [RecordedSpan], _ body: () async -> Value) async -> Value {
    guard let first = spans.first else { return await body() }
    let others = spans.dropFirst().map { span in
      let child = span.beginChild("done with others")
      child.addLink(SpanLink(context: first.context, attributes: [:]))
      return child
    }
    defer { for other in others { other.end() } }
    return await first.runAsCurrent(body)
  }

  // MARK: Making spans

  /// The full name of the call that corresponds to an operation of a session.
  ///
  /// - Parameters:
  ///   - operation: an enum case with the name of the call.
  ///   - service: the full name of the service.
  package static func method(of operation: Any, in service: String) -> String {
    let name = Mirror(reflecting: operation).children.first?.label ?? "Session"
    return "\(service)/\(name.prefix(1).uppercased())\(name.dropFirst())"
  }

  /// Begins a child span.
  package func beginChild(_ name: String) -> RecordedSpan { self.beginChild(name, .internal) }

  /// Begins a child span for a call to another process. Send its ``traceparent`` with the call.
  package func beginCallSpan(_ method: String) -> RecordedSpan { self.beginChild(method, .client) }

  private func beginChild(_ name: String, _ kind: SpanKind) -> RecordedSpan {
    guard let recorder else { return self }
    return recorder.startSpan(name, context: self.context, ofKind: kind)
  }

  /// The `traceparent` to send to another process, so that its spans become children of this one.
  package var traceparent: String { self.trace.traceparent }

  package func set(_ key: String, _ value: String) { self.attributes[key] = value }
  package func set(_ key: String, _ value: Int) { self.attributes[key] = value }

  /// Records the path of the requested file, if the operator has enabled paths.
  package func notePathIfEnabled(_ path: @autoclosure () -> String) {
    guard self.recorder?.showsPaths == true else { return }
    let path = path()
    self.content.withLock { content in
      if content.attributes["blocktree.path"] == nil {
        content.attributes["blocktree.path"] = path
      } else if content.attributes.get("blocktree.path") != .string(path) {
        // A request that moves or renames a file has two paths.
        content.attributes["blocktree.other_path"] = path
      }
    }
  }

  /// Marks the step as failed.
  ///
  /// - Parameter reason: a word from a closed set. It must not contain a caller's input.
  package func fail(_ reason: String) {
    self.set("error.type", reason)
    self.setStatus(SpanStatus(code: .error))
  }

  // MARK: Span

  package var context: InstrumentationContext {
    var context = InstrumentationContext.topLevel
    context[CurrentSpan.self] = .here(self)
    return context
  }

  package var operationName: String {
    get { self.content.withLock { $0.name } }
    set { self.content.withLock { $0.name = newValue } }
  }

  package var attributes: SpanAttributes {
    get { self.content.withLock { $0.attributes } }
    set { self.content.withLock { if newValue.count <= Self.detailCountMaxPerKind { $0.attributes = newValue } } }
  }

  /// Whether the span is recorded and has not ended. Work after the end of a request does not belong to its span.
  package var isRecording: Bool { self.recorder != nil && self.content.withLock { $0.end == nil } }

  package func setStatus(_ status: SpanStatus) { self.content.withLock { $0.status = status } }

  package func addEvent(_ event: SpanEvent) {
    self.content.withLock { if $0.events.count < Self.detailCountMaxPerKind { $0.events.append(event) } }
  }

  /// Records only the type of an error, because its text may be private.
  package func recordError<Instant: TracerInstant>(
    _ error: any Error, attributes: SpanAttributes, at instant: @autoclosure () -> Instant
  ) {
    var attributes = attributes
    attributes["exception.type"] = "\(type(of: error))"
    self.addEvent(SpanEvent(name: "exception", at: instant(), attributes: attributes))
  }

  package func addLink(_ link: SpanLink) {
    guard let trace = link.context[CurrentSpan.self]?.trace else { return }
    self.content.withLock { if $0.links.count < Self.detailCountMaxPerKind { $0.links.append(trace) } }
  }

  deinit { self.end() }

  package func end() { self.end(at: DefaultTracerClock.now) }

  /// Ends the span; only the first call counts. A span also ends when it is released, for example by a disconnect.
  package func end<Instant: TracerInstant>(at instant: @autoclosure () -> Instant) {
    guard let recorder else { return }
    // Avoid a negative duration if the clock was set back.
    let end = max(instant().nanosecondsSinceEpoch, self.start)
    let content = self.content.withLock { content -> Content? in
      guard content.end == nil else { return nil }
      content.end = end
      return content
    }
    if let content { recorder.enqueue(FinishedSpan(self, content, end: end)) }
  }
}

/// The span or trace of the current task, stored in a context of swift-distributed-tracing.
enum CurrentSpan: InstrumentationContextKey, Sendable {
  typealias Value = CurrentSpan

  case here(RecordedSpan)
  /// A span of another process, which has called this one.
  case elsewhere(TraceContext)

  var trace: TraceContext {
    switch self {
    case .here(let span): span.trace
    case .elsewhere(let trace): trace
    }
  }
}

/// A span that has ended.
package struct FinishedSpan: Sendable {
  package let trace: TraceContext
  package let parent: UInt64?
  package let kind: SpanKind
  /// In nanoseconds since 1970.
  package let start: UInt64
  package let end: UInt64
  let content: RecordedSpan.Content

  package var name: String { self.content.name }
  package var attributes: SpanAttributes { self.content.attributes }

  init(_ span: RecordedSpan, _ content: RecordedSpan.Content, end: UInt64) {
    self.trace = span.trace
    self.parent = span.parent
    self.kind = span.kind
    self.start = span.start
    self.end = end
    self.content = content
  }
}
