// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Filesystem
internal import GRPCCore
internal import Relay
internal import Sectors
internal import Traces
internal import Transport
internal import Trust

/// Begins a span for each sampled call. The services themselves begin spans for the operations of session streams.
struct RequestTracingInterceptor: ServerInterceptor {
  /// The calls of these methods last as long as their connection, so they get no spans.
  private static let streamingMethods = Set(
    FilesystemServiceHandler.directMethods + SectorServiceHandler.directMethods
      + MessageRelayServiceHandler.directMethods
      + MemberServiceHandler.directMethods)

  let recorder: TraceRecorder

  func intercept<Input: Sendable, Output: Sendable>(
    request: StreamingServerRequest<Input>, context: ServerContext,
    next:
      @concurrent @Sendable (StreamingServerRequest<Input>, ServerContext) async throws
      -> StreamingServerResponse<Output>
  ) async throws -> StreamingServerResponse<Output> {
    // Ignore other services, such as health, which monitors call very often.
    guard context.descriptor.service.fullyQualifiedService.hasPrefix("blocktree."),
      !Self.streamingMethods.contains(context.descriptor), let span = self.span(request.metadata, context)
    else { return try await next(request, context) }
    var response: StreamingServerResponse<Output>
    do {
      response = try await span.runAsCurrent { () async throws(any Error) in try await next(request, context) }
    } catch {
      span.fail(error)
      span.end()
      throw error
    }
    switch response.accepted {
    case .success(var contents):
      let producer = contents.producer
      contents.producer = { writer in
        defer { span.end() }
        do {
          return try await span.runAsCurrent { () async throws(any Error) in try await producer(writer) }
        } catch {
          span.fail(error)
          throw error
        }
      }
      response.accepted = .success(contents)
    case .failure(let error):
      span.fail(error)
      span.end()
    }
    return response
  }

  private func span(_ metadata: Metadata, _ context: ServerContext) -> RecordedSpan? {
    var caller: TraceContext?
    if context.caller.credential != nil {
      for text in metadata[stringValues: TraceContext.key] { caller = TraceContext(traceparent: text) }
    }
    return self.recorder.beginRequest(context.descriptor.fullyQualifiedMethod, from: caller)
  }
}
