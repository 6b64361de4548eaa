// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Traces
internal import Transport
internal import Trust

/// Begins a span for each sampled call. The services themselves begin spans for the operations of session streams.
struct RequestTracingInterceptor: ServerInterceptor {
  /// The streams that end with their work. All others can last as long as their connection, so they get no spans.
  private static let transfers: [MethodDescriptor] = [
    Blocktree_V1_FilesystemService.Method.Read.descriptor, Blocktree_V1_FilesystemService.Method.Write.descriptor,
    Blocktree_V1_FilesystemService.Method.Upload.descriptor, Blocktree_V1_SectorService.Method.ReadSectors.descriptor,
    Blocktree_V1_BackupService.Method.Backup.descriptor, Blocktree_V1_BackupService.Method.BackupPieces.descriptor,
    Blocktree_V1_SnapshotService.Method.Install.descriptor, Blocktree_V1_FilesystemService.Method.Copy.descriptor,
  ]

  /// The full names of the streaming methods that are not transfers.
  static let endlessMethods: Set<String> = Set(
    SchemaDescriptors.fileSet.file.filter { $0.package == "blocktree.v1" }.flatMap(\.service).flatMap { service in
      service.method.filter { $0.clientStreaming || $0.serverStreaming }.map {
        "blocktree.v1.\(service.name)/\($0.name)"
      }
    }
  ).subtracting(Self.transfers.map(\.fullyQualifiedMethod))

  let recorder: TraceRecorder

  func intercept<Input: Sendable, Output: Sendable>(
    request: StreamingServerRequest<Input>, context: ServerContext,
    next:
      @concurrent @Sendable (StreamingServerRequest<Input>, ServerContext) async throws
      -> StreamingServerResponse<Output>
  ) async throws -> StreamingServerResponse<Output> {
    // Ignore other services, such as health, which monitors call very often.
    guard context.descriptor.service.fullyQualifiedService.hasPrefix("blocktree."),
      !Self.endlessMethods.contains(context.descriptor.fullyQualifiedMethod),
      let span = self.span(request.metadata, context)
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
