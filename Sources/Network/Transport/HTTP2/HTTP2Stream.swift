// SPDX-License-Identifier: Apache-2.0

internal import CNghttp2
internal import GRPCCore
internal import GRPCProtobuf
internal import NIOCore

/// The user of an ``HTTP2Stream``: a call that is made or served. Called on the event loop of the connection.
protocol HTTP2Call: AnyObject {
  /// The stream has received fields or messages, or has ended or failed, since the last call.
  func streamChanged()
  /// The stream accepts messages again.
  func streamBecameWritable()
  /// This server's connection takes no new streams, and closes when the open streams have ended. Not called for calls
  /// that this side makes.
  func connectionBeganDraining()
  /// This server has sent the status of a call. Not called for calls that this side makes.
  func statusSent(_ status: Status)
  /// Whether this server has cancelled the call because its deadline has passed.
  var isPastDeadline: Bool { get }
}

extension HTTP2Call {
  func connectionBeganDraining() {}
  func statusSent(_ status: Status) {}
  var isPastDeadline: Bool { false }
}

/// One stream of an ``HTTP2Connection``: received data that has not been taken, and data waiting to be sent.
///
/// Belongs to the event loop of the connection.
final class HTTP2Stream {
  private enum Inflation {
    /// Keeps the work on the other thread alive.
    case running(AnyObject)
    case done([UInt8])
    /// The stream closed before the message was decompressed.
    case abandoned
  }

  /// Decides how much credit the peer gets.
  enum ReceivePhase {
    /// The peer has the start window, and gets further credit only to complete its first message.
    case firstMessage
    /// The peer gets no credit.
    case paused
    /// The peer has the full window.
    case reading
  }

  let connection: HTTP2Connection
  /// 0 before the request is sent.
  fileprivate(set) var id: Int32 = 0
  var owningCall: (any HTTP2Call)?

  // MARK: The receiving side
  private(set) var head = ReceivedHeaders()
  /// Whether ``head`` is complete.
  private(set) var hasHead = false
  /// The fields after the messages.
  private(set) var trailers: ReceivedHeaders?
  private(set) var messages = MessageQueue<ReceivedMessage>()
  private var reader: MessageReader
  /// Whether received bytes are kept as they are, for ``takeUnparsed()``, instead of being split into ``messages``.
  private(set) var isUnparsed: Bool
  /// The hop that passes the received fields on; nil if they are parsed.
  private let hop: ProxyHop?
  private var unparsedBytes: [UInt8] = []
  private(set) var refusal: MessageRefusal?
  /// Whether the peer has ended its messages.
  private var hasReceivedEnd = false
  /// The decompression of the first of ``messages``; nil before it begins.
  private var inflation: Inflation?
  /// A message with more fields is refused.
  var fieldCountMax = TransportLimits.maxMessageFieldCount
  /// Checks each received message before the owner gets it.
  var requestCheck: ServerCallHooks.RequestCheck?
  /// The status with which this side has ended a call that it made; nil if it has not.
  private(set) var localEndStatus: Status?
  /// The error code with which the stream has ended; nil while it is open.
  private(set) var endCode: UInt32?
  /// Whether the owner has yet to be notified of a change.
  var hasChanged = false
  /// Whether the server has begun to serve the stream.
  var hasServingBegun = false
  var waiters = StreamIOWaiters()

  /// Received bytes that ``chargeReceiveBudget()`` has not counted yet.
  private var unchargedByteCount = 0
  /// Counted bytes of messages that the owner has not taken yet. They are part of the connection's budget.
  private var chargedByteCount = 0
  /// The part of `chargedByteCount` that neither the window's reservation nor `pauseBudget` covers.
  private var unreservedByteCount: Int = 0
  var window: ReceiveWindow
  private(set) var phase: ReceivePhase
  /// How often bulk data has arrived since the stream has its full window.
  private(set) var bulkArrivalCount: Int = 0
  /// Nil if the request was never paused.
  private var pauseBudget: ReceiveBudget?
  /// The part of `chargedByteCount` that counts in `pauseBudget` instead of the connection's budget.
  private var pausedByteCount: Int = 0

  // MARK: The sending side
  private var outgoing = OutgoingMessages()
  private var hasQueuedEnd = false
  private var outgoingTrailers: OutgoingHeaders?
  private(set) var hasSentHead = false
  /// Whether the fields of a request have left this process.
  var hasTransmittedRequestHeaders = false
  /// Whether a part of a message has left this process.
  private(set) var hasTransmittedData: Bool = false
  /// Whether nghttp2 waits for ``HTTP2Session/resumeSending(_:)``.
  private var isSendingDeferred = false
  /// Whether so many bytes wait to be sent that the owner should not write more.
  private(set) var isOutputFull = false

