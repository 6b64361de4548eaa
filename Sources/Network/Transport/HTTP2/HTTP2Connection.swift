// SPDX-License-Identifier: Apache-2.0

internal import CNghttp2
internal import NIOCore

/// One end of an HTTP/2 connection, behind TLS. Both roles use it, whichever side has dialled.
///
/// It runs on the event loop of its socket. Bytes that streams send during one turn of the loop leave in one write. It
/// enforces these rules for every connection:
///
/// - Where HTTP/2 allows it, a violation ends only the call at fault. Examples are messages and fields that are too
///   large, an incomplete message, and more unread bytes than the ``ReceiveBudget`` allows.
/// - A peer can send only as much as the handlers of its calls take: their windows open when a message is taken.
/// - A message with too many fields is refused before it is decoded.
/// - ``FrameRateLimits`` limits frames without data, and calls that are begun only to be cancelled.
/// - ``ConnectionKeepalive`` detects that the peer is gone.
/// - A connection that ends takes no new streams, and closes when the open streams have ended.
final class HTTP2Connection: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  /// Returns the number of protobuf fields in a message, or any number above the limit if there are more. The path is
  /// that of the message's method.
  typealias FieldCounter = @Sendable (_ message: [UInt8], _ path: String, _ limit: Int) -> Int

  /// Runs `inflate` on another thread, and passes its result to `handleResult` on the event loop. Releasing the
  /// returned object drops the work unless it has begun.
  typealias BackgroundInflater = (
    _ inflate: @escaping @Sendable () -> Result<[UInt8], MessageRefusal>,
    _ handleResult: @escaping (Result<[UInt8], MessageRefusal>) -> Void
  ) -> AnyObject

  /// The number of bytes that a connection writes before the other connections of the event loop get their turn.
  private static let byteCountPerTurn = 512 << 10
  /// The largest output buffer that a connection keeps for its next write.
  private static let idleBufferByteCount = 16 << 10
  /// After this time, a server that is ending a connection refuses new calls, even if the client has not acknowledged
  /// the end.
  private static let shutdownNoticeTimeout = TimeAmount.seconds(1)
  /// For this time after a call that it has passed on, a server leaves the closing to the client. The answer may still
  /// be in transit, a closed socket would drop it, and the client cannot repeat such a call.
  /// An exposing program waits longer: its line may be thin, and its client is a process, which does close.
  private var lingerTime: TimeAmount { self.hop == .exposing ? .minutes(10) : .seconds(5) }

  let limits: TransportLimits
  /// Limits the unread bytes of all streams together; nil for no such limit.
  let budget: ReceiveBudget?
  /// Limits the growth of the windows: ``budget``, if there is one.
  let growthBudget: ReceiveBudget
  /// Growth ends at a quarter of a budget, so this one has room for one of the largest windows.
  private static let sharedGrowthBudget: ReceiveBudget = ReceiveBudget(limit: 64 << 20)
  let session: HTTP2Session
  private let events: HTTP2Events
  let isServer: Bool
  /// The hop as which this server passes all calls on, without parsing their fields and messages; nil if it does not.
  let hop: ProxyHop?
  let peerStreamLimit: PeerStreamLimit = PeerStreamLimit()
  /// Counts the protobuf fields of a message, so that a message with too many is refused. Nil for no limit.
  private let countProtobufFields: FieldCounter?
  /// Nil to decompress messages on the event loop.
  let inflateInBackground: BackgroundInflater?
  /// Serves a stream that the client has begun. Sets its owner.
  private let serve: (HTTP2Stream) -> Void
  /// Called when the connection stops taking new calls.
  private let onEnding: () -> Void

  private var context: ChannelHandlerContext?
  private var frameRateLimits: FrameRateLimits
  private var keepalive: ConnectionKeepalive
  private(set) var probe: RoundTripProbe
  private var keepaliveTimer: Scheduled<Void>?
  private var isReading = false
  private var isAborted = false
  private var isProcessingChanges = false
  private var isFlushing = false
  private var isFlushScheduled = false
  /// Bytes that streams have written since the last flush.
  private var unflushedByteCount = 0
  private var isEnding = false
  /// Whether `onEnding` has been called.
  private var hasReportedEnding = false
  /// Whether the server has told the client which streams it still serves.
  private var hasSentFinalGoAway = false
  private var hasWithdrawnRequests: Bool = false
  private var lingerEnd: NIODeadline = .distantPast
  private var lingerTimer: Scheduled<Void>?
  /// How often bulk data has arrived for a stream that does not have its full window yet.
  var earlyBulkArrivalCount: Int = 0

  /// - Parameters:
  ///   - serve: called with each stream of a client; a server needs it.
  ///   - ending: called once, when the connection takes no new calls.
  init(
    isServer: Bool, hop: ProxyHop? = nil, limits: TransportLimits, budget: ReceiveBudget? = nil,
    countFields: FieldCounter? = nil, inflateInBackground: BackgroundInflater? = nil,
    at now: NIODeadline,
    serve: @escaping (HTTP2Stream) -> Void = { _ in }, ending: @escaping () -> Void = {}
  ) throws(ConnectionError) {
    self.isServer = isServer
    self.hop = hop
    self.limits = limits
    self.budget = budget
    let shared: ReceiveBudget? = limits.sharesWindowGrowth ? Self.sharedGrowthBudget : nil
    self.growthBudget = budget ?? ReceiveBudget(limit: limits.connectionUnreadByteLimit, within: shared)
    self.probe = RoundTripProbe(at: now)
    self.countProtobufFields = countFields
    self.inflateInBackground = inflateInBackground
    self.serve = serve
    self.onEnding = ending
    self.frameRateLimits = FrameRateLimits(limits)
    self.keepalive = ConnectionKeepalive(limits, isServer: isServer, at: now)
    let record = HTTP2Events(isServer: isServer)
    self.events = record
    self.session = try HTTP2Session(record, limits)
    record.connection = self
  }

  /// Whether a client may begin calls.
  var canBeginCalls: Bool { self.context != nil && !self.hasReportedEnding }

  var isClosed: Bool { self.context == nil }

  /// The number of open streams, including requests that wait for the peer's limit.
  var streamCount: Int { self.events.streams.count }

  /// The stream whose malformed fields have ended the connection.
  var undecodableStreamID: Int32? { self.events.undecodableStreamID }

  var now: NIODeadline { self.context?.eventLoop.now ?? .distantPast }

  // MARK: The channel

  func handlerAdded(context: ChannelHandlerContext) {
    self.context = context
    self.flush()
    self.checkKeepalive()
  }

  func handlerRemoved(context: ChannelHandlerContext) { self.cleanUpAfterClose() }

  func channelInactive(context: ChannelHandlerContext) {
    self.cleanUpAfterClose()
    context.fireChannelInactive()
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    guard !self.isAborted else { return }
    self.isReading = true
    WorkScheduler.current.calls?.noteSocketRead()
    let (bytes, now): (ByteBuffer, NIODeadline) = (self.unwrapInboundIn(data), context.eventLoop.now)
    self.keepalive.recordActivity(at: now)
    do throws(HTTP2Session.Failure) { try self.session.receive(bytes) } catch {
      return self.abort(context)
    }
    self.measureRoundTrip(received: bytes.readableBytes, at: now)
    if self.events.newControlFrameCount > 0 { self.peerStreamLimit.value = self.session.peerStreamLimit }
    if self.events.isPeerGoingAway { self.withdrawUnsentRequests() }
    self.checkProxyResetRate(at: now)
    self.checkFrameRates(at: now)
    self.processStreamChanges()
  }

  func channelReadComplete(context: ChannelHandlerContext) {
    self.isReading = false
    self.flush()
    context.fireChannelReadComplete()
  }

  func channelWritabilityChanged(context: ChannelHandlerContext) {
    if context.channel.isWritable { self.scheduleFlush() }
    context.fireChannelWritabilityChanged()
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if event is ChannelShouldQuiesceEvent { self.end() }
    context.fireUserInboundEventTriggered(event)
  }

  private func cleanUpAfterClose() {
    guard self.context != nil else { return }
    self.context = nil
    self.keepaliveTimer?.cancel()
    self.lingerTimer?.cancel()
    self.reportEnding()
    self.events.endAll()
    self.processStreamChanges()
  }

  // MARK: Receiving

  private func measureRoundTrip(received byteCount: Int, at now: NIODeadline) {
    guard self.limits.streamWindowByteCountMax > 0 else { return }
    if exchange(&self.events.hasProbeAnswer, with: false) { self.probe.recordAnswer(at: now) }
    if self.probe.recordData(byteCount, at: now) { self.session.sendProbe() }
  }

  /// Ends the requests that wait for the server's limit on streams. nghttp2 would keep them until a running call ends.
  private func withdrawUnsentRequests() {
    guard !self.isServer, !exchange(&self.hasWithdrawnRequests, with: true) else { return }
    self.reportEnding()
    for stream in self.events.streams.values where !stream.hasTransmittedRequestHeaders {
      // nghttp2 has opened a stream as soon as it has sent a part of its fields, and will send the rest.
      if !self.session.hasOpened(stream) { self.events.streamEnded(stream.id, NGHTTP2_REFUSED_STREAM.rawValue) }
    }
  }

  private func checkProxyResetRate(at now: NIODeadline) {
    let count: Int = exchange(&self.events.newProxyResetCount, with: 0)
    guard count > 0, !self.frameRateLimits.spendProxyResets(count, at: now) else { return }
    // A flood can go on until the GOAWAY has left, which a client that reads nothing delays for ever.
    if self.hasSentFinalGoAway { self.events.newResetCount += count }
    self.end()
    self.refuseStreams()
  }

  private func checkFrameRates(at now: NIODeadline) {
    let (controls, resets) = (self.events.newControlFrameCount, self.events.newResetCount)
    guard controls > 0 || resets > 0 else { return }
    (self.events.newControlFrameCount, self.events.newResetCount) = (0, 0)
    // gRPC clients know this text, and send fewer pings after it.
    if !self.frameRateLimits.spendControlFrames(controls, at: now) { return self.fail("too_many_pings") }
    if !self.frameRateLimits.spendResets(resets, at: now) { self.fail("too_many_cancelled_calls") }
  }

  /// Sends the reason, and closes the connection at once.
  private func fail(_ reason: String) {
    self.session.end(NGHTTP2_ENHANCE_YOUR_CALM, reason)
    self.isReading = false
    self.flush()
    if let context { self.abort(context) }
  }

  /// Closes the connection, and reads nothing more: TLS would continue reading until the peer's close notification.
  private func abort(_ context: ChannelHandlerContext) {
    self.isAborted = true
    try? context.channel.syncOptions?.setOption(.autoRead, value: false)
    context.close(promise: nil)
  }

  private func processStreamChanges() {
    // Owners write when their stream changes, and that may flush.
    guard !self.isProcessingChanges else { return }
    self.isProcessingChanges = true
    defer { self.isProcessingChanges = false }
    var hasEndedProxyCall: Bool = false
    while true {
      let changed = self.events.takeChanged()
      for stream in changed {
        stream.hasChanged = false
        let isWithinBudget = stream.chargeReceiveBudget()
        if !isWithinBudget { stream.refuse(.tooMuchUnreadData) }
        if self.isServer, !stream.hasServingBegun, stream.hasHead, stream.isOpen {
          stream.hasServingBegun = true
          self.serve(stream)
          // The client began this call before it knew that the connection is ending, so notify the call of it now.
          if self.isEnding { stream.owningCall?.connectionBeganDraining() }
        }
        stream.owningCall?.streamChanged()
        stream.waiters.wakeReader()
        if stream.isOpen {
          stream.openWindow()
        } else {
          stream.waiters.wakeWriters()
          stream.owningCall = nil
          if stream.isUnparsed, stream.hasSentHead { hasEndedProxyCall = true }
        }
      }
      let writable = self.events.takeWritable()
      for stream in writable {
        stream.waiters.wakeWriters()
        stream.owningCall?.streamBecameWritable()
      }
      if changed.isEmpty, writable.isEmpty { break }
    }
    if self.events.isPeerGoingAway || self.session.isOutOfStreamIDs { self.reportEnding() }
    if let context {
      let now: NIODeadline = context.eventLoop.now
      self.keepalive.updateIdleTime(hasStreams: !self.events.streams.isEmpty, at: now)
      if hasEndedProxyCall { self.lingerEnd = now + self.lingerTime }
    }
    if self.events.hasPingAnswer {
      self.events.hasPingAnswer = false
      if self.isEnding { self.refuseStreams() }
    }
  }

  /// Returns whether a request to the method at `path` has at most `limit` fields, including nested ones.
  func hasAtMost(fields limit: Int, _ message: [UInt8], to path: String) -> Bool {
    // A field has at least two bytes, so a short message needs no count.
    guard let countProtobufFields, message.count > 2 * limit else { return true }
    return countProtobufFields(message, path, limit) <= limit
  }

  /// Records that a stream has changed on this side. Its owner is told at the next flush.
  func markChanged(_ stream: HTTP2Stream) {
    self.events.markChanged(stream)
    self.scheduleFlush()
  }

  // MARK: Sending

  /// Sends the bytes that streams have written, at the end of this turn of the event loop.
  func scheduleFlush() {
    // Frames that are read later in this turn may cause more answers.
    guard !self.isReading, !self.isFlushScheduled, let context else { return }
    self.isFlushScheduled = true
    context.eventLoop.assumeIsolated().execute {
      self.isFlushScheduled = false
      self.flush()
    }
  }

  /// Counts bytes that a stream has written, and schedules a flush.
  func addUnflushedBytes(_ byteCount: Int) {
    self.unflushedByteCount += byteCount
    self.scheduleFlush()
  }

  /// Sends the written bytes at once if there are many, so that the peer can start while more are being produced.
  func flush(ifAtLeast byteCount: Int) { if self.unflushedByteCount >= byteCount { self.flush() } }

  private func flush() {
    guard !self.isFlushing, let context else { return }
    self.isFlushing = true
    self.unflushedByteCount = 0
    var byteCount = 0
    while context.channel.isWritable {
      do throws(HTTP2Session.Failure) { try self.session.fillOutput() } catch {
        self.isFlushing = false
        return context.close(promise: nil)
      }
      let step = self.events.output.readableBytes
      guard step > 0 else { break }
      byteCount += step
      self.frameRateLimits.allowAnotherPing()
      self.write(context)
      if byteCount >= Self.byteCountPerTurn {
        self.scheduleFlush()
        break
      }
    }
    if self.events.output.capacity > Self.idleBufferByteCount, self.events.output.readableBytes == 0 {
      self.events.output = ByteBuffer()
    }
    self.isFlushing = false
    self.processStreamChanges()
    self.closeIfSessionEnded()
  }

  private func write(_ context: ChannelHandlerContext) {
    var output = ByteBuffer()
    swap(&output, &self.events.output)
    context.writeAndFlush(self.wrapOutboundOut(output), promise: nil)
    // TLS has copied the bytes, unless the connection takes no more. Reuse the buffer for the next ones.
    output.clear()
    self.events.output = output
  }

  // MARK: Closing

  /// Takes no more calls, and closes the connection when the running ones have ended. A server notifies the running
  /// calls, and still serves calls that the client begins before it knows of the end.
  func end() {
    guard !self.isEnding, let context else { return }
    self.isEnding = true
    self.reportEnding()
    if self.isServer {
      self.session.sendShutdownNotice()
      // The answer shows that the client knows of the end.
      self.session.ping()
      context.eventLoop.assumeIsolated().scheduleTask(in: Self.shutdownNoticeTimeout) { self.refuseStreams() }
      for stream in self.events.streams.values { stream.owningCall?.connectionBeganDraining() }
    }
    self.scheduleFlush()
  }

  private func refuseStreams() {
    guard !self.hasSentFinalGoAway, self.context != nil else { return }
    self.hasSentFinalGoAway = true
    self.session.refuseStreams()
    self.scheduleFlush()
  }

  private func reportEnding() {
    guard !self.hasReportedEnding else { return }
    self.hasReportedEnding = true
    self.onEnding()
  }

  private func closeIfSessionEnded() {
    guard let context else { return }
    // A client that does not know of the end yet may have begun a call.
    if self.isServer, self.isEnding, !self.hasSentFinalGoAway { return }
    let isDrained = self.events.streams.isEmpty && (self.isServer ? self.hasSentFinalGoAway : self.hasReportedEnding)
    guard isDrained || self.session.isOver else { return }
    guard self.isServer, isDrained, context.eventLoop.now < self.lingerEnd else { return context.close(promise: nil) }
    guard self.lingerTimer == nil else { return }
    self.lingerTimer = context.eventLoop.assumeIsolated().scheduleTask(deadline: self.lingerEnd) {
      self.context?.close(promise: nil)
    }
  }

  /// Checks whether the peer is alive, and closes a connection that is dead or has been idle for long.
  private func checkKeepalive() {
    guard let context else { return }
    switch self.keepalive.nextStep(at: context.eventLoop.now) {
    case .ping:
      self.session.ping()
      self.scheduleFlush()
      self.checkKeepalive()
    case .close: context.close(promise: nil)
    case .end:
      self.end()
      self.keepaliveTimer = nil
    case .wait(let time):
      self.keepaliveTimer = context.eventLoop.assumeIsolated().scheduleTask(deadline: time) { self.checkKeepalive() }
    }
  }
}
