// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing
import Traces
import Tracing

@Suite("Traces")
struct TracesTests {
  private static let header = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

  @Test("Trace contexts use the W3C format")
  func traceparent() throws {
    let trace = try #require(TraceContext(traceparent: Self.header))
    #expect(trace.traceID.description == "0af7651916cd43dd8448eb211c80319c" && trace.spanID == 0xb7ad_6b71_6920_3331)
    #expect(trace.isSampled && trace.traceparent == Self.header)
    let unsampled = TraceContext(traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00")
    #expect(unsampled?.isSampled == false)
    // Later versions may append fields.
    #expect(TraceContext(traceparent: "cc" + Self.header.dropFirst(2) + "-what-the-future-brings") != nil)
  }

  @Test(
    "A malformed trace context starts a new trace",
    arguments: [
      "", "00", String(header.dropLast()), header + "0", header + "-1", "ff" + header.dropFirst(2),
      header.uppercased(), "00-00000000000000000000000000000000-b7ad6b7169203331-01",
      "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01", header.replacing("-", with: "_"),
      "é" + header.dropFirst(2),
    ])
  func malformed(text: String) { #expect(TraceContext(traceparent: text) == nil) }

  @Test("Requests that are not sampled record nothing")
  func unsampled() async throws {
    let recorder = TraceRecorder(ratio: 0)
    #expect(recorder.beginRequest("Stat", from: nil) == nil)
    let unsampled = TraceContext(traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00")
    #expect(TraceRecorder(ratio: 1).beginRequest("Stat", from: unsampled) == nil)
    #expect(RecordedSpan.current == nil && RecordedSpan.begin("commit") == nil)
    #expect(recorder.counts == .init())
  }

  @Test("The configured share of requests is sampled")
  func ratio() {
    let recorder = TraceRecorder(ratio: 0.25)
    let count = (0..<20_000).count { _ in recorder.beginRequest("Stat", from: nil) != nil }
    #expect((4_500...5_500).contains(count))
  }

  @Test("Nested spans belong to the caller's trace")
  func nesting() async throws {
    let recorder = TraceRecorder(ratio: 0)
    let caller = try #require(TraceContext(traceparent: Self.header))
    let request = try #require(recorder.beginRequest("Write", from: caller))
    await request.runAsCurrent {
      let commit = RecordedSpan.begin("commit")
      commit?.beginChild("log").end()
      commit?.end()
    }
    request.fail("NOT_FOUND")
    request.end()
    // Work after the end of the request does not belong to it.
    await request.runAsCurrent { #expect(RecordedSpan.current == nil) }
    let spans = recorder.dequeue(10)
    #expect(spans.map(\.name) == ["log", "commit", "Write"])
    #expect(spans.allSatisfy { $0.trace.traceID == caller.traceID && $0.end >= $0.start })
    #expect(spans[2].parent == caller.spanID && spans[2].kind == .server)
    #expect(spans[1].parent == spans[2].trace.spanID && spans[0].parent == spans[1].trace.spanID)
    #expect(spans[2].attributes.get("error.type") == .string("NOT_FOUND"))
  }

  @Test("Work done for several requests links to the trace that recorded it")
  func together() async throws {
    let recorder = TraceRecorder(ratio: 1)
    let requests = (0..<2).compactMap { recorder.beginRequest("Write \($0)", from: nil) }
    await RecordedSpan.runInSharedSpan(for: requests) { RecordedSpan.begin("commit")?.end() }
    let spans = recorder.dequeue(10)
    #expect(spans.map(\.name) == ["commit", "done with others"])
    #expect(spans.map(\.parent) == requests.map { $0.trace.spanID })
    let json = try OTLPMessage(spans, of: []).json()
    let text = String(decoding: json, as: UTF8.self)
    #expect(text.contains(#""links":[{"#) && text.contains("\(requests[0].trace.traceID)"))
  }

  @Test("Spans beyond the queue's limit are dropped and counted")
  func bounds() {
    let recorder = TraceRecorder(ratio: 1)
    for _ in 0..<TraceRecorder.waitingCountMax + 7 { recorder.beginRequest("Stat", from: nil)?.end() }
    #expect(recorder.counts == .init(sent: 0, dropped: 7, waiting: TraceRecorder.waitingCountMax))
    let batch = recorder.dequeue(100)
    recorder.note(sent: batch.count)
    #expect(recorder.counts == .init(sent: 100, dropped: 7, waiting: TraceRecorder.waitingCountMax - 100))
  }

  @Test("Spans contain file names only if configured")
  func paths() throws {
    for (showsPaths, shown) in [(false, nil), (true, SpanAttribute.string("/a"))] {
      let recorder = TraceRecorder(ratio: 1, showsPaths: showsPaths)
      let request = try #require(recorder.beginRequest("Stat", from: nil))
      request.notePathIfEnabled("/a")
      request.end()
      #expect(recorder.dequeue(1).first?.attributes.get("blocktree.path") == shown)
    }
  }

  @Test("Operations of a session belong to the traces that their callers name")
  func session() throws {
    let recorder = TraceRecorder(ratio: 0)
    let caller = try #require(TraceContext(traceparent: Self.header))
    let session = SessionTraces(recorder, hearsCaller: true)
    session.storeCallerTrace(Self.header, for: 7)
    #expect(session.begin("a.B/MakeDirectory", 6) == nil)
    let span = try #require(session.begin("a.B/MakeDirectory", 7))
    #expect(span.operationName == "a.B/MakeDirectory" && span.trace.traceID == caller.traceID)
    // Each operation starts one span only.
    #expect(session.begin("a.B/MakeDirectory", 7) == nil)
    // An unauthenticated caller cannot decide what is recorded.
    let strangers = SessionTraces(recorder, hearsCaller: false)
    strangers.storeCallerTrace(Self.header, for: 7)
    #expect(strangers.begin("a.B/MakeDirectory", 7) == nil)
  }

  @Test("Outgoing calls use the program's own tracer if there is one, else the given context")
  func outgoing() {
    #expect(!OutgoingTrace().mayTraceCalls && OutgoingTrace().traceparent == nil)
    #expect(!OutgoingTrace("nonsense").mayTraceCalls)
    #expect(OutgoingTrace(Self.header).mayTraceCalls && OutgoingTrace(Self.header).traceparent == Self.header)
  }
}