  init(_ connection: HTTP2Connection, id: Int32 = 0, hop: ProxyHop? = nil) {
    self.connection = connection
    self.id = id
    self.window = ReceiveWindow(connection.limits, growingWithin: connection.growthBudget)
    self.phase = connection.limits.startWindowByteCount == nil ? .reading : .firstMessage
    self.hop = hop
    self.isUnparsed = hop != nil
    self.reader = MessageReader(byteCountMax: connection.limits.maxMessageByteCount)
  }

  deinit { self.window.releaseGrowth() }

  // MARK: For the owner

  var isOpen: Bool { self.endCode == nil }

  /// Whether this side may still send.
  var canSend: Bool { self.isOpen && !self.hasQueuedEnd && self.localEndStatus == nil }

  /// Whether the peer has ended its messages, and ``popMessage()`` returns all of them without waiting.
  var hasReceivedAll: Bool {
    // A server drops the messages of a call that it refuses.
    self.hasReceivedEnd && !self.isInflating && (self.refusal == nil || !self.connection.isServer)
  }

  private var isInflating: Bool {
    switch self.inflation {
    case .running, .abandoned: true
    case .done, nil: false
    }
  }

  /// Takes the next message, and lets the peer send more. Nil if there is none, or it is still being decompressed.
  func popMessage() -> [UInt8]? {
    if self.phase == .firstMessage, self.window.hasReader { self.openFullWindow() }
    guard self.refusal == nil || !self.connection.isServer, self.prepareNextMessage(),
      let received = self.messages.popFirst()
    else { return nil }
    let byteCount = min(MessageReader.prefixByteCount + received.bytes.count, self.chargedByteCount)
    self.chargedByteCount -= byteCount
    self.settleReceiveBudget()
    self.window.hasReader = true
    self.openWindow()
    var message = received.bytes
    if case .done(let inflated)? = self.inflation.take() {
      message = inflated
    } else if received.isCompressed {
      switch MessageInflater().inflate(message, byteCountMax: self.connection.limits.maxMessageByteCount) {
      case .success(let inflated): message = inflated
      case .failure(let refusal): return self.refuseTakenMessage(refusal)
      }
    }
    guard self.connection.hasAtMost(fields: self.fieldCountMax, message, to: self.head.path) else {
      return self.refuseTakenMessage(.tooManyFields(limit: self.fieldCountMax))
    }
    if let status = self.requestCheck?(message) { return self.refuseTakenMessage(.failedCheck(status)) }
    return message
  }

  /// Begins to decompress the next message on another thread, if it needs that. Returns false while that lasts; the
  /// stream changes when it has ended.
  ///
  /// Only the message that the owner asks for is decompressed: the limits count the received bytes, so waiting messages
  /// must not take more memory than these.
  func prepareNextMessage() -> Bool {
    guard self.inflation == nil else { return !self.isInflating }
    guard let inflate = self.connection.inflateInBackground, let next = self.messages.first, next.isCompressed else {
      return true
    }
    guard self.isOpen else {
      self.inflation = .abandoned
      return false
    }
    let (bytes, limit) = (next.bytes, self.connection.limits.maxMessageByteCount)
    self.inflation = .running(
      inflate({ MessageInflater().inflate(bytes, byteCountMax: limit) }, { [weak self] in self?.inflationEnded($0) }))
    return false
  }

  private func inflationEnded(_ result: Result<[UInt8], MessageRefusal>) {
    guard case .running? = self.inflation else { return }
    switch result {
    case .success(let message): self.inflation = .done(message)
    case .failure(let refusal): self.refuse(refusal)
    }
    self.connection.markChanged(self)
  }

  private func refuseTakenMessage(_ refusal: MessageRefusal) -> [UInt8]? {
    self.messages = MessageQueue()
    self.refuse(refusal)
    self.connection.markChanged(self)
    return nil
  }

  /// Begins the answer.
  func sendHead(_ fields: OutgoingHeaders) {
    guard self.isOpen, !self.hasSentHead, !self.hasQueuedEnd else { return }
    self.hasSentHead = true
    self.connection.session.submitAnswer(self, fields)
    self.connection.scheduleFlush()
  }

