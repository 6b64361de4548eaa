// SPDX-License-Identifier: Apache-2.0

internal import CNghttp2
internal import NIOCore

/// Collects the events that nghttp2 reports for a connection. Callbacks of nghttp2 must call neither nghttp2 nor the
/// handlers of calls, so they only record events here. The connection processes the events when nghttp2 has returned.
final class HTTP2Events {
  /// The output is written as soon as it has this many bytes, so that the peer can start while more are being produced.
  static let outputFlushThreshold = 64 << 10
  private static let lateResetCountMax: Int = 4_096

  let isServer: Bool
  /// The connection lives longer than this object.
  unowned var connection: HTTP2Connection?

  /// The streams that are open.
  private(set) var streams: [Int32: HTTP2Stream] = [:]
  /// The stream of the last callback. Successive callbacks often concern the same stream.
  private var lastUsedStream: HTTP2Stream?
  /// Streams that have changed since the connection last looked.
  private var changedStreams: [HTTP2Stream] = []
  /// Streams that accept messages again.
  private var writableStreams: [HTTP2Stream] = []

  /// Bytes of messages that have arrived since the connection last looked.
  var newReceivedByteCount = 0
  /// Frames without data, such as PING and SETTINGS, that have arrived since the connection last looked.
  var newControlFrameCount = 0
  /// Resets that may be part of a flood, since the connection last looked: of calls without an answer, or of no call.
  var newResetCount = 0
  /// The same for calls that are passed on.
  var newProxyResetCount: Int = 0
  /// Each stream that has ended permits one reset, which may have crossed its end.
  private var permittedLateResetCount: Int = 0
  /// Whether the peer wants no more streams.
  private(set) var isPeerGoingAway = false
  /// Whether the peer has answered a PING since the connection last looked.
  var hasPingAnswer = false
  /// Whether the peer has answered a ``RoundTripProbe`` since the connection last looked.
  var hasProbeAnswer: Bool = false
  private var lastHeadersStreamID: Int32?
  /// The stream whose fields nghttp2 could not decode, which ends the connection.
  private(set) var undecodableStreamID: Int32?

  var output = ByteBuffer()

  init(isServer: Bool) { self.isServer = isServer }

  func add(_ stream: HTTP2Stream, id: Int32) { self.streams[id] = stream }

  func takeChanged() -> [HTTP2Stream] {
    guard !self.changedStreams.isEmpty else { return [] }
    defer { self.changedStreams = [] }
    return self.changedStreams
  }

  func takeWritable() -> [HTTP2Stream] {
    guard !self.writableStreams.isEmpty else { return [] }
    defer { self.writableStreams = [] }
    return self.writableStreams
  }

  func markChanged(_ stream: HTTP2Stream) {
    guard !stream.hasChanged else { return }
    stream.hasChanged = true
    self.changedStreams.append(stream)
  }

  /// Ends all streams, because the connection has closed.
  func endAll() {
    for stream in self.streams.values {
      self.end(stream, UInt32(NGHTTP2_CANCEL.rawValue))
      self.markChanged(stream)
    }
    self.streams = [:]
    self.lastUsedStream = nil
  }

  func markFieldsUndecodable() { self.undecodableStreamID = self.lastHeadersStreamID }

  // MARK: Callbacks

  private func stream(_ id: Int32) -> HTTP2Stream? {
    if let lastUsedStream, lastUsedStream.id == id { return lastUsedStream }
    let stream = self.streams[id]
    if let stream { self.lastUsedStream = stream }
    return stream
  }

  fileprivate func countFrame(_ header: nghttp2_frame_hd) {
    switch nghttp2_frame_type(UInt32(header.type)) {
    case NGHTTP2_RST_STREAM: self.countReset(header.stream_id)
    case NGHTTP2_DATA:
      let isEnd = header.flags & UInt8(NGHTTP2_FLAG_END_STREAM.rawValue) != 0
      if header.length == 0, !isEnd { self.newControlFrameCount += 1 }
    case NGHTTP2_HEADERS: self.lastHeadersStreamID = header.stream_id
    case NGHTTP2_CONTINUATION, NGHTTP2_WINDOW_UPDATE, NGHTTP2_GOAWAY: break
    default: self.newControlFrameCount += 1
    }
  }

  private func countReset(_ id: Int32) {
    guard let stream = self.stream(id) else {
      if self.permittedLateResetCount > 0 { self.permittedLateResetCount -= 1 } else { self.newResetCount += 1 }
      return
    }
    guard self.isServer, !stream.hasTransmittedData else { return }
    if stream.isUnparsed { self.newProxyResetCount += 1 } else { self.newResetCount += 1 }
  }

