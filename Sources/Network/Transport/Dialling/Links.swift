// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOPosix
internal import Support
package import Trust

internal import struct Synchronization.Atomic

/// How a connection was made.
package enum LinkKind: Hashable, Sendable {
  /// The other side has dialled, and makes the calls.
  case accepted
  /// This side has dialled, and makes the calls.
  case dialled
  /// One side has dialled, and the other side makes the calls.
  case reversed
  /// A reversed connection that is kept open for later calls.
  case keptForCalls
  /// Through a relay, which forwards the bytes; with the relay's path if this side has dialled it.
  case relayed(via: TreePath?)
}

/// One open connection of this process, as shown to people.
package struct LinkStatus: Sendable {
  package let kind: LinkKind
  /// Nil for an anonymous caller.
  package let peer: TreePath?
  /// Whether the other side makes the calls.
  package let peerMakesCalls: Bool
  /// The remote address of the socket, such as `10.0.0.7:51312`. For a relayed connection this is the relay's address.
  package let remoteSocketAddress: String
  package let age: Duration
  /// Includes the overhead of TLS and its handshake.
  package let sentByteCount: UInt64
  package let receivedByteCount: UInt64
  /// The round-trip time as measured by the kernel: to the relay, if there is one. Nil if unavailable.
  package let socketRoundTrip: Duration?
}

/// All open connections of a process, whichever component made them.
package final class LinkStatusRegistry: Sendable {
  private struct Entry {
    let channel: any Channel
    let kind: LinkKind
    let peer: TreePath?
    let serves: Bool
    let start: ContinuousClock.Instant
    let byteCounts: ConnectionByteCounts
  }

  private let entries = Mutex<[ObjectIdentifier: Entry]>([:])
  /// The nodes that have no connection here because they need an upgrade.
  package let outdatedNodes: OutdatedNodes = OutdatedNodes()

  package init() {}

  /// Returns the status of all open connections.
  package func status() async -> [LinkStatus] {
    let entries = self.entries.withLock { Array($0.values) }
    var status: [LinkStatus] = []
    for entry in entries {
      status.append(
        LinkStatus(
          kind: entry.kind, peer: entry.peer, peerMakesCalls: entry.serves,
          remoteSocketAddress: entry.channel.remoteAddress?.text ?? "unknown", age: .now - entry.start,
          sentByteCount: entry.byteCounts.sentByteCount.load(ordering: .relaxed),
          receivedByteCount: entry.byteCounts.receivedByteCount.load(ordering: .relaxed),
          socketRoundTrip: await Self.kernelMeasuredRoundTrip(entry.channel)))
    }
    return status
  }

  static func kernelMeasuredRoundTrip(_ channel: any Channel) async -> Duration? {
    #if os(Linux)
      let info = channel.eventLoop.flatSubmit { () -> EventLoopFuture<Duration?> in
        guard channel.isActive, let provider = channel as? any SocketOptionProvider else {
          return channel.eventLoop.makeSucceededFuture(nil)
        }
        return provider.getTCPInfo().map { .microseconds(Int64($0.tcpi_rtt)) }
      }
      return try? await info.get()
    #else
      return nil
    #endif
  }

  /// Adds a channel until it closes. Called on the channel's event loop, once the peer is known.
  func add(_ channel: any Channel, _ kind: LinkKind, peer: TreePath?, serves: Bool) {
    guard channel.isActive else { return }
    let counter = try? channel.pipeline.syncOperations.handler(type: TrafficCountHandler.self)
    let entry = Entry(
      channel: channel, kind: kind, peer: peer, serves: serves, start: .now,
      byteCounts: counter?.count ?? ConnectionByteCounts())
    self.entries.withLock { $0[ObjectIdentifier(channel)] = entry }
    channel.closeFuture.whenComplete { _ in
      _ = self.entries.withLock { $0.removeValue(forKey: ObjectIdentifier(channel)) }
    }
  }
}

/// Counts the bytes of one connection.
final class ConnectionByteCounts: Sendable {
  let sentByteCount = Atomic<UInt64>(0)
  let receivedByteCount = Atomic<UInt64>(0)
}

/// Counts the bytes that pass over a socket. Must come before TLS in the pipeline.
final class TrafficCountHandler: ChannelDuplexHandler {
  typealias InboundIn = ByteBuffer
  typealias InboundOut = ByteBuffer
  typealias OutboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  let count = ConnectionByteCounts()

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    self.count.receivedByteCount.add(UInt64(self.unwrapInboundIn(data).readableBytes), ordering: .relaxed)
    context.fireChannelRead(data)
  }

  func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
    self.count.sentByteCount.add(UInt64(self.unwrapOutboundIn(data).readableBytes), ordering: .relaxed)
    context.write(data, promise: promise)
  }
}

extension SocketAddress {
  /// The usual notation: `host:port`.
  fileprivate var text: String {
    guard let host = self.ipAddress, let port = self.port else { return "\(self)" }
    return host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
  }
}