  /// Begins the call. Returns false when the connection takes no more calls.
  func sendRequest(_ fields: OutgoingHeaders) -> Bool {
    guard self.isOpen, !self.hasSentHead, self.connection.canBeginCalls,
      let id = self.connection.session.submitRequest(self, fields)
    else {
      return false
    }
    self.hasSentHead = true
    self.id = id
    self.connection.scheduleFlush()
    return true
  }

  /// Adds a message, even if the stream is full.
  func send(_ message: [UInt8]) { self.send(parts: CollectionOfOne(message[...])) }

  func send(parts: some Collection<ArraySlice<UInt8>>) {
    guard self.isOpen, !self.hasQueuedEnd else { return }
    let formerByteCount: Int = self.outgoing.byteCount
    self.outgoing.append(parts)
    if self.outgoing.byteCount >= self.connection.limits.sendAheadByteCount { self.isOutputFull = true }
    self.resumeSendingNewData()
    self.connection.addUnflushedBytes(self.outgoing.byteCount - formerByteCount)
  }

  /// Ends this side after the waiting messages.
  ///
  /// - Parameter trailers: the trailers of an answer.
  func sendEnd(_ trailers: OutgoingHeaders? = nil) {
    guard self.isOpen, !self.hasQueuedEnd else { return }
    self.hasQueuedEnd = true
    if let trailers, !self.hasSentHead {
      self.hasSentHead = true
      self.connection.session.submitTrailersOnlyAnswer(self, trailers)
    } else {
      self.outgoingTrailers = trailers
      self.resumeSendingNewData()
    }
    self.connection.scheduleFlush()
  }

  /// Why this side ends a stream at once.
  enum ResetReason {
    case cancelled
    /// The call has not been processed at all.
    case refusedStream
  }

  /// Ends the stream at once, in both directions.
  func reset(_ reason: ResetReason) {
    guard self.isOpen else { return }
    guard self.id > 0 else {
      // The connection does not know the stream, so it does not wake the stream's tasks.
      self.markClosed(UInt32(NGHTTP2_REFUSED_STREAM.rawValue))
      return self.wakeTasks()
    }
    let code = reason == .cancelled ? NGHTTP2_CANCEL : NGHTTP2_REFUSED_STREAM
    self.connection.session.reset(self, code)
    self.connection.scheduleFlush()
  }

  /// Ends a call that this side has made. Tasks that wait for the call get this status.
  func cancelWithStatus(_ status: Status) {
    guard self.isOpen, self.localEndStatus == nil else { return }
    self.localEndStatus = status
    self.reset(.cancelled)
    // The connection may send the reset later. The tasks must not wait for that.
    self.wakeTasks()
  }

  private func resumeSendingNewData() {
    guard self.isSendingDeferred else { return }
    self.isSendingDeferred = false
    self.connection.session.resumeSending(self)
  }

  // MARK: Admitting a request

  /// Gives the peer the full window. Without this call, it gets that when the owner asks for the second message.
  func openFullWindow() {
    guard self.phase != .reading else { return }
    if exchange(&self.phase, with: .reading) == .paused { self.waiters.wakeReader() }
    self.openWindow()
    if !self.hasReceivedEnd, self.isOpen { self.updateWindow() }
  }

  /// Gives the peer no more credit until ``openFullWindow()``. The owner can still take the messages that arrive.
  ///
  /// - Parameter budget: counts the unread bytes instead of the connection's budget, as far as they fit.
  func pauseReceiving(within budget: ReceiveBudget) {
    (self.phase, self.pauseBudget) = (.paused, budget)
    self.chargePauseBudget()
    self.settleReceiveBudget()
  }

  /// Lets a first message arrive that does not fit into the start window.
  private func grantCreditForFirstMessage() {
    let isAtFirstMessage: Bool = self.messages.count + (self.reader.isInsideMessage ? 1 : 0) == 1
    guard isAtFirstMessage, !self.window.hasReader, !self.hasReceivedEnd, self.isOpen else { return }
    let shortfall: Int = self.reader.missingByteCount - self.connection.session.credit(of: self)
    // Without credit, some clients do not even send the empty frame that ends the request.
    if shortfall >= 0 { self.grantCredit(shortfall + TransportLimits.maxFrameByteCount) }
  }

  private func chargePauseBudget() {
    guard self.phase == .paused, let pauseBudget else { return }
    let byteCount: Int = self.chargedByteCount - self.pausedByteCount
    if pauseBudget.charge(byteCount) { self.pausedByteCount += byteCount } else { pauseBudget.release(byteCount) }
  }

  // MARK: For an owner that passes the call on

