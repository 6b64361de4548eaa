// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import GRPCProtobuf
internal import Traces
internal import Transport
internal import Trust

/// The messages of one session stream: many in flight, to destinations by number. Answers from one turn of the event
/// loop are sent in one response.
final class MessageSession: OperationReceiver {
  /// The outcome of one or more messages.
  enum Answer: Sendable {
    /// The result of a call, or of a message that could not be sent. Until now, its request used `heldByteCount` bytes
    /// of the session's limit.
    case result(FastMessageSessionResponse.Result, heldByteCount: Int)
    /// The outcome of messages that need no answer, by their numbers among ``oneWayMessages``; nil if they were
    /// received.
    case sent(Range<Int>, MessageError?)
  }

  typealias Item = ReceivedOperations<Operation>.Item

  struct Operation {
    let id: UInt64
    /// The destination, if the message needs no answer and can be delivered.
    let oneWayDestination: NumberedDestination?
    /// The message, or the reason why it cannot be delivered.
    let message: Result<ClientMessage, MessageError>
  }

  /// A class, because a message is passed on several times before it is delivered.
  final class ClientMessage: Sendable {
    let numberedDestination: NumberedDestination
    let sender: MessageSenderIdentity
    let payload: MessagePayload
    let isCall: Bool
    let timeout: Duration?
    /// Nil if the message is not sampled. The span ends when the outcome is known.
    let span: RecordedSpan?

    init(
      place: NumberedDestination, sender: MessageSenderIdentity, payload: MessagePayload, isCall: Bool,
      patience: Duration?,
      span: RecordedSpan?
    ) {
      self.numberedDestination = place
      self.sender = sender
      self.payload = payload
      self.isCall = isCall
      self.timeout = patience
      self.span = span
    }
  }

  /// A destination that the stream has numbered. A class, because references are cheaper to pass on.
  final class NumberedDestination: Sendable {
    let destination: MessageDestination

    init(_ destination: MessageDestination) { self.destination = destination }
  }

  private static let strictCall: StrictCall? = StrictCall.all[Blocktree_V1_RelayService.Method.Session.descriptor]

  let port: StreamPort
  var inProgress: ReceivedOperations<Operation>
  private let hub: MessageHub
  private let caller: VerifiedCredential
  private let permissions: MessageRelayServiceHandler.MessagePermissions
  private let answers: Outbox<Answer>
  private var oneWayMessages = SessionOneWayMessages()
  /// Nil if tracing is off.
  private let traces: TraceRecorder?
  /// The stream's gRPC deadline, for calls without a timeout.
  private let deadline: ContinuousClock.Instant?
  private var destinations: [UInt32: NumberedDestination] = [:]

  /// - Parameter answers: the owner must close it when the stream has ended.
  init(
    _ hub: MessageHub, _ caller: VerifiedCredential, _ permissions: MessageRelayServiceHandler.MessagePermissions,
    _ answers: Outbox<Answer>,
    _ port: StreamPort, traces: TraceRecorder?, deadline: ContinuousClock.Instant? = nil
  ) {
    var limits = SessionLimits()
    limits.operationCountMax = MessageLimits.sessionInFlightCountMax
    limits.inFlightByteCountMax = MessageLimits.sessionInFlightByteCountMax
    self.inProgress = ReceivedOperations(limits)
    self.hub = hub
    self.caller = caller
    self.permissions = permissions
    self.answers = answers
    self.port = port
    self.traces = traces
    self.deadline = deadline
    answers.connect(to: port) { try self.write($0) }
  }

  func becameWritable() { self.answers.becameWritable() }

  // MARK: Messages