  fileprivate func beganHeaders(_ id: Int32) {
    if let stream = self.stream(id) { return stream.beginHeaders() }
    guard self.isServer, let connection else { return }
    let stream = HTTP2Stream(connection, id: id, hop: connection.hop)
    self.streams[id] = stream
    self.lastUsedStream = stream
  }

  fileprivate func receivedHeader(
    _ id: Int32, _ name: UnsafeBufferPointer<UInt8>, _ value: UnsafeBufferPointer<UInt8>
  ) {
    self.stream(id)?.receivedHeader(name, value)
  }

  fileprivate func receivedData(_ id: Int32, _ bytes: UnsafeRawBufferPointer) {
    self.newReceivedByteCount += bytes.count
    guard let stream = self.stream(id) else { return }
    stream.receivedData(bytes)
    self.markChanged(stream)
  }

  fileprivate func receivedFrame(_ header: nghttp2_frame_hd) {
    let isFlagged = header.flags & UInt8(NGHTTP2_FLAG_END_STREAM.rawValue) != 0
    switch nghttp2_frame_type(UInt32(header.type)) {
    case NGHTTP2_HEADERS:
      guard let stream = self.stream(header.stream_id) else { return }
      stream.endHeaders()
      if isFlagged { stream.receivedEnd() }
      self.markChanged(stream)
    case NGHTTP2_DATA:
      guard isFlagged, let stream = self.stream(header.stream_id) else { return }
      stream.receivedEnd()
      self.markChanged(stream)
    case NGHTTP2_GOAWAY: self.isPeerGoingAway = true
    default: break
    }
  }

  fileprivate func receivedPing(_ frame: nghttp2_ping) {
    guard frame.hd.flags & UInt8(NGHTTP2_FLAG_ACK.rawValue) != 0 else { return }
    if frame.opaque_data.0 == HTTP2Session.probeMark { self.hasProbeAnswer = true } else { self.hasPingAnswer = true }
  }

  fileprivate func receivedSettings(_ frame: nghttp2_settings) {
    if frame.hd.flags & UInt8(NGHTTP2_FLAG_ACK.rawValue) != 0 { self.hasProbeAnswer = true }
  }

  func streamEnded(_ id: Int32, _ code: UInt32) {
    guard let stream = self.streams.removeValue(forKey: id) else { return }
    if self.lastUsedStream === stream { self.lastUsedStream = nil }
    self.permittedLateResetCount = min(self.permittedLateResetCount + 1, Self.lateResetCountMax)
    self.end(stream, code)
    self.markChanged(stream)
  }

  /// Ends a stream with this error code. A request that was never sent ends like one that the server has refused, so
  /// that it can be retried.
  private func end(_ stream: HTTP2Stream, _ code: UInt32) {
    let isSent = self.isServer || stream.hasTransmittedRequestHeaders
    stream.markClosed(isSent ? code : UInt32(NGHTTP2_REFUSED_STREAM.rawValue))
  }

  fileprivate func nextDataFrame(
    _ id: Int32, byteCountMax: Int, _ flags: inout UInt32, _ session: OpaquePointer?
  ) -> Int {
    guard let stream = self.stream(id), let frame = stream.nextDataFrame(byteCountMax: byteCountMax) else {
      return Int(NGHTTP2_ERR_DEFERRED.rawValue)
    }
    flags |= NGHTTP2_DATA_FLAG_NO_COPY.rawValue
    guard frame.isEnd else { return frame.byteCount }
    flags |= NGHTTP2_DATA_FLAG_EOF.rawValue
    if let trailers = frame.trailers {
      flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM.rawValue
      // nghttp2 expects this call here, because the fields must follow the last bytes.
      _ = trailers.withFields { nghttp2_submit_trailer(session, id, $0, $1) }
    }
    return frame.byteCount
  }

  fileprivate func sendDataFrame(_ id: Int32, _ header: UnsafePointer<UInt8>, _ byteCount: Int) -> Int32 {
    guard let stream = self.stream(id) else { return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue }
    // Growing in steps would copy bulk data again and again.
    if self.output.readableBytes + byteCount >= TransportLimits.maxFrameByteCount {
      self.output.reserveCapacity(2 * Self.outputFlushThreshold)
    }
    self.output.writeBytes(UnsafeRawBufferPointer(start: header, count: 9))
    if stream.moveFrameReportingRoom(byteCount, to: &self.output) { self.writableStreams.append(stream) }
    return self.output.readableBytes < Self.outputFlushThreshold ? 0 : NGHTTP2_ERR_PAUSE.rawValue
  }

