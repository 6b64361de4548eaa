// SPDX-License-Identifier: Apache-2.0

package import NIOCore

internal import struct Synchronization.Atomic

/// Forwards bytes between two sockets in both directions, as fast as the slower one takes them. It does not look at
/// them. The buffers of the sockets' channels limit its memory.
///
/// When one socket closes, the other one receives the remaining bytes and is closed, too. If a channel allows
/// half-closure (`allowRemoteHalfClosure`), only that direction ends; the opposite direction may continue until it has
/// carried nothing for a minute.
package final class Splice: Sendable {
  /// One of the sockets.
  package struct End: Sendable {
    package let channel: any Channel
    fileprivate let handler: NIOLoopBound<SpliceHandler>

    /// Called on the channel's event loop. Bytes that the channel reads from now on wait for the other end. The channel
    /// must not read by itself (`autoRead` off).
    package init(_ channel: any Channel) throws {
      let handler = SpliceHandler()
      try channel.pipeline.syncOperations.addHandler(handler)
      self.channel = channel
      self.handler = NIOLoopBound(handler, eventLoop: channel.eventLoop)
    }

    fileprivate func perform(_ body: @escaping @Sendable (SpliceHandler) -> Void) {
      if self.channel.eventLoop.inEventLoop { return body(self.handler.value) }
      let handler = self.handler
      self.channel.eventLoop.execute { body(handler.value) }
    }
  }

  /// Bytes in both directions together.
  private let forwardedByteCount = Atomic<UInt64>(0)
  private let hasEnded = Atomic(false)
  private let onEnd: @Sendable (UInt64) -> Void

  package var byteCount: UInt64 { self.forwardedByteCount.load(ordering: .relaxed) }

  /// - Parameter ended: Called once, with the number of forwarded bytes, when one side has closed.
  package init(ended: @escaping @Sendable (UInt64) -> Void) {
    self.onEnd = ended
  }

  /// Joins two sockets. They belong to the splice.
  ///
  /// - Parameter pace: Consulted before each read; nil for no limit.
  package func join(_ first: End, _ second: End, pace: RelayScheduler.TunnelAccess? = nil) {
    first.perform { $0.join(second, self, pace) }
    second.perform { $0.join(first, self, pace) }
  }

  fileprivate func countForwarded(_ count: Int) { self.forwardedByteCount.add(UInt64(count), ordering: .relaxed) }

  fileprivate func end() {
    guard !self.hasEnded.exchange(true, ordering: .relaxed) else { return }
    self.onEnd(self.byteCount)
  }
}

/// One end. Reads only while the other end is writable.
private final class SpliceHandler: ChannelDuplexHandler {
  typealias InboundIn = ByteBuffer
  typealias OutboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  private struct ForwardingTarget {
    let other: Splice.End
    let splice: Splice
    let tunnelAccess: RelayScheduler.TunnelAccess?
  }

  private var context: ChannelHandlerContext?
  /// Nil before the two ends are joined, and once either is closing.
  private var forwardingTarget: ForwardingTarget?
  /// Bytes read before the ends were joined: at most those that came with the preamble.
  private var earlyBytes: [ByteBuffer] = []
  private var isReading = false
  private var isWaitingForTurn = false
  /// Whether the remote side has closed its output. It may still receive.
  private var hasInputEnded = false

  func handlerAdded(context: ChannelHandlerContext) { self.context = context }
  func handlerRemoved(context: ChannelHandlerContext) { self.closeOtherEnd() }

  func join(_ other: Splice.End, _ splice: Splice, _ pace: RelayScheduler.TunnelAccess?) {
    guard let context, context.channel.isActive else {
      splice.end()
      return other.channel.close(promise: nil)
    }
    // Low water marks: bytes that a slow end does not take should wait at the fast end. All sockets have these options.
    try? context.channel.syncOptions?.setOption(
      .writeBufferWaterMark, value: .init(low: Self.lowWaterMark, high: Self.highWaterMark))
    try? context.channel.syncOptions?.setOption(.recvAllocator, value: Self.allocator)
    self.forwardingTarget = ForwardingTarget(other: other, splice: splice, tunnelAccess: pace)
    for bytes in self.earlyBytes {
      splice.countForwarded(bytes.readableBytes)
      other.channel.writeAndFlush(bytes, promise: nil)
    }
    self.earlyBytes = []
    if self.hasInputEnded { self.endOutput(of: other.channel) }
    self.readIfPossible()
  }

