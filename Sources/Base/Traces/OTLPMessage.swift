// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
internal import Support
internal import Tracing

/// Spans in the format of a collector: an `ExportTraceServiceRequest` of OTLP 1, as JSON.
package struct OTLPMessage: Encodable {
  private let resourceSpans: [ResourceSpans]

  /// - Parameter process: attributes of the process that recorded the spans.
  package init(_ spans: [FinishedSpan], of process: [(key: String, value: String)]) {
    self.resourceSpans = [
      ResourceSpans(
        resource: Resource(attributes: process.map { Attribute(key: $0.key, value: Value(.string($0.value))) }),
        scopeSpans: [ScopeSpans(scope: Scope(name: "blocktree"), spans: spans.map(Span.init))])
    ]
  }

  package func json() throws -> Data { try JSONEncoder().encode(self) }

  private struct ResourceSpans: Encodable {
    let resource: Resource
    let scopeSpans: [ScopeSpans]
  }

  private struct Resource: Encodable { let attributes: [Attribute] }

  private struct ScopeSpans: Encodable {
    let scope: Scope
    let spans: [Span]
  }

  private struct Scope: Encodable { let name: String }

  private struct Span: Encodable {
    let traceId: String
    let spanId: String
    let parentSpanId: String?
    let name: String
    let kind: Int
    // The JSON format of protobuf writes 64-bit integers as strings.
    let startTimeUnixNano: String
    let endTimeUnixNano: String
    let attributes: [Attribute]
    let events: [Event]?
    let links: [Link]?
    let status: Status?

    init(_ span: FinishedSpan) {
      let content = span.content
      self.traceId = span.trace.traceID.description
      self.spanId = Hex.text(of: span.trace.spanID)
      self.parentSpanId = span.parent.map { Hex.text(of: $0) }
      self.name = content.name
      self.kind =
        switch span.kind {
        case .internal: 1
        case .server: 2
        case .client: 3
        case .producer: 4
        case .consumer: 5
        }
      self.startTimeUnixNano = "\(span.start)"
      self.endTimeUnixNano = "\(span.end)"
      self.attributes = Attribute.all(in: content.attributes)
      self.events = content.events.isEmpty ? nil : content.events.map(Event.init)
      self.links = content.links.isEmpty ? nil : content.links.map(Link.init)
      self.status = content.status.map { Status(code: $0.code == .ok ? 1 : 2, message: $0.message) }
    }
  }

  private struct Event: Encodable {
    let timeUnixNano: String
    let name: String
    let attributes: [Attribute]

    init(_ event: SpanEvent) {
      self.timeUnixNano = "\(event.nanosecondsSinceEpoch)"
      self.name = event.name
      self.attributes = Attribute.all(in: event.attributes)
    }
  }

  private struct Link: Encodable {
    let traceId: String
    let spanId: String

    init(_ trace: TraceContext) {
      self.traceId = trace.traceID.description
      self.spanId = Hex.text(of: trace.spanID)
    }
  }

  private struct Status: Encodable {
    let code: Int
    let message: String?
  }

  private struct Attribute: Encodable {
    let key: String
    let value: Value

    static func all(in attributes: SpanAttributes) -> [Attribute] {
      var all: [Attribute] = []
      attributes.forEach { all.append(Attribute(key: $0, value: Value($1))) }
      return all.sorted { $0.key < $1.key }
    }
  }

  /// The value of an attribute. Exactly one of the properties is set.
  private struct Value: Encodable {
    private var stringValue: String?
    private var intValue: String?
    private var boolValue: Bool?
    private var doubleValue: Double?

    init(_ value: SpanAttribute) {
      switch value {
      case .string(let text): self.stringValue = text
      case .int64(let number): self.intValue = "\(number)"
      case .int32(let number): self.intValue = "\(number)"
      case .bool(let flag): self.boolValue = flag
      // JSON has no infinity.
      case .double(let number) where number.isFinite: self.doubleValue = number
      default: self.stringValue = "\(value)"
      }
    }
  }
}
