// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Closes a connection on demand, or when its peer has stopped reading.
///
/// It must be the first handler of the pipeline: behind TLS, closing would wait for the peer.
final class ConnectionCloser: ChannelInboundHandler {
  typealias InboundIn = NIOAny

  private struct CloseEvent {}

  private let stallTimeout: TimeAmount?
  private var stall: Scheduled<Void>?

  /// - Parameter stallTimeout: nil to let the peer pause for any time.
  init(stallTimeout: TimeAmount?) { self.stallTimeout = stallTimeout }

  static func close(_ channel: any Channel) { channel.pipeline.fireUserInboundEventTriggered(CloseEvent()) }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if event is CloseEvent { context.close(promise: nil) } else { context.fireUserInboundEventTriggered(event) }
  }

  func channelWritabilityChanged(context: ChannelHandlerContext) {
    self.stall?.cancel()
    let channel = context.channel
    if let stallTimeout, !channel.isWritable {
      self.stall = context.eventLoop.scheduleTask(in: stallTimeout) { ConnectionCloser.close(channel) }
    }
    context.fireChannelWritabilityChanged()
  }

  func handlerRemoved(context: ChannelHandlerContext) { self.stall?.cancel() }
}
