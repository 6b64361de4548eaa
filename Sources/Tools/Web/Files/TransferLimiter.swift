// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HummingbirdCore
internal import NIOCore
private import Support
internal import Trust

/// Limits the number of simultaneous transfers. Each needs some memory and a share of the client's connections.
final class TransferLimiter: Sendable {
  /// The slot of one transfer. Released with this object.
  final class Slot: Sendable {
    private let limiter: TransferLimiter
    private let reservation: SharedLimit.Reservation?

    fileprivate init(_ limiter: TransferLimiter, _ reservation: SharedLimit.Reservation?) {
      (self.limiter, self.reservation) = (limiter, reservation)
    }

    deinit { limiter.count.withLock { $0 -= 1 } }
  }

  private let countMax: Int
  private let shared: SharedLimit?
  private let principal: TreePath
  private let count = Mutex(0)

  /// - Parameter shared: a further limit, which `principal` shares with the users of other limiters.
  init(countMax: Int = 32, sharing shared: SharedLimit? = nil, as principal: TreePath = .root) {
    (self.countMax, self.shared, self.principal) = (countMax, shared, principal)
  }

  /// Nil if the limit is reached.
  func reserveSlot() -> Slot? {
    let reservation = self.shared?.reserve(for: self.principal)
    guard self.shared == nil || reservation != nil else { return nil }
    let isFree = self.count.withLock { count in
      guard count < self.countMax else { return false }
      count += 1
      return true
    }
    return isFree ? Slot(self, reservation) : nil
  }
}

/// Writes the bytes of a file to the response, while the Blocktree client reads them.
///
/// `@unchecked Sendable` is safe here: the body of the response waits for the call that uses this object, and writes
/// nothing meanwhile.
final class ResponseWriter: @unchecked Sendable {
  private var writer: any ResponseBodyWriter
  private var pending = ByteBuffer()

  /// Each write takes milliseconds, so small ones are combined.
  private static let flushThreshold = 64 << 10

  init(_ writer: any ResponseBodyWriter) { self.writer = writer }

  /// Returns when the connection has room for more. The caller must call `flush` after the last write.
  func write(_ bytes: [UInt8]) async throws {
    self.pending.writeBytes(bytes)
    if self.pending.readableBytes >= Self.flushThreshold { try await self.flush() }
  }

  func flush() async throws {
    let bytes = self.pending
    self.pending = ByteBuffer()
    if bytes.readableBytes > 0 { try await self.writer.write(bytes) }
  }
}

extension FileInfo {
  /// Whether the file can be read as bytes. Credentials can.
  var hasContent: Bool { self.type == .file || self.type == .credential }
}

/// RFC 9110, 14.1: `bytes=0-499`, `bytes=500-`, `bytes=-500`.
package enum ByteRange {
  package enum Choice: Hashable, Sendable {
    case all
    case part(Range<UInt64>)
    /// The range lies outside the file.
    case unsatisfiable
  }

  /// A request for several ranges gets the whole file, which the RFC permits.
  package static func choose(_ header: String?, of size: UInt64) -> Choice {
    guard let header, header.hasPrefix("bytes="), !header.contains(",") else { return .all }
    let ends = header.dropFirst("bytes=".count).split(separator: "-", omittingEmptySubsequences: false)
    guard ends.count == 2, ends.allSatisfy({ $0.isEmpty || UInt64($0) != nil }) else { return .all }
    switch (UInt64(ends[0]), UInt64(ends[1])) {
    case (let first?, let last):
      if let last, last < first { return .all }
      guard first < size else { return .unsatisfiable }
      return .part(first..<min(last.map { $0 == .max ? $0 : $0 + 1 } ?? size, size))
    case (nil, let count?):
      return count == 0 || size == 0 ? .unsatisfiable : .part((size - min(count, size))..<size)
    case (nil, nil): return .all
    }
  }
}