  fileprivate func frameSent(_ header: nghttp2_frame_hd, _ session: OpaquePointer?) {
    if self.isServer { return self.stopUnfinishedRequest(ofAnswer: header, session) }
    if header.type == UInt8(NGHTTP2_HEADERS.rawValue) {
      self.stream(header.stream_id)?.hasTransmittedRequestHeaders = true
    }
  }

  /// Tells the peer to stop sending when an answer ends before its request.
  private func stopUnfinishedRequest(ofAnswer header: nghttp2_frame_hd, _ session: OpaquePointer?) {
    guard header.flags & UInt8(NGHTTP2_FLAG_END_STREAM.rawValue) != 0,
      header.type == UInt8(NGHTTP2_HEADERS.rawValue),
      nghttp2_session_get_stream_remote_close(session, header.stream_id) == 0
    else { return }
    nghttp2_submit_rst_stream(
      session, UInt8(NGHTTP2_FLAG_NONE.rawValue), header.stream_id, UInt32(NGHTTP2_NO_ERROR.rawValue))
  }

  // MARK: For nghttp2

  private static func of(_ pointer: UnsafeMutableRawPointer?) -> HTTP2Events? {
    pointer.map { Unmanaged<HTTP2Events>.fromOpaque($0).takeUnretainedValue() }
  }

  /// Supplies the bytes that a stream sends; see `nghttp2_data_provider`.
  static let provider = nghttp2_data_provider(source: nghttp2_data_source()) {
    session, id, _, byteCountMax, flags, _, record in
    guard let flags else { return Int(NGHTTP2_ERR_CALLBACK_FAILURE.rawValue) }
    return HTTP2Events.of(record)?.nextDataFrame(id, byteCountMax: byteCountMax, &flags.pointee, session)
      ?? Int(NGHTTP2_ERR_CALLBACK_FAILURE.rawValue)
  }

  /// Calls `body` with the callbacks, which nghttp2 copies.
  static func withCallbacks<Result>(_ body: (OpaquePointer?) -> Result) -> Result {
    var callbacks: OpaquePointer?
    nghttp2_session_callbacks_new(&callbacks)
    defer { nghttp2_session_callbacks_del(callbacks) }
    nghttp2_session_callbacks_set_on_begin_frame_callback(callbacks) { _, header, record in
      if let header { HTTP2Events.of(record)?.countFrame(header.pointee) }
      return 0
    }
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks) { _, frame, record in
      if let frame { HTTP2Events.of(record)?.beganHeaders(frame.pointee.hd.stream_id) }
      return 0
    }
    nghttp2_session_callbacks_set_on_header_callback(callbacks) {
      _, frame, name, nameByteCount, value, valueByteCount, _, record in
      if let frame {
        HTTP2Events.of(record)?.receivedHeader(
          frame.pointee.hd.stream_id, UnsafeBufferPointer(start: name, count: nameByteCount),
          UnsafeBufferPointer(start: value, count: valueByteCount))
      }
      return 0
    }
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { _, frame, record in
      guard let frame, let events = HTTP2Events.of(record) else { return 0 }
      if frame.pointee.hd.type == UInt8(NGHTTP2_SETTINGS.rawValue) {
        events.receivedSettings(frame.pointee.settings)
      } else if frame.pointee.hd.type == UInt8(NGHTTP2_PING.rawValue) {
        events.receivedPing(frame.pointee.ping)
      } else {
        events.receivedFrame(frame.pointee.hd)
      }
      return 0
    }
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) { _, _, id, bytes, byteCount, record in
      HTTP2Events.of(record)?.receivedData(id, UnsafeRawBufferPointer(start: bytes, count: byteCount))
      return 0
    }
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { _, id, code, record in
      HTTP2Events.of(record)?.streamEnded(id, code)
      return 0
    }
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks) { session, frame, record in
      guard let frame, let events = HTTP2Events.of(record) else { return 0 }
      events.frameSent(frame.pointee.hd, session)
      if frame.pointee.hd.type == UInt8(NGHTTP2_GOAWAY.rawValue),
        frame.pointee.goaway.error_code == NGHTTP2_COMPRESSION_ERROR.rawValue
      {
        events.markFieldsUndecodable()
      }
      return 0
    }
    nghttp2_session_callbacks_set_send_data_callback(callbacks) { _, frame, header, byteCount, _, record in
      guard let frame, let header, let record = HTTP2Events.of(record) else {
        return NGHTTP2_ERR_CALLBACK_FAILURE.rawValue
      }
      return record.sendDataFrame(frame.pointee.hd.stream_id, header, byteCount)
    }
    return body(callbacks)
  }
}
