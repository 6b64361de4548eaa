// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HummingbirdCore

/// A read that has begun, and waits for the response that will send its bytes. So the response's headers can describe
/// the very version that is read. Releasing this object ends the read.
final class StartedRead: Sendable {
  private typealias Destination = (range: Range<UInt64>, writer: ResponseWriter)

  private struct ShortRead: Error {}

  /// The version that is being read.
  let info: FileInfo
  private let offset: UInt64
  private let count: UInt64?
  private let destinations: AsyncStream<Destination>.Continuation
  /// The headers are sent between the read's beginning and its end, so no scope encloses it.
  private let task: Task<Void, any Error>

  /// - Parameter count: nil to read up to the end.
  init(_ source: FileSource, from offset: UInt64 = 0, count: UInt64? = nil) async throws {
    let infos = AsyncStream.makeStream(of: FileInfo.self)
    let destinations = AsyncStream.makeStream(of: Destination.self)
    let task: Task<Void, any Error> = Task {
      defer { infos.continuation.finish() }
      try await source.read(from: offset, count: count) { file in
        infos.continuation.yield(file.info)
        for await (range, writer) in destinations.stream {
          // This task can run on the connection's event loop, where NIO writes at once. The head of the response comes
          // from another thread, and may still be in the loop's queue.
          await Task.yield()
          return try await StartedRead.copy(range, of: file, readFrom: offset, to: writer)
        }
      }
    }
    guard let info = await infos.stream.first(where: { _ in true }) else {
      task.cancel()
      try await task.value
      throw CancellationError()
    }
    (self.info, self.offset, self.count) = (info, offset, count)
    (self.destinations, self.task) = (destinations.continuation, task)
  }

  deinit { self.destinations.finish() }

  func covers(_ range: Range<UInt64>) -> Bool {
    range.isEmpty || range.lowerBound >= self.offset && range.upperBound - self.offset <= self.count ?? .max
  }

  /// A body with a range that the read covers. If the read fails, the response breaks off, so that the client notices
  /// the missing rest.
  func body(_ range: Range<UInt64>, _ slot: TransferLimiter.Slot) -> ResponseBody {
    // Clamp the size: it comes from a process and may have any value.
    ResponseBody(contentLength: Int(clamping: range.upperBound - range.lowerBound)) { [self] writer in
      defer { withExtendedLifetime(slot) {} }
      self.destinations.yield((range, ResponseWriter(writer)))
      try await withTaskCancellationHandler {
        try await self.task.value
      } onCancel: {
        self.task.cancel()
      }
      try await writer.finish(nil)
    }
  }

  private static func copy(
    _ range: Range<UInt64>, of file: FileReader, readFrom offset: UInt64, to writer: ResponseWriter
  ) async throws {
    var position: UInt64 = offset
    for try await bytes in file {
      let received: Range<UInt64> = position..<position + UInt64(bytes.count)
      let wanted: Range<UInt64> = range.clamped(to: received)
      try await writer.write(
        wanted == received ? bytes : Array(bytes.dropFirst(Int(wanted.lowerBound - position)).prefix(wanted.count)))
      position = received.upperBound
      if position > range.upperBound { break }
    }
    guard range.isEmpty || position >= range.upperBound else { throw ShortRead() }
    try await writer.flush()
  }
}
