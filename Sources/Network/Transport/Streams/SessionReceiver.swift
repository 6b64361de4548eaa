// SPDX-License-Identifier: Apache-2.0

internal import GRPCProtobuf

/// Runs the operations of one session stream, on the stream's event loop. See ``SessionStream``.
final class SessionReceiver<Service: SessionService>: OperationReceiver {
  struct Answer: Sendable {
    let answer: Service.Answer
    /// The bytes that the operation held until now.
    let heldByteCount: Int
  }

  struct Operation: Sendable {
    let request: Service.Operation
    /// Nil if the operation may begin. A refused operation also waits for room, which limits the unsent answers.
    let refusal: GoogleRPCStatus?
  }

  let port: StreamPort
  var inProgress: ReceivedOperations<Operation>
  private let service: Service
  private let answers: Outbox<Answer>
  private let tasks: SessionTasks
  private let decodeRequest: @Sendable ([UInt8]) throws -> Service.Request
  private let encodeResponse: (Service.Response) throws -> [UInt8]
  /// Nil unless a message is being decoded on another thread.
  private var decoding: BackgroundDecoding?

  /// - Parameter answers: the caller must close it when the stream has ended.
  init(
    _ service: Service, _ limits: SessionLimits, _ answers: Outbox<Answer>, _ tasks: SessionTasks, _ port: StreamPort,
    reading: @escaping @Sendable ([UInt8]) throws -> Service.Request,
    writing: @escaping (Service.Response) throws -> [UInt8]
  ) {
    self.service = service
    self.inProgress = ReceivedOperations(limits)
    self.answers = answers
    self.tasks = tasks
    self.port = port
    self.decodeRequest = reading
    self.encodeResponse = writing
    answers.connect(to: port) { try self.write($0) }
  }

  var turnCountMax: Int { self.port.turn == nil ? .max : WorkScheduler.current.calls?.operationCountMax ?? .max }

  func isRenewal(_ operation: Operation) -> Bool { self.service.isRenewal(operation.request) }

  func becameWritable() { self.answers.becameWritable() }

  func decodeOperations(_ message: [UInt8]) throws {
    guard self.port.isQuickToDecode(message) else { return self.decodeInBackground(message) }
    self.add(try Self.operations(in: message, self.service, self.decodeRequest))
  }

  private static func operations(
    in message: [UInt8], _ service: Service, _ decode: ([UInt8]) throws -> Service.Request
  ) throws -> [Operation] {
    let requests: [Service.Operation] = try service.operations(in: decode(message))
    let refusals: [Int: GoogleRPCStatus] = try service.refusedOperations(in: message)
    return requests.indices.map { Operation(request: requests[$0], refusal: refusals[$0]) }
  }

  /// The port delivers no further messages meanwhile, so the operations keep their order.
  private func decodeInBackground(_ message: [UInt8]) {
    let (service, decodeRequest) = (self.service, self.decodeRequest)
    self.inProgress.isDecoding = true
    self.decoding = BackgroundDecoding(on: self.port.eventLoop) {
      Result<[Operation], any Error> { try SessionReceiver.operations(in: message, service, decodeRequest) }
    } then: { [weak self] result in
      guard let self else { return }
      self.decoding = nil
      self.inProgress.isDecoding = false
      do { self.add(try result.get()) } catch { self.inProgress.end(error) }
      self.startWaitingOperations()
    }
  }

  private func add(_ operations: [Operation]) {
    for operation in operations {
      self.inProgress.add(operation, byteCount: self.service.heldByteCount(of: operation.request))
    }
  }

  func startPerforming(_ items: [ReceivedOperations<Operation>.Item]) {
    guard items.contains(where: { $0.operation.refusal != nil }) else { return self.perform(items) }
    self.decline(items.filter { $0.operation.refusal != nil })
    let accepted: [ReceivedOperations<Operation>.Item] = items.filter { $0.operation.refusal == nil }
    if !accepted.isEmpty { self.perform(accepted) }
  }

  private func perform(_ items: [ReceivedOperations<Operation>.Item]) {
    let (service, outbox) = (self.service, self.answers)
    // Do not use key paths here. A key path of a generic type is created on each use, which takes a tenth of the time
    // of a small operation.
    let (operations, byteCounts) = (items.map { $0.operation.request }, items.map { $0.byteCount })
    let answers = SessionAnswerSender<Service.Answer> { answer, index in
      outbox.putIgnoringLimits(
        Answer(answer: answer, heldByteCount: byteCounts[index]), byteCount: service.messageByteCount(of: answer))
    }
    let running: CallScheduler.Running? = self.port.turn.flatMap {
      WorkScheduler.current.calls?.noteRunning(items.count, of: $0.principal)
    }
    self.tasks.begin {
      await service.perform(operations, answers)
      running?.end()
    }
  }

  func decline(_ items: [ReceivedOperations<Operation>.Item]) {
    for item in items {
      let answer = self.service.refusal(of: item.operation.request, item.operation.refusal ?? ServerStopping().status)
      self.answers.putIgnoringLimits(
        Answer(answer: answer, heldByteCount: item.byteCount), byteCount: self.service.messageByteCount(of: answer))
    }
  }

  private func write(_ answers: [Answer]) throws {
    self.port.write(try self.encodeResponse(self.service.response(answers.map { $0.answer })))
    self.answered(count: answers.count, byteCount: answers.reduce(0) { $0 + $1.heldByteCount })
  }
}
