// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import GRPCProtobuf
package import Traces

/// The stages that every call passes, whether it arrives by itself, within a message, or in a session. Each stage
/// wraps the ones below it:
///
/// 1. **Trace**, if the call is sampled.
/// 2. **Map the error** to a status, and log faults.
/// 3. **Admit** the caller.
/// 4. **Take a turn**, if the event loop is busy: see ``CallTurn``. A session also takes turns for its messages.
/// 5. **Confirm the caller** again, after the answer was read: see ``CallerCheck``.
/// 6. **Run** the row of the service's ``CallTable``, which also confirms the state that it has read.
enum CallPipeline {
  /// Performs a call that has a stream of its own.
  ///
  /// - Parameters:
  ///   - turn: nil for a call that never waits.
  ///   - answers: confirms the caller before each message, and before the status.
  static func perform(
    _ context: ServerContext, _ hooks: ServerCallHooks, span: RecordedSpan?, turn: CallTurn?, answers: AnswerWriter,
    run: (AnswerWriter, ServerContext) async throws -> Void
  ) async {
    await Self.tracing(in: span) {
      do {
        try await hooks.admit?(context)
        guard let turn else { return try await run(answers, context) }
        try await turn.run { try await run(answers, context) }
      } catch {
        answers.fail(hooks.makeRPCError(error, context))
      }
    }
  }

  /// Performs a call that has arrived within a message. The message's own call traces it, takes its turn, and maps its
  /// error.
  static func performNested(
    _ context: ServerContext, admit: (ServerContext) async throws -> Void, run: () async throws -> [UInt8]
  ) async throws -> [UInt8] {
    try await admit(context)
    let answer: [UInt8]
    do { answer = try await run() } catch { throw context.callerCheck?.refusalOfFailure() ?? error }
    if let refusal = context.callerCheck?.refusalOfAnswer() { throw refusal }
    return answer
  }

  private static func tracing(in span: RecordedSpan?, _ body: () async -> Void) async {
    guard let span else { return await body() }
    defer { span.end() }
    await span.runAsCurrent(body)
  }
}

/// The stages of ``CallPipeline`` for the operations of one session, whose stream was admitted as a call.
package struct SessionPipeline: Sendable {
  package struct BegunOperation: Sendable {
    /// Nil unless the operation is sampled.
    package let span: RecordedSpan?
    fileprivate let method: MethodDescriptor
    fileprivate let start: ContinuousClock.Instant?
  }

  /// Nil if tracing is off.
  package let traces: SessionTraces?
  private let observer: (any OperationObserver)?
  private let callerCheck: CallerCheck?
  private let refusal: GoogleRPCStatus

  /// - Parameter refusal: the answer for a caller that was removed.
  package init(
    traces: SessionTraces?, observer: (any OperationObserver)?, callerCheck: CallerCheck?, refusal: GoogleRPCStatus
  ) {
    (self.traces, self.observer, self.callerCheck, self.refusal) = (traces, observer, callerCheck, refusal)
  }

  /// Begins an operation that runs in a batch. The service must confirm its caller, and call ``end(_:failure:)``.
  ///
  /// - Parameter method: the call that does the same as the operation.
  package func begin(_ method: MethodDescriptor, id: UInt64) -> BegunOperation {
    BegunOperation(
      span: self.traces?.begin(method.fullyQualifiedMethod, id), method: method,
      start: self.observer?.observesSuccesses == true ? .now : nil)
  }

  /// - Parameter status: nil after a success.
  package func end(_ operation: BegunOperation, failure status: GoogleRPCStatus?) {
    let failure: OperationFailure? = status.map(OperationFailure.init)
    if let failure { operation.span?.fail(failure.reason) }
    operation.span?.end()
    guard operation.start != nil || failure != nil else { return }
    self.observer?.operationEnded(operation.method, failure, since: operation.start)
  }

  /// - Parameter mayRemoveCaller: whether the operation can end its caller's access. A success is then always reported.
  package func perform<Answer, Failure: StatusConvertible>(
    _ method: MethodDescriptor, id: UInt64, mayRemoveCaller: Bool = false, run: () async throws(Failure) -> Answer
  ) async -> Result<Answer, GoogleRPCStatus> {
    let operation: BegunOperation = self.begin(method, id: id)
    var result: Result<Answer, GoogleRPCStatus>
    do throws(Failure) {
      if let span = operation.span {
        result = .success(try await span.runAsCurrent(run))
      } else {
        result = .success(try await run())
      }
    } catch {
      result = .failure(error.status)
    }
    let isAlwaysReported: Bool = if case .success = result { mayRemoveCaller } else { false }
    if !isAlwaysReported, self.callerCheck?.refusalOfAnswer() != nil { result = .failure(self.refusal) }
    let failure: GoogleRPCStatus? = if case .failure(let status) = result { status } else { nil }
    self.end(operation, failure: failure)
    return result
  }
}
