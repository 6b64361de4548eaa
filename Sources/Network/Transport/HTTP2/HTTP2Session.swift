// SPDX-License-Identifier: Apache-2.0

internal import CNghttp2
internal import NIOCore

/// Wraps the nghttp2 session of a connection: parses received bytes, and produces the bytes to send. It performs no
/// I/O.
///
/// Belongs to the event loop of the connection.
final class HTTP2Session {
  /// nghttp2 cannot continue: the peer has broken a rule in a way that cannot be answered, or memory is exhausted.
  struct Failure: Error {
    let code: Int
  }

  private let events: HTTP2Events
  let session: OpaquePointer
  private var fieldFilter: LargeFieldFilter?
  /// The initial window of streams in our only SETTINGS frame. The peer may not have applied it yet.
  private let streamWindowByteCount: Int

  init(
    _ record: HTTP2Events, _ limits: TransportLimits
  ) throws(ConnectionError) {
    var option: OpaquePointer?
    nghttp2_option_new(&option)
    defer { nghttp2_option_del(option) }
    nghttp2_option_set_no_auto_window_update(option, 1)
    // Free closed streams at once: their late frames can be handled without them.
    nghttp2_option_set_no_closed_streams(option, 1)
    // `FrameRateLimits` counts resets instead, and tells the peer why the connection ends.
    nghttp2_option_set_stream_reset_rate_limit(option, .max, .max)
    // A correct client sends data until it learns that its upload was refused.
    blocktree_nghttp2_allow_late_data(option)
    nghttp2_option_set_max_outbound_ack(option, limits.maxControlFrameBurst)
    let fieldFrameCount = TransportLimits.maxHeaderListByteCount / TransportLimits.maxFrameByteCount + 8
    nghttp2_option_set_max_continuations(option, limits.skipsLargeAnswerFields ? Int.max : fieldFrameCount)
    // Accept header fields that begin or end with a space, because the text of an error may do so.
    nghttp2_option_set_no_rfc9113_leading_and_trailing_ws_validation(option, 1)
    // nghttp2 can only skip all its checks of fields. `ReceivedHeaders` checks those that are used.
    if limits.ignoresAuthority, record.isServer { nghttp2_option_set_no_http_messaging(option, 1) }

    var session: OpaquePointer?
    let user = Unmanaged.passUnretained(record).toOpaque()
    _ = HTTP2Events.withCallbacks { callbacks in
      record.isServer
        ? nghttp2_session_server_new2(&session, callbacks, user, option)
        : nghttp2_session_client_new2(&session, callbacks, user, option)
    }
    guard let session else { throw .closed }
    self.events = record
    self.session = session
    self.streamWindowByteCount = limits.initialWindowByteCount
    self.fieldFilter = limits.skipsLargeAnswerFields && !record.isServer ? LargeFieldFilter() : nil
    self.sendSettings(limits)
  }

  deinit { nghttp2_session_del(self.session) }

  private func sendSettings(_ limits: TransportLimits) {
    var settings: [nghttp2_settings_entry] = [
      (NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, limits.initialWindowByteCount),
      (NGHTTP2_SETTINGS_MAX_FRAME_SIZE, TransportLimits.maxFrameByteCount),
      (NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, limits.headerListByteCountMax),
      self.events.isServer
        ? (NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, limits.maxConcurrentStreams) : (NGHTTP2_SETTINGS_ENABLE_PUSH, 0),
    ].map { nghttp2_settings_entry(settings_id: Int32($0.0.rawValue), value: UInt32(clamping: $0.1)) }
    nghttp2_submit_settings(self.session, Self.noFlags, &settings, settings.count)
    // Bytes count against the window of the connection only until this process has received them. The windows of the
    // streams wait for the handlers.
    let window = max(limits.streamWindowByteCount * 4, limits.streamWindowByteCountMax * 2, Self.initialWindowByteCount)
    nghttp2_session_set_local_window_size(self.session, Self.noFlags, 0, Int32(clamping: window))
  }

  /// The initial window of each connection (RFC 9113, 6.9.2).
  private static let initialWindowByteCount = 65_535
  private static let noFlags = UInt8(NGHTTP2_FLAG_NONE.rawValue)

  // MARK: Bytes

  /// Parses received bytes. ``HTTP2Events`` collects the resulting events.
  func receive(_ received: ByteBuffer) throws(Failure) {
    let bytes: ByteBuffer? = self.fieldFilter == nil ? received : self.fieldFilter?.filter(received)
    guard let bytes else { throw Failure(code: Int(NGHTTP2_ERR_HEADER_COMP.rawValue)) }
    let result = bytes.withUnsafeReadableBytes { bytes in
      nghttp2_session_mem_recv(self.session, bytes.baseAddress?.assumingMemoryBound(to: UInt8.self), bytes.count)
    }
    if result < 0 { throw Failure(code: result) }
    if self.events.newReceivedByteCount > 0 {
      nghttp2_session_consume_connection(self.session, self.events.newReceivedByteCount)
      self.events.newReceivedByteCount = 0
    }
  }

