// SPDX-License-Identifier: Apache-2.0

/// Runs the operations of one session stream, on the stream's event loop. See ``SessionStream``.
final class SessionReceiver<Service: SessionService>: OperationReceiver {
  struct Answer: Sendable {
    let answer: Service.Answer
    /// The bytes that the operation held until now.
    let heldByteCount: Int
  }

  let port: StreamPort
  var inProgress: ReceivedOperations<Service.Operation>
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

  func becameWritable() { self.answers.becameWritable() }

  func decodeOperations(_ message: [UInt8]) throws {
    guard self.port.isQuickToDecode(message) else { return self.decodeInBackground(message) }
    self.add(try self.service.operations(in: self.decodeRequest(message)))
  }

  /// The port delivers no further messages meanwhile, so the operations keep their order.
  private func decodeInBackground(_ message: [UInt8]) {
    let (service, decodeRequest) = (self.service, self.decodeRequest)
    self.inProgress.isDecoding = true
    self.decoding = BackgroundDecoding(on: self.port.eventLoop) {
      Result<[Service.Operation], any Error> { try service.operations(in: decodeRequest(message)) }
    } then: { [weak self] result in
      guard let self else { return }
      self.decoding = nil
      self.inProgress.isDecoding = false
      do { self.add(try result.get()) } catch { self.inProgress.end(error) }
      self.startWaitingOperations()
    }
  }

  private func add(_ operations: [Service.Operation]) {
    for operation in operations { self.inProgress.add(operation, byteCount: self.service.heldByteCount(of: operation)) }
  }

  func startPerforming(_ items: [ReceivedOperations<Service.Operation>.Item]) {
    let (service, outbox) = (self.service, self.answers)
    // Do not use key paths here. A key path of a generic type is created on each use, which takes a tenth of the time
    // of a small operation.
    let (operations, byteCounts) = (items.map { $0.operation }, items.map { $0.byteCount })
    let answers = SessionAnswerSender<Service.Answer> { answer, index in
      outbox.putIgnoringLimits(
        Answer(answer: answer, heldByteCount: byteCounts[index]), byteCount: service.messageByteCount(of: answer))
    }
    self.tasks.begin { await service.perform(operations, answers) }
  }

  func decline(_ items: [ReceivedOperations<Service.Operation>.Item]) {
    for item in items {
      let answer = self.service.refusal(of: item.operation, ServerStopping())
      self.answers.putIgnoringLimits(
        Answer(answer: answer, heldByteCount: item.byteCount), byteCount: self.service.messageByteCount(of: answer))
    }
  }

  private func write(_ answers: [Answer]) throws {
    self.port.write(try self.encodeResponse(self.service.response(answers.map { $0.answer })))
    self.answered(count: answers.count, byteCount: answers.reduce(0) { $0 + $1.heldByteCount })
  }
}
