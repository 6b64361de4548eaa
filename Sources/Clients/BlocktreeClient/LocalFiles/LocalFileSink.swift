// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import NIOCore
internal import NIOPosix

/// Writes a local file on another thread. Buffers at most two batches of 1 MiB.
struct LocalFileSink {
  private static let batchByteCount = 1 << 20

  private let write: @Sendable (Data, _ offset: UInt64) throws -> Void
  private let completionEventLoop: (any EventLoop)?
  private var pieces: [Data] = []
  private var bufferedByteCount = 0
  /// Number of bytes passed on before the current pieces.
  private var offset: UInt64 = 0
  private var currentWrite: EventLoopFuture<Void>?

  /// - Parameter eventLoop: nil to buffer nothing, and to wait for each write.
  init(on eventLoop: (any EventLoop)?, write: @escaping @Sendable (Data, _ offset: UInt64) throws -> Void) {
    self.write = write
    self.completionEventLoop = eventLoop
  }

  /// Writes the parts that `next` returns, and waits until all data is written.
  ///
  /// - Returns: the number of bytes written since the beginning.
  @discardableResult
  mutating func writeAll(progress: (@Sendable (UInt64) -> Void)?, next: () async throws -> Data?) async throws -> UInt64
  {
    while let part = try await next() {
      self.pieces.append(part)
      self.bufferedByteCount += part.count
      if self.completionEventLoop == nil || self.bufferedByteCount >= Self.batchByteCount {
        try await self.writeBatch()
      }
      progress?(self.offset + UInt64(self.bufferedByteCount))
    }
    if !self.pieces.isEmpty { try await self.writeBatch() }
    try await self.currentWrite?.cancellableGet()
    self.currentWrite = nil
    return self.offset
  }

  /// Leaves a gap before the next write. Call this only between calls of `writeAll`.
  mutating func skip(to offset: UInt64) { self.offset = offset }

  private mutating func writeBatch() async throws {
    try await self.currentWrite?.cancellableGet()
    let (write, pieces, start) = (self.write, self.pieces, self.offset)
    self.pieces = []
    self.offset += UInt64(self.bufferedByteCount)
    self.bufferedByteCount = 0
    let writePieces: @Sendable () throws -> Void = {
      var offset = start
      for piece in pieces {
        try write(piece, offset)
        offset += UInt64(piece.count)
      }
    }
    guard let eventLoop = self.completionEventLoop else { return try await LocalFile.onThread(writePieces) }
    self.currentWrite = NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop, writePieces)
  }
}
