// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
internal import GRPCProtobuf
package import Logging
internal import NIOCore
internal import Support
internal import Traces
internal import Transport
internal import Trust

/// Logs failures of calls. A fault of this program becomes `INTERNAL` with an incident number, under which the log has
/// the details. Damaged data is logged as an error, too. Errors of the caller are logged only for debugging.
package struct FailureInterceptor: ServerInterceptor {
  private let logger: Logger

  package init(logger: Logger) {
    self.logger = logger
  }

  package func intercept<Input: Sendable, Output: Sendable>(
    request: StreamingServerRequest<Input>, context: ServerContext,
    next:
      @concurrent @Sendable (StreamingServerRequest<Input>, ServerContext) async throws
      -> StreamingServerResponse<Output>
  ) async throws -> StreamingServerResponse<Output> {
    var response: StreamingServerResponse<Output>
    do {
      response = try await next(request, context)
    } catch {
      throw self.report(error, context)
    }
    switch response.accepted {
    case .success(var contents):
      let producer = contents.producer
      contents.producer = { writer in
        do {
          return try await producer(writer)
        } catch {
          throw self.report(error, context)
        }
      }
      response.accepted = .success(contents)
    case .failure(let error):
      response.accepted = .failure(self.report(error, context))
    }
    return response
  }

  /// Records an error in the log and in the call's span, and returns the status that the caller gets for it.
  func report(_ error: any Error, _ context: ServerContext) -> RPCError {
    let failure: RPCError = self.log(error, context)
    RecordedSpan.current?.fail(failure)
    return failure
  }

  private func log(_ error: any Error, _ context: ServerContext) -> RPCError {
    let failure: RPCError =
      switch error {
      case let error as RPCError where error.isWrongRequestMessageCount:
        RPCError(
          GoogleRPCStatus(
            .invalidArgument, "The call takes one message.", reason: "INVALID_REQUEST", ["field": "message"]))
      case let error as RPCError: error
      case let error as any RPCErrorConvertible: RPCError(error)
      // The client has gone, or the call was ended, so the result is not needed.
      case is ChannelError: RPCError(code: .cancelled, message: "The connection is closed.")
      case is CancellationError: RPCError(code: .cancelled, message: "The call was cancelled.")
      // The call needed another process, but the connection to it closed before the request was sent.
      case let error as RuntimeError where error.code == .clientIsStopped:
        RPCError(
          GoogleRPCStatus(
            .unavailable, "The connection to another node has closed.", reason: "PEER_UNREACHABLE"))
      default: RPCError(code: .unknown, message: "")
      }
    var metadata: Logger.Metadata = [
      "call": "\(context.descriptor.fullyQualifiedMethod)", "code": "\(failure.code)", "error": "\(error)",
    ]
    if let peer = context.connection?.remoteAddress { metadata["peer"] = "\(peer)" }
    if let caller = context.caller.credential { metadata["caller"] = "\(caller.path)" }
    switch failure.code {
    case .internalError, .unknown: break
    case .dataLoss:
      // Log this as an error, because the caller may be a program whose errors are never read.
      self.logger.error("damage was found", metadata: metadata)
      return failure
    default:
      self.logger.debug("call failed", metadata: metadata)
      return failure
    }
    let incident = Self.randomIncidentID()
    metadata["incident"] = "\(incident)"
    self.logger.error("fault in a call", metadata: metadata)
    return RPCError(
      GoogleRPCStatus(
        .internalError, "This node has failed; see its log.", reason: "INTERNAL", ["incident": incident]))
  }

  /// 16 hexadecimal digits.
  private static func randomIncidentID() -> String { Hex.text(of: UInt64.random(in: .min ... .max)) }
}

extension RPCError {
  /// Whether grpc-swift (2.4.3, `ServerRequest`) has thrown this because a call that takes one message got none, or
  /// more than one. It reports these as internal errors, and only the text distinguishes them.
  fileprivate var isWrongRequestMessageCount: Bool {
    self.code == .internalError && ["Empty stream.", "Too many messages."].contains(self.message)
  }
}