  /// Whether the peer has provably not processed the request: it was never sent, was refused before any answer, or is
  /// above the last id of a GOAWAY (RFC 9113, 8.7).
  var isUnprocessed: Bool { self.endCode == NGHTTP2_REFUSED_STREAM.rawValue && self.head.byteCount == 0 }

  /// The number of bytes that wait to be sent.
  var unsentByteCount: Int { self.outgoing.byteCount }

  /// Takes the received bytes. The peer can send more only after ``openWindow(by:)``.
  func takeUnparsed() -> [UInt8] {
    guard !self.unparsedBytes.isEmpty else { return [] }
    self.releaseReceiveBudget()
    self.window.hasReader = true
    return exchange(&self.unparsedBytes, with: [])
  }

  func openWindow(by byteCount: Int) {
    guard byteCount > 0, !self.hasReceivedEnd, self.isOpen,
      self.window.consume(byteCount, at: self.connection.now, distance: self.connection.probe.distance)
    else { return }
    self.updateWindow()
  }

  private func updateWindow() {
    let increment: Int = self.window.update(
      credit: self.connection.session.credit(of: self) + self.unchargedByteCount,
      missingByteCount: self.messages.isEmpty ? self.reader.missingByteCount : 0)
    self.settleReceiveBudget()
    self.grantCredit(increment)
  }

  private func grantCredit(_ increment: Int) {
    guard increment > 0 else { return }
    self.connection.session.openWindow(self, increment)
    self.connection.scheduleFlush()
  }

  /// Adds bytes. The owner gets ``HTTP2Call/streamBecameWritable()`` whenever some have been sent.
  func sendUnparsed(_ bytes: [UInt8]) {
    self.outgoing.appendUnparsed(bytes)
    self.resumeSendingNewData()
    self.connection.addUnflushedBytes(bytes.count)
  }

  /// Resets the stream, and frees its waiting bytes at once: the connection may be unable to send the reset for long.
  func abandon() {
    self.reset(.cancelled)
    self.outgoing = OutgoingMessages()
    // The peer must not take the bytes that it has got for all.
    self.hasQueuedEnd = false
  }

  // MARK: Received frames, for nghttp2

  private var fieldByteCountMax: Int {
    self.hop == .entrance && !self.connection.isServer
      ? ProxyLimits.entranceAnswerFieldByteCountMax : self.connection.limits.headerListByteCountMax
  }

  func receivedHeader(_ name: UnsafeBufferPointer<UInt8>, _ value: UnsafeBufferPointer<UInt8>) {
    let limit = self.fieldByteCountMax
    if let hop {
      let isAnswer = !self.connection.isServer
      guard self.hasHead else {
        return self.head.addUnparsed(name, value, at: hop, isAnswer: isAnswer, byteCountMax: limit)
      }
      self.trailers?.addUnparsed(name, value, at: hop, isAnswer: isAnswer, byteCountMax: limit)
    } else if self.hasHead {
      self.trailers?.add(name, value, byteCountMax: limit)
    } else {
      self.head.add(name, value, byteCountMax: limit)
    }
  }

  func beginHeaders() {
    if self.hasHead { self.trailers = ReceivedHeaders() } else { self.head = ReceivedHeaders() }
  }

  func endHeaders() {
    // A 1xx status is not the final answer.
    if (100..<200).contains(self.head.httpStatus) { return }
    self.hasHead = true
    let byteCount = self.trailers?.byteCount ?? self.head.byteCount
    let limit = self.fieldByteCountMax
    if byteCount > limit { self.refuse(.fieldsTooLarge(byteCount: byteCount, limit: limit)) }
    if self.connection.isServer, self.head.proxyTarget != nil { self.isUnparsed = true }
    if let encoding = self.head.encoding, !self.isUnparsed, !self.reader.acceptsCompressed {
      if MessageInflater.encodings.contains(encoding) {
        self.reader.acceptsCompressed = true
      } else {
        self.refuse(.unknownCompression(encoding))
      }
    }
  }

  func receivedData(_ bytes: UnsafeRawBufferPointer) {
    self.unchargedByteCount += bytes.count
    guard self.refusal == nil else { return }
    if self.isUnparsed { return self.unparsedBytes.append(contentsOf: bytes) }
    if let refusal = self.reader.read(bytes, into: &self.messages) { self.refuse(refusal) }
  }

  func receivedEnd() {
    self.hasReceivedEnd = true
    // The answer of an exposed server can break off within a message. Its status then says why.
    let hasFailed = !self.connection.isServer && (self.trailers?.grpcStatus ?? 0) != 0
    if self.reader.isInsideMessage, !hasFailed { self.refuse(.truncated) }
  }

