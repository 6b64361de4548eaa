// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf

/// Handles the operations of a session stream: a long-lived stream on which a client has many operations in flight, and
/// many in one message.
package protocol SessionService: Sendable {
  /// A message from the client.
  associatedtype Request: Sendable
  associatedtype Operation: Sendable
  associatedtype Answer: Sendable
  /// A message to the client.
  associatedtype Response: Sendable

  /// Returns the operations in a message. An error ends the stream, after the earlier operations have been answered.
  func operations(in request: Request) throws -> [Operation]

  /// Returns the errors of the operations that must not begin, by their indexes in the message. An error ends the
  /// stream, as with ``operations(in:)``.
  func refusedOperations(in message: [UInt8]) throws -> [Int: GoogleRPCStatus]

  /// The bytes that an operation holds until its answer is written: its request, and the maximum size of its answer.
  func heldByteCount(of operation: Operation) -> Int

  /// Whether an operation renews a lease, so that it must not wait for other callers.
  func isRenewal(_ operation: Operation) -> Bool

  /// Performs operations that arrived together. Each must be answered once, in any order. It may take any time: further
  /// operations are passed in concurrent calls.
  func perform(_ operations: [Operation], _ answers: SessionAnswerSender<Answer>) async

  /// Returns the answer to an operation that was not begun, because it is refused or the server is shutting down.
  func refusal(of operation: Operation, _ status: GoogleRPCStatus) -> Answer

  /// Returns the size of an answer in a message. It decides how many answers share a message.
  func messageByteCount(of answer: Answer) -> Int

  /// Combines answers into one message. An error ends the stream.
  func response(_ answers: [Answer]) throws -> Response
}

extension SessionService {
  package func refusedOperations(in message: [UInt8]) throws -> [Int: GoogleRPCStatus] { [:] }
  package func isRenewal(_ operation: Operation) -> Bool { false }
}

/// Takes the answers to the operations that `SessionService.perform` was called with.
package struct SessionAnswerSender<Answer: Sendable>: Sendable {
  let sendAnswerAtIndex: @Sendable (Answer, Int) -> Void

  /// Answers an operation. Never waits.
  ///
  /// - Parameter index: the index of the operation in the array passed to `SessionService.perform`.
  package func send(_ answer: Answer, for index: Int) { self.sendAnswerAtIndex(answer, index) }
}

/// The limits of a session stream, on either side. By default, the limits for operations in flight are those that the
/// schema promises, and messages are small enough to keep streams fast.
package struct SessionLimits: Hashable, Sendable {
  /// The maximum number of operations in flight. Further ones wait to be read, or to be sent.
  package var operationCountMax = 256
  /// The maximum number of bytes that operations in flight may hold. A single operation that holds more is performed
  /// alone.
  package var inFlightByteCountMax = 4 << 20
  /// The preferred maximum size of a message, because larger ones make streams slow. A larger operation or answer gets
  /// a message of its own.
  package var messageByteCountTarget = 128 << 10

  package init() {}
}

/// Runs a session stream: accepts as many operations as there is room for, performs them concurrently, and sends all
/// answers of one turn of the event loop as one message.
///
/// Operations that arrive together share one task, on the event loop of the connection. When the client ends the
/// stream, or sends something invalid, all running operations are answered first. The same happens when the process
/// shuts down; it declines operations that arrive then, so that clients retry them elsewhere.
package struct SessionStream<Service: SessionService>: Sendable {
  private let service: Service
  private let limits: SessionLimits

  package init(_ service: Service, limits: SessionLimits = SessionLimits()) {
    self.service = service
    self.limits = limits
  }

  /// Returns when the client has ended the stream and all operations have been answered. After an error, too, no
  /// operation is still running.
  ///
  /// - Parameters:
  ///   - reading: decodes a message. An error ends the stream, like errors of the service.
  ///   - writing: encodes a message.
  /// - Throws: errors of the service when it decodes a message; `ConnectionError.closed` when the connection has
  ///   closed; `ServerStopping` when the server shuts down.
  package func run(
    _ stream: DirectStream, reading: @escaping @Sendable ([UInt8]) throws -> Service.Request,
    writing: @escaping @Sendable (Service.Response) throws -> [UInt8]
  ) async throws {
    let (service, limits) = (self.service, self.limits)
    // The operations in flight limit the number of answers.
    let answers = Outbox<SessionReceiver<Service>.Answer>(
      countMax: .max, byteCountMax: .max, batchCountMax: limits.operationCountMax,
      batchByteCountMax: limits.messageByteCountTarget)
    let tasks = SessionTasks(on: stream.executor)
    let result: Result<Void, any Error>
    do {
      try await stream.run { port in
        SessionReceiver(service, limits, answers, tasks, port, reading: reading, writing: writing)
      }
      result = .success(())
    } catch {
      result = .failure(error)
    }
    answers.close()
    await tasks.finish()
    try result.get()
  }
}

/// The server is shutting down. An operation with this answer was not begun. If the stream ends with this error, the
/// operations without an answer were not begun either.
package struct ServerStopping: Error, StatusConvertible {
  package init() {}

  package var status: GoogleRPCStatus {
    .init(.unavailable, "This node does not serve now.", reason: "NOT_SERVING")
  }
}