  func decodeOperations(_ message: [UInt8]) throws {
    // Count first, because decoding too many messages would block the event loop.
    let count = MessageFieldCounter.countElements(ofField: 2, in: message)
    guard count <= MessageLimits.sessionMessagesPerRequestMax else {
      throw MessageError.tooLarge(field: "messages", limit: MessageLimits.sessionMessagesPerRequestMax, found: count)
    }
    guard let request = try? FastMessageSessionRequest(serializedBytes: message) else {
      throw MessageError.invalid(field: "message")
    }
    // Check the credential again: it may have been removed since the stream began.
    guard self.permissions.confirms(self.caller) else { throw MessageError.permissionDenied }
    var refusals: [Int: GoogleRPCStatus] = [:]
    if request.mayHaveUnknownFields, let call = Self.strictCall { refusals = try call.refusedOperations(in: message) }
    if request.acceptsResultsOfSends { self.oneWayMessages.callerAcceptsDeliveryReceipts = true }
    for address in request.newDestinations {
      guard self.destinations.count < MessageLimits.sessionAddressesMax, self.destinations[address.number] == nil else {
        throw MessageError.invalid(field: "addresses")
      }
      self.destinations[address.number] = NumberedDestination(
        try MessageDestination(scope: address.scope, service: address.service, actor: address.actor))
    }
    let places = try request.messages.map { message in
      guard let place = self.destinations[message.address] else { throw MessageError.invalid(field: "address") }
      return place
    }
    let caller = MessageSenderIdentity(
      self.caller.actingPath, mayUseReserve: self.permissions.mayUseReserve(self.caller))
    for (index, (message, place)) in zip(request.messages, places).enumerated() {
      do throws(MessageError) {
        if let refusal = refusals[index] { throw MessageError.unknownField(refusal) }
        let payload = try MessagePayload(message.payload)
        let timeout = try Duration(timeout: message.timeoutMs)
        var sender = if let origin = message.origin { caller.at(try MessageOrigin(origin)) } else { caller }
        let span = self.traces?.beginMessageSpan(isCall: message.isCall, from: &sender)
        let taken = ClientMessage(
          place: place, sender: sender, payload: payload, isCall: message.isCall, patience: timeout, span: span)
        self.inProgress.add(
          Operation(id: message.id, oneWayDestination: message.isCall ? nil : place, message: .success(taken)),
          byteCount: payload.data.count + MessageLimits.overheadByteCount)
      } catch {
        self.inProgress.add(Operation(id: message.id, oneWayDestination: nil, message: .failure(error)), byteCount: 128)
      }
    }
  }

  func startPerforming(_ operations: [Item]) {
    var rest = operations[...]
    while let first = rest.first {
      // Send consecutive messages to the same destination together, as many as it can take immediately.
      var run = rest.prefix(1)
      var toldCount = 0
      if let place = first.operation.oneWayDestination {
        run = rest.prefix { $0.operation.oneWayDestination === place }
        toldCount = self.sendNow(run, place.destination)
      }
      for item in run.dropFirst(toldCount) { self.deliver(item) }
      rest = rest.dropFirst(run.count)
    }
  }

  /// Returns the number of messages sent, counted from the first.
  private func sendNow(_ items: ArraySlice<Item>, _ destination: MessageDestination) -> Int {
    // All messages of a stream have the same sender. One reservation for all of them costs little.
    let byteCount = items.reduce(0) { $0 + $1.byteCount }
    guard case .success(let first)? = items.first?.operation.message,
      let memory = self.hub.reserveMemory(byteCount, for: first.sender)
    else { return 0 }
    let incoming = items.compactMap { item -> IncomingMessage? in
      guard case .success(let message) = item.operation.message else { return nil }
      return IncomingMessage(
        service: destination.service, sender: message.sender, payload: message.payload,
        deadline: message.timeout.map { .now + $0 }, memory: memory)
    }
    let spans = self.traces == nil ? [] : items.map { (try? $0.operation.message.get())?.span }
    let count = self.hub.sendIfIdle(destination, incoming, then: self.makeOutcomeHandler(spans))
    self.recordSent(items.prefix(count))
    return count
  }

  /// Makes the handler for the outcome of messages that are being sent now. Call ``recordSent(_:)`` after sending them.
  ///
  /// - Parameter spans: one for each message; empty if tracing is off.
  private func makeOutcomeHandler(_ spans: [RecordedSpan?]) -> SendOutcomeHandler {
    let (answers, first) = (self.answers, self.oneWayMessages.nextNumber)
    return { indices, error in
      for span in spans.isEmpty ? [] : spans[indices] {
        if let error { span?.fail(error) }
        span?.end()
      }
      // Written in a later turn of the event loop, after `recordSent(_:)` has recorded the messages.
      answers.putIgnoringLimits(.sent(first + indices.lowerBound..<first + indices.upperBound, error), byteCount: 0)
    }
  }

