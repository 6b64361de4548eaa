// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import Traces

/// Sends the trace context of each call to the process that is called. Use it only where requests are traced.
package struct TraceInterceptor: ClientInterceptor {
  private let defaultTrace: OutgoingTrace
  private let peer: String

  /// - Parameters:
  ///   - program: the trace for calls that are not made for a sampled request.
  ///   - peer: the path of the process that is called.
  package init(_ program: OutgoingTrace = OutgoingTrace(), peer: String) {
    self.defaultTrace = program
    self.peer = peer
  }

  package func intercept<Input: Sendable, Output: Sendable>(
    request: StreamingClientRequest<Input>, context: ClientContext,
    next: @concurrent (StreamingClientRequest<Input>, ClientContext) async throws -> StreamingClientResponse<Output>
  ) async throws -> StreamingClientResponse<Output> {
    var request = request
    guard let span = RecordedSpan.current?.beginCallSpan(context.descriptor.fullyQualifiedMethod) else {
      if let text = self.defaultTrace.traceparent {
        request.metadata.replaceOrAddString(text, forKey: TraceContext.key)
      }
      return try await next(request, context)
    }
    // The span ends when the answer begins. Only its parent covers the reading of a streamed answer.
    defer { span.end() }
    span.set("blocktree.process", self.peer)
    request.metadata.replaceOrAddString(span.traceparent, forKey: TraceContext.key)
    do {
      let response = try await next(request, context)
      if case .failure(let error) = response.accepted { span.fail(error) }
      return response
    } catch {
      span.fail(error)
      throw error
    }
  }
}

extension RecordedSpan {
  /// Records why a call has failed: the stable reason, or the status code if there is none.
  package func fail(_ error: any Error) {
    let failure =
      switch error {
      case let error as RPCError: error
      case let error as any RPCErrorConvertible: RPCError(error)
      case is CancellationError: RPCError(code: .cancelled, message: "")
      default: RPCError(code: .unknown, message: "")
      }
    self.fail(StatusDetails(failure).reason ?? "\(failure.code)")
  }
}
