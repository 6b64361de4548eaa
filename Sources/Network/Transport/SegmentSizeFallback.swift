// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import NIOCore
private import Support

private import struct Synchronization.Atomic

/// Gives new connections small TCP segments for a while after a transfer has stalled.
///
/// Some links drop large packets without reporting it (RFC 2923). Heartbeats pass there, but data never does. Linux
/// tries smaller segments only if the administrator has enabled that, and a program can choose the size only before it
/// connects. An outage looks the same, but then the fallback costs only some more headers.
final class SegmentSizeFallback: Sendable {
  static let shared: SegmentSizeFallback = SegmentSizeFallback()

  /// With its headers, such a segment fits into the 1,280 bytes that every IPv6 link must carry.
  private static let smallByteCount: Int = 1_200
  private static let stallBackoffCountMin: UInt8 = 3
  private static let duration: TimeAmount = .minutes(10)

  private let end: Mutex<NIODeadline?> = Mutex(nil)

  /// Begins the fallback if the kernel keeps retrying more data than a small segment holds. Returns whether it does.
  func beginIfStalled(_ info: KernelTCPInfoLayout, sentByteCount: UInt64, at now: NIODeadline) -> Bool {
    guard info.backoffCount >= Self.stallBackoffCountMin, !info.isPeerBufferFull,
      sentByteCount > info.acknowledgedByteCount + UInt64(Self.smallByteCount)
    else { return false }
    self.end.withLock { $0 = now + Self.duration }
    return true
  }

  /// The value for `TCP_MAXSEG`, where 0 restores the default. Nil before the first stall.
  func segmentByteCount(at now: NIODeadline) -> Int? {
    guard let end: NIODeadline = self.end.withLock({ $0 }) else { return nil }
    return now < end ? Self.smallByteCount : 0
  }

  /// Checks an open connection, on its event loop. If it was accepted, its successor comes through the same listener.
  func observe(_ channel: any Channel, _ info: KernelTCPInfoLayout) {
    let counter: TrafficCountHandler? = try? channel.pipeline.syncOperations.handler(type: TrafficCountHandler.self)
    let sent: UInt64 = counter?.count.sentByteCount.load(ordering: .relaxed) ?? .max
    guard self.beginIfStalled(info, sentByteCount: sent, at: .now()), let listener = channel.parent else { return }
    self.apply(to: listener)
  }

  /// Sets the present size on a listener, or on a socket that has not connected yet. It holds for both directions.
  func apply(to channel: any Channel) {
    guard let byteCount: Int = self.segmentByteCount(at: .now()) else { return }
    _ = channel.setOption(.tcpOption(.init(rawValue: CInt(TCP_MAXSEG))), value: byteCount)
  }
}
