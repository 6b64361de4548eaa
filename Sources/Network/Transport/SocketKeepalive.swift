// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import NIOCore

/// Has the kernel detect that the other end of a socket is gone, on dialled and on accepted sockets.
///
/// The kernel sends keepalive probes when nothing has arrived for a while (RFC 9293, 3.8.4). If a router has forgotten
/// the connection, or an address has changed, the answer is a reset, and the connection can be replaced within seconds.
/// The probes also keep address translators from forgetting the connection.
///
/// The kernel also closes a connection when sent data is not acknowledged in time. But it treats a program that reads
/// nothing, because it is busy or stopped, like a machine that is gone. So each socket is checked periodically, and the
/// timeout is switched off while the other machine answers that its buffer is full.
struct SocketKeepalive {
  /// Seconds without received data before the first probe.
  private static let idleSeconds: Int = 10
  /// Seconds from a probe without an answer to the next probe.
  private static let probeIntervalSeconds: Int = 4
  /// The number of unanswered probes after which the socket is closed.
  private static let unansweredProbeMax: Int = 3

  /// How long sent data may stay unacknowledged before the kernel closes the connection.
  var acknowledgementTimeout = TimeAmount.seconds(25)
  /// How often to check whether the other end's buffer is full.
  var peerBufferCheckInterval = TimeAmount.seconds(5)

  /// Sets the socket's options, on the event loop of the channel. On systems without them, the pings of HTTP/2 detect a
  /// dead peer, though later.
  func apply(to channel: any Channel) {
    guard let options = channel.syncOptions else { return }
    try? options.setOption(.socketOption(.so_keepalive), value: 1)
    #if os(Linux)
      let tcp = [
        (TCP_KEEPIDLE, Self.idleSeconds), (TCP_KEEPINTVL, Self.probeIntervalSeconds),
        (TCP_KEEPCNT, Self.unansweredProbeMax),
      ]
      for (name, value) in tcp {
        try? options.setOption(.tcpOption(.init(rawValue: CInt(name))), value: value)
      }
      SegmentSizeFallback.shared.apply(to: channel.parent ?? channel)
      self.setAcknowledgementTimeoutDisabled(false, on: channel)
      self.updateAcknowledgementTimeoutPeriodically(channel, isPatient: false)
    #endif
  }

  #if os(Linux)
    private func setAcknowledgementTimeoutDisabled(_ isDisabled: Bool, on channel: any Channel) {
      // With 0, the kernel waits for as long as the other machine answers.
      let value = isDisabled ? 0 : Int(clamping: self.acknowledgementTimeout.nanoseconds / 1_000_000)
      try? channel.syncOptions?.setOption(.tcpOption(.init(rawValue: CInt(TCP_USER_TIMEOUT))), value: value)
    }

    /// Checks periodically whether the other end's buffer is full, until the channel has closed. All sockets of an
    /// event loop are checked at the same times, so that they wake it only once.
    ///
    /// - Parameter isPatient: whether the acknowledgement timeout is switched off at present.
    private func updateAcknowledgementTimeoutPeriodically(_ channel: any Channel, isPatient: Bool) {
      let interval = UInt64(clamping: max(self.peerBufferCheckInterval.nanoseconds, 1))
      let count = channel.eventLoop.now.uptimeNanoseconds / interval
      let next = NIODeadline.uptimeNanoseconds((count + 1) * interval)
      channel.eventLoop.assumeIsolated().scheduleTask(deadline: next) { [weak channel] in
        guard let channel else { return }
        KernelTCPInfoLayout.of(channel).assumeIsolated().whenSuccess { info in
          SegmentSizeFallback.shared.observe(channel, info)
          if info.isPeerBufferFull != isPatient {
            self.setAcknowledgementTimeoutDisabled(info.isPeerBufferFull, on: channel)
          }
          self.updateAcknowledgementTimeoutPeriodically(channel, isPatient: info.isPeerBufferFull)
        }
      }
    }
  #endif

  /// The number of sent bytes that the other end has acknowledged. Nil before the first one, and where the kernel does
  /// not provide the number.
  ///
  /// The number of bytes given to the kernel is not enough to see progress: its buffer may hold megabytes, which take
  /// long on a slow connection.
  static func acknowledgedByteCount(of channel: any Channel) -> EventLoopFuture<UInt64?> {
    KernelTCPInfoLayout.of(channel).map { $0.acknowledgedByteCount > 0 ? $0.acknowledgedByteCount : nil }.recover { _ in
      nil
    }
  }
}

/// The beginning of the kernel's `struct tcp_info`, up to `tcpi_bytes_acked`. The C library's version may be shorter.
struct KernelTCPInfoLayout: Sendable {
  private typealias Words = (UInt32, UInt32, UInt32, UInt32)

  private var unusedStates: (UInt8, UInt8, UInt8) = (0, 0, 0)
  /// The number of unanswered probes that ask whether the other end has room for data.
  var unansweredProbeCount: UInt8 = 0
  /// How often the time to the next probe or retransmission was doubled.
  var backoffCount: UInt8 = 0
  private var unusedOptions: (UInt8, UInt8, UInt8) = (0, 0, 0)
  private var unusedTimeoutsAndSizes: Words = (0, 0, 0, 0)
  /// Segments that were sent, but not acknowledged.
  var unacknowledgedSegmentCount: UInt32 = 0
  private var unusedCountsAndTimes: (Words, Words, Words, Words, UInt32, UInt32, UInt32) = (
    (0, 0, 0, 0), (0, 0, 0, 0), (0, 0, 0, 0), (0, 0, 0, 0), 0, 0, 0
  )
  private var unusedRates: (UInt64, UInt64) = (0, 0)
  /// Acknowledged bytes.
  var acknowledgedByteCount: UInt64 = 0

  /// Whether the other end has no room for more data, and still answers probes. One answer may be missing: the other
  /// end may skip probes that follow quickly.
  var isPeerBufferFull: Bool {
    self.unacknowledgedSegmentCount == 0 && self.backoffCount > 0 && self.unansweredProbeCount < 2
  }

  /// Fails where the kernel does not provide the information.
  static func of(_ channel: any Channel) -> EventLoopFuture<KernelTCPInfoLayout> {
    #if os(Linux)
      if let provider = channel as? any SocketOptionProvider {
        return provider.unsafeGetSocketOption(level: .tcp, name: NIOBSDSocket.Option(rawValue: CInt(TCP_INFO)))
      }
    #endif
    return channel.eventLoop.makeFailedFuture(ChannelError.operationUnsupported)
  }
}