  /// Moves waiting frames to ``HTTP2Events/output``, until it is large enough or no frame is left.
  func fillOutput() throws(Failure) {
    while self.events.output.readableBytes < HTTP2Events.outputFlushThreshold {
      var bytes: UnsafePointer<UInt8>?
      let count = nghttp2_session_mem_send(self.session, &bytes)
      if count < 0 { throw Failure(code: count) }
      guard count > 0 else { return }
      self.events.output.writeBytes(UnsafeBufferPointer(start: bytes, count: count))
    }
  }

  /// Whether the HTTP/2 session has ended.
  var isOver: Bool {
    nghttp2_session_want_read(self.session) == 0 && nghttp2_session_want_write(self.session) == 0
  }

  // MARK: Streams

  /// Whether the last stream id is taken, so that further calls need a new connection (RFC 9113, 5.1.1).
  var isOutOfStreamIDs: Bool { nghttp2_session_get_next_stream_id(self.session) > Int32.max }

  var peerStreamLimit: Int {
    Int(nghttp2_session_get_remote_settings(self.session, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS))
  }

  /// Returns the number of the new stream; nil when the session takes no more.
  func submitRequest(_ stream: HTTP2Stream, _ fields: OutgoingHeaders) -> Int32? {
    var provider = HTTP2Events.provider
    let id = fields.withFields { nghttp2_submit_request(self.session, nil, $0, $1, &provider, nil) }
    guard id > 0 else { return nil }
    self.events.add(stream, id: id)
    return id
  }

  func hasOpened(_ stream: HTTP2Stream) -> Bool { nghttp2_session_find_stream(self.session, stream.id) != nil }

  func submitAnswer(_ stream: HTTP2Stream, _ fields: OutgoingHeaders) {
    var provider = HTTP2Events.provider
    _ = fields.withFields { nghttp2_submit_response(self.session, stream.id, $0, $1, &provider) }
  }

  /// Sends an answer without messages.
  func submitTrailersOnlyAnswer(_ stream: HTTP2Stream, _ fields: OutgoingHeaders) {
    _ = fields.withFields { nghttp2_submit_response(self.session, stream.id, $0, $1, nil) }
  }

  /// Tells nghttp2 that the stream has data to send again.
  func resumeSending(_ stream: HTTP2Stream) { nghttp2_session_resume_data(self.session, stream.id) }

  func reset(_ stream: HTTP2Stream, _ code: nghttp2_error_code) {
    nghttp2_submit_rst_stream(self.session, Self.noFlags, stream.id, UInt32(code.rawValue))
  }

  /// Lets the peer send this many more bytes on the stream.
  func openWindow(_ stream: HTTP2Stream, _ byteCount: Int) {
    nghttp2_submit_window_update(self.session, Self.noFlags, stream.id, Int32(clamping: byteCount))
  }

  /// The bytes that the peer may still send on the stream, once it has applied our settings. Negative if it has sent
  /// more than they allow, before it knew them.
  func credit(of stream: HTTP2Stream) -> Int {
    let applied: Int = Int(nghttp2_session_get_local_settings(self.session, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE))
    // `nghttp2_session_get_stream_local_window_size` would report a negative window as zero.
    let window: Int = Int(nghttp2_session_get_stream_effective_local_window_size(self.session, stream.id))
    let received: Int = Int(nghttp2_session_get_stream_effective_recv_data_length(self.session, stream.id))
    return window - received + self.streamWindowByteCount - applied
  }

  // MARK: The connection

  func ping() { nghttp2_submit_ping(self.session, Self.noFlags, nil) }

  /// The first byte of the PINGs of a ``RoundTripProbe``.
  static let probeMark: UInt8 = 1

  func sendProbe() { nghttp2_submit_ping(self.session, Self.noFlags, [Self.probeMark, 0, 0, 0, 0, 0, 0, 0]) }

  /// Asks the client to begin no more streams. Streams that it begins before it knows are served.
  func sendShutdownNotice() { nghttp2_submit_shutdown_notice(self.session) }

  /// Refuses new streams.
  func refuseStreams() {
    let last = nghttp2_session_get_last_proc_stream_id(self.session)
    nghttp2_submit_goaway(self.session, Self.noFlags, last, UInt32(NGHTTP2_NO_ERROR.rawValue), nil, 0)
  }

  /// Ends the connection, with a reason for people.
  func end(_ code: nghttp2_error_code, _ reason: String) {
    let last = nghttp2_session_get_last_proc_stream_id(self.session)
    let reason = Array(reason.utf8)
    nghttp2_submit_goaway(self.session, Self.noFlags, last, UInt32(code.rawValue), reason, reason.count)
  }
}
