// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import NIOCore
internal import NIOPosix

/// Writes a local file on another thread. Buffers at most two batches of 1 MiB.
struct LocalFileSink {
  private static let batchByteCount = 1 << 20

  private let write: @Sendable (Data, _ offset: UInt64) throws -> Void
  private let completionEventLoop: any EventLoop
  private var pieces: [Data] = []
  private var bufferedByteCount = 0
  /// Number of bytes passed on before the current pieces.
  private var offset: UInt64 = 0
  private var currentWrite: EventLoopFuture<Void>?

  init(file: ArrivingFile, on eventLoop: any EventLoop) {
    self.write = { try file.write($0, at: $1) }
    self.completionEventLoop = eventLoop
  }

  /// Writes at the descriptor's own position.
  init(descriptor: LocalDescriptor, on eventLoop: any EventLoop) {
    self.write = { data, _ in try LocalFile.write(descriptor.value, data) }
    self.completionEventLoop = eventLoop
  }

  /// The number of bytes that may have been written.
  var byteCount: UInt64 { self.offset + UInt64(self.bufferedByteCount) }

  /// Writes the parts that `next` returns, and waits until all data is written.
  ///
  /// - Returns: the number of bytes written since the beginning.
  @discardableResult
  mutating func writeAll(progress: (@Sendable (UInt64) -> Void)?, next: () async throws -> Data?) async throws -> UInt64
  {
    while let part = try await next() {
      self.pieces.append(part)
      self.bufferedByteCount += part.count
      if self.bufferedByteCount >= Self.batchByteCount { try await self.writeBatch() }
      progress?(self.byteCount)
    }
    if !self.pieces.isEmpty { try await self.writeBatch() }
    try await self.currentWrite?.cancellableGet()
    self.currentWrite = nil
    return self.offset
  }

  private mutating func writeBatch() async throws {
    try await self.currentWrite?.cancellableGet()
    let (write, pieces, start) = (self.write, self.pieces, self.offset)
    self.pieces = []
    self.offset += UInt64(self.bufferedByteCount)
    self.bufferedByteCount = 0
    self.currentWrite = NIOThreadPool.singleton.runIfActive(eventLoop: self.completionEventLoop) {
      var offset = start
      for piece in pieces {
        try write(piece, offset)
        offset += UInt64(piece.count)
      }
    }
  }
}