  /// Records messages that need no answer and were sent. They stop counting as in flight before their outcome is known,
  /// so that a program that does not confirm them cannot block messages to other programs.
  private func recordSent(_ items: ArraySlice<Item>) {
    let former = self.oneWayMessages.chargedOperationCount
    var byteCount = 0
    for item in items {
      self.oneWayMessages.add(item.operation.id)
      byteCount += item.byteCount
    }
    self.inProgress.answered(
      count: items.count - (self.oneWayMessages.chargedOperationCount - former), byteCount: byteCount)
  }

  private func deliver(_ item: Item) {
    do throws(MessageError) {
      let message = try item.operation.message.get()
      if message.isCall { self.call(message, item) } else { try self.send(message, item) }
    } catch {
      self.refuse(item, error)
    }
  }

  func decline(_ operations: [Item]) {
    for item in operations { self.refuse(item, ServerStopping()) }
  }

  private func refuse(_ item: Item, _ error: some StatusConvertible) {
    if case .success(let message) = item.operation.message {
      message.span?.fail(error.status.details.lazy.compactMap(\.errorInfo).first?.reason ?? "\(error.status.code)")
      message.span?.end()
    }
    let result = FastMessageSessionResponse.Result(item.operation.id, error.status)
    self.answers.putIgnoringLimits(.result(result, heldByteCount: item.byteCount), byteCount: 128)
  }

  private func send(_ message: ClientMessage, _ item: Item) throws(MessageError) {
    let settle = self.makeOutcomeHandler(self.traces == nil ? [] : [message.span])
    try self.hub.send(
      message.numberedDestination.destination, from: message.sender, message.payload, lifetime: message.timeout
    ) {
      settle(0..<1, $0)
    }
    self.recordSent([item])
  }

  private func call(_ message: ClientMessage, _ item: Item) {
    let (answers, id, byteCount) = (self.answers, item.operation.id, item.byteCount)
    let timeout: Duration =
      message.timeout
      ?? MessageTimeouts.ofPlainCall(timeLeft: self.deadline.map { ContinuousClock.now.duration(to: $0) })
    self.hub.startCall(
      message.numberedDestination.destination, from: message.sender, message.payload, within: timeout
    ) { [span = message.span] answer in
      if case .failure(let error) = answer { span?.fail(error) }
      span?.end()
      let size = if case .success(let payload) = answer { payload.data.count } else { 0 }
      answers.putIgnoringLimits(.result(.init(id, answer), heldByteCount: byteCount), byteCount: size + 128)
    }
  }

  // MARK: Answers

  private func write(_ answers: [Answer]) throws {
    var response = FastMessageSessionResponse()
    var (count, byteCount) = (0, 0)
    let former = self.oneWayMessages.chargedOperationCount
    for answer in answers {
      switch answer {
      case .result(let result, let heldByteCount):
        response.results.append(result)
        count += 1
        byteCount += heldByteCount
      case .sent(let numbers, let error):
        for id in self.oneWayMessages.recordOutcomeReturningIDsToAnswer(numbers, isReceived: error == nil) {
          let result: FastMessageSessionResponse.Result =
            if let error { .init(id, error.status) } else { .init(id: id, .payload(FastPayload())) }
          response.results.append(result)
        }
      }
    }
    response.acceptedSendCount = UInt32(self.oneWayMessages.takeReceivedCount())
    if !response.results.isEmpty || response.acceptedSendCount > 0 { self.port.write(try response.serializedBytes()) }
    self.answered(count: count + former - self.oneWayMessages.chargedOperationCount, byteCount: byteCount)
  }
}

extension FastMessageSessionResponse.Result {
  fileprivate init(_ id: UInt64, _ answer: Result<MessagePayload, MessageError>) {
    switch answer {
    case .success(let payload): self.init(id: id, .payload(payload.fastPayload))
    case .failure(let error): self.init(id, error.status)
    }
  }

  fileprivate init(_ id: UInt64, _ status: GoogleRPCStatus) {
    var failure = Blocktree_V1_Failure()
    failure.code = Int32(status.code.rawValue)
    failure.message = status.message
    for detail in status.details {
      guard let info = detail.errorInfo else { continue }
      failure.reason = info.reason
      failure.metadata = info.metadata
    }
    self.init(id: id, .failure(failure))
  }
}
