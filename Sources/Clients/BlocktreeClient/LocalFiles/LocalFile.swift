// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
private import Glibc
internal import NIOCore
internal import NIOPosix

private import struct Synchronization.Atomic

/// A part of a local file.
struct DataWithTrailingHole: Sendable {
  var data = Data()
  /// Number of bytes in the hole that follows the data.
  var trailingZeros: UInt64 = 0

  var byteCount: UInt64 { UInt64(self.data.count) + self.trailingZeros }
}

/// Reads a local file ahead on another thread, so that disk and network work at the same time. Buffers at most two
/// batches of 1 MiB. Does not read holes.
struct LocalFileSource {
  private static let piecesPerBatch = 8

  private let descriptor: LocalDescriptor
  private let completionEventLoop: any EventLoop
  private var pieces: ArraySlice<DataWithTrailingHole> = []
  private var nextBatch: EventLoopFuture<[DataWithTrailingHole]>?
  /// Offset of the next batch; nil to read from the descriptor's own position.
  private var offset: Int64?

  /// - Parameter offset: where to start, independent of the descriptor's own position; nil to read from that position.
  init(descriptor: LocalDescriptor, from offset: Int64?, on eventLoop: any EventLoop) {
    self.descriptor = descriptor
    self.offset = offset
    self.completionEventLoop = eventLoop
  }

  /// The next part, with at most 128 KiB of data; nil at the end.
  mutating func next() async throws -> DataWithTrailingHole? {
    if self.pieces.isEmpty {
      let batch = try await (self.nextBatch ?? self.readBatch()).cancellableGet()
      self.pieces = batch[...]
      self.offset? += Int64(clamping: batch.reduce(0) { $0 + $1.byteCount })
      self.nextBatch = batch.isEmpty ? nil : self.readBatch()
    }
    return self.pieces.popFirst()
  }

  private func readBatch() -> EventLoopFuture<[DataWithTrailingHole]> {
    let (descriptor, start) = (self.descriptor, self.offset)
    return NIOThreadPool.singleton.runIfActive(eventLoop: self.completionEventLoop) {
      var batch: [DataWithTrailingHole] = []
      guard var offset = start else {
        while batch.count < Self.piecesPerBatch {
          let data = try LocalFile.read(descriptor.value, count: FileWriter.messageByteCount)
          if !data.isEmpty { batch.append(DataWithTrailingHole(data: data)) }
          // Deliver data from a pipe at once, without waiting for more.
          if data.count < FileWriter.messageByteCount { break }
        }
        return batch
      }
      var extent = offset..<offset
      while batch.count < Self.piecesPerBatch {
        if offset >= extent.upperBound { extent = LocalFile.nextDataRangeOrEnd(descriptor.value, from: offset) }
        if extent.lowerBound > offset {
          let zeros = UInt64(extent.lowerBound - offset)
          if batch.isEmpty { batch.append(DataWithTrailingHole()) }
          batch[batch.count - 1].trailingZeros += zeros
          offset = extent.lowerBound
          continue
        }
        let count = Int(min(Int64(FileWriter.messageByteCount), extent.upperBound - offset))
        let data = try LocalFile.read(descriptor.value, count: count, at: offset)
        if data.isEmpty { break }
        offset += Int64(data.count)
        batch.append(DataWithTrailingHole(data: data))
      }
      return batch
    }
  }
}

/// An open descriptor that is closed when its last user releases it. A read or write that is still running on another
/// thread keeps it open, so that its number cannot be reused for another file.
package final class LocalDescriptor: Sendable {
  let value: Int32
  private let isOwned: Atomic<Bool>

  /// - Parameter isOwned: false if the caller closes the descriptor.
  init(_ value: Int32, isOwned: Bool) {
    self.value = value
    self.isOwned = Atomic(isOwned)
  }

  /// Closes the descriptor now, unless that was already done. Returns the result of `close`.
  func close() -> Int32 {
    self.isOwned.exchange(false, ordering: .acquiringAndReleasing) ? Glibc.close(self.value) : 0
  }

  deinit { _ = self.close() }
}

extension EventLoopFuture where Value: Sendable {
  /// Like `get`, but throws immediately when the task is cancelled.
  func cancellableGet() async throws -> Value {
    let promise = self.eventLoop.makePromise(of: Value.self)
    self.cascade(to: promise)
    return try await withTaskCancellationHandler {
      try await promise.futureResult.get()
    } onCancel: {
      promise.fail(CancellationError())
    }
  }
}

extension BlocktreeError {
  package static func localFile(_ path: String, _ code: Int32) -> BlocktreeError {
    BlocktreeError(
      code: code == ENOENT ? .notFound : .failedPrecondition, reason: .localFile,
      message: "\(path): \(String(cString: strerror(code)))", metadata: ["path": path, "errno": "\(code)"])
  }

  /// Replaces the path in an error of a local file by the one that the caller knows.
  package func replacingPath(_ path: String) -> BlocktreeError {
    guard self.reason == .localFile, let code = self.metadata["errno"].flatMap({ Int32($0) }) else { return self }
    return .localFile(path, code)
  }
}