  private static let lowWaterMark = 128 << 10
  private static let highWaterMark = 512 << 10
  private static let allocator = AdaptiveRecvByteBufferAllocator(
    minimum: 4 << 10, initial: 64 << 10, maximum: 256 << 10)

  /// Reads once, if the other end is writable and no read is pending.
  func readIfPossible() {
    guard let context, let forwardingTarget, !self.isReading, !self.isWaitingForTurn,
      forwardingTarget.other.channel.isWritable
    else {
      return
    }
    guard let pace = forwardingTarget.tunnelAccess else { return self.read(context) }
    self.isWaitingForTurn = true
    pace.waitForTurn(on: context.eventLoop) {
      self.isWaitingForTurn = false
      if let context = self.context, self.forwardingTarget != nil { self.read(context) }
    }
  }

  private func read(_ context: ChannelHandlerContext) {
    self.isReading = true
    context.read()
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    let bytes = self.unwrapInboundIn(data)
    guard let forwardingTarget else { return self.earlyBytes.append(bytes) }
    forwardingTarget.splice.countForwarded(bytes.readableBytes)
    forwardingTarget.tunnelAccess?.spend(bytes.readableBytes)
    forwardingTarget.other.channel.write(bytes, promise: nil)
  }

  func channelReadComplete(context: ChannelHandlerContext) {
    self.forwardingTarget?.other.channel.flush()
    self.isReading = false
    self.readIfPossible()
  }

  func channelWritabilityChanged(context: ChannelHandlerContext) {
    if context.channel.isWritable { self.forwardingTarget?.other.perform { $0.readIfPossible() } }
    context.fireChannelWritabilityChanged()
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if case .inputClosed? = event as? ChannelEvent {
      self.hasInputEnded = true
      if let forwardingTarget { self.endOutput(of: forwardingTarget.other.channel) }
    }
    context.fireUserInboundEventTriggered(event)
  }

  func channelInactive(context: ChannelHandlerContext) {
    self.closeOtherEnd()
    context.fireChannelInactive()
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

  /// Closes the output of the other channel, because this side sends nothing more.
  private func endOutput(of channel: any Channel) {
    // Wait for pending writes. Otherwise NIO drops them if the channel's input has ended, too.
    channel.writeAndFlush(ByteBuffer()).whenComplete { _ in channel.close(mode: .output, promise: nil) }
    self.closeWhenStalled(after: nil)
  }

  /// Closes both sides after a while without progress.
  ///
  /// - Parameter lastByteCount: the number of forwarded bytes at the last check; nil for the first check.
  private func closeWhenStalled(after lastByteCount: UInt64?) {
    guard let context, let forwardingTarget else { return }
    let count = forwardingTarget.splice.byteCount
    guard count != lastByteCount else { return context.close(promise: nil) }
    let check = context.eventLoop.assumeIsolated().scheduleTask(in: Self.halfClosedTimeout) {
      self.closeWhenStalled(after: count)
    }
    context.channel.closeFuture.whenComplete { _ in check.cancel() }
  }

  private static let halfClosedTimeout = TimeAmount.minutes(1)

  /// Handles the end of this side: the other end closes after the remaining bytes have been sent to it.
  private func closeOtherEnd() {
    self.context = nil
    self.earlyBytes = []
    guard let forwardingTarget else { return }
    self.forwardingTarget = nil
    forwardingTarget.splice.end()
    forwardingTarget.other.perform { $0.closeAfterPendingWrites() }
  }

  private func closeAfterPendingWrites() {
    guard let context else { return }
    self.forwardingTarget = nil
    let channel = context.channel
    channel.writeAndFlush(ByteBuffer()).whenComplete { _ in channel.close(promise: nil) }
    Self.closeIfStalled(channel, waiting: .max)
  }

  /// Closes a channel when its peer takes no more bytes. Checks this repeatedly until the channel has closed.
  ///
  /// - Parameter lastByteCount: the number of bytes that waited to be sent at the last check.
  private static func closeIfStalled(_ channel: any Channel, waiting lastByteCount: Int) {
    let check = channel.eventLoop.scheduleTask(in: Self.closingStallTimeout) {
      let waiting = (try? channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
      if waiting < lastByteCount { Self.closeIfStalled(channel, waiting: waiting) } else { channel.close(promise: nil) }
    }
    channel.closeFuture.whenComplete { _ in check.cancel() }
  }

  private static let closingStallTimeout = TimeAmount.seconds(10)
}