  func markClosed(_ code: UInt32) {
    guard self.isOpen else { return }
    self.endCode = code
    self.hasQueuedEnd = true
    self.outgoing = OutgoingMessages()
    if self.isInflating { self.inflation = .abandoned }
    self.releaseReceiveBudget()
    // A slow reader keeps the end of an answer in memory long after the stream has closed.
    if !self.connection.limits.sharesWindowGrowth || self.messages.isEmpty { self.window.releaseGrowth() }
  }

  // MARK: Received messages, for the connection

  /// Ends the call with an error; only the first one counts. A server drops the messages at once: until the stream has
  /// closed, their bytes would make it refuse other calls.
  func refuse(_ refusal: MessageRefusal) {
    guard self.refusal == nil else { return }
    self.refusal = refusal
    guard self.connection.isServer else { return }
    self.messages = MessageQueue()
    self.inflation = nil
    self.unparsedBytes = []
    self.reader = MessageReader(byteCountMax: 0)
    self.releaseReceiveBudget()
  }

  private func releaseReceiveBudget() {
    self.chargedByteCount = 0
    self.settleReceiveBudget()
  }

  /// Brings the budget up to date. Returns false if additional bytes exceed it.
  @discardableResult
  private func settleReceiveBudget() -> Bool {
    if self.pausedByteCount > self.chargedByteCount {
      self.pauseBudget?.release(self.pausedByteCount - self.chargedByteCount)
      self.pausedByteCount = self.chargedByteCount
    }
    let coveredByteCount: Int = self.window.growth + self.pausedByteCount
    let change: Int = max(self.chargedByteCount - coveredByteCount, 0) - self.unreservedByteCount
    self.unreservedByteCount += change
    if change < 0 { self.connection.budget?.release(-change) }
    return change <= 0 || self.connection.budget?.charge(change) ?? true
  }

  /// Counts the received bytes.
  ///
  /// - Returns: false when this connection, all connections of its principal, or all connections of the server hold too
  ///   much.
  func chargeReceiveBudget() -> Bool {
    let byteCount = self.unchargedByteCount
    guard byteCount > 0 else { return true }
    self.unchargedByteCount = 0
    self.window.receive(byteCount, at: self.connection.now, distance: self.connection.probe.distance)
    guard self.isOpen, self.refusal == nil else { return true }
    self.chargedByteCount += byteCount
    if byteCount + self.reader.missingByteCount >= TransportLimits.bulkByteCountMin {
      if self.phase == .reading { self.bulkArrivalCount += 1 } else { self.connection.earlyBulkArrivalCount += 1 }
    }
    self.chargePauseBudget()
    return self.settleReceiveBudget()
  }

  /// Lets the peer send more, unless complete messages wait for the owner and the stream holds many bytes. An
  /// incomplete message must continue: the owner cannot take it before it is complete.
  func openWindow() {
    guard !self.isUnparsed, self.phase != .paused else { return }
    if self.phase == .firstMessage { return self.grantCreditForFirstMessage() }
    let excess: Int = self.messages.isEmpty ? 0 : self.chargedByteCount - self.connection.limits.readAheadByteCount
    self.openWindow(by: self.window.heldByteCount - max(excess, 0))
  }

  // MARK: Sent frames, for nghttp2

  /// Describes the next frame; nil when there is nothing to send yet. `isEnd` means that no more data follows it, only
  /// the trailers if there are any.
  func nextDataFrame(byteCountMax: Int) -> (byteCount: Int, isEnd: Bool, trailers: OutgoingHeaders?)? {
    let byteCount = min(byteCountMax, self.outgoing.byteCount)
    let isEnd = self.hasQueuedEnd && byteCount == self.outgoing.byteCount
    guard byteCount > 0 || isEnd else {
      self.isSendingDeferred = true
      return nil
    }
    return (byteCount, isEnd, isEnd ? self.outgoingTrailers : nil)
  }

  /// Moves the bytes of a frame to the output. Returns whether the owner must be told that there is room again.
  func moveFrameReportingRoom(_ byteCount: Int, to output: inout ByteBuffer) -> Bool {
    self.outgoing.moveBytes(byteCount, to: &output)
    self.hasTransmittedData = true
    if self.isUnparsed { return true }
    guard self.isOutputFull, self.outgoing.byteCount < self.connection.limits.sendAheadByteCount / 2 else {
      return false
    }
    self.isOutputFull = false
    return true
  }
}
