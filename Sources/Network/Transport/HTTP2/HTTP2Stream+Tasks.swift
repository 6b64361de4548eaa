// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import NIOCore

/// Lets tasks on any thread use an ``HTTP2Stream``. A task on the event loop of the stream waits only when there is
/// nothing to read, or no room to write.
final class ThreadSafeStream: Sendable {
  let eventLoop: any EventLoop
  private let stream: NIOLoopBound<HTTP2Stream>

  /// Must be called on the event loop.
  init(_ stream: HTTP2Stream, on eventLoop: any EventLoop) {
    self.eventLoop = eventLoop
    self.stream = NIOLoopBound(stream, eventLoop: eventLoop)
  }

  /// Nil on other threads. This saves the closures of ``execute(_:)`` and ``write(_:)``.
  var streamIfOnEventLoop: HTTP2Stream? { self.eventLoop.inEventLoop ? self.stream.value : nil }

  /// The next received part, or the reason why there is none.
  enum ReadResult<Part: Sendable>: Sendable {
    case part(Part)
    case end
    /// Nothing has arrived since the stream had this change count.
    case nothing(changeCount: Int)
  }

  /// Takes the next part; nil at the end.
  ///
  /// - Parameter take: takes a part out of the stream, on the event loop.
  /// - Throws: `CancellationError`, and errors of `take`.
  func read<Part: Sendable>(_ take: @escaping @Sendable (HTTP2Stream) throws -> ReadResult<Part>) async throws -> Part?
  {
    while true {
      switch try await self.perform(take) {
      case .part(let part): return part
      case .end: return nil
      case .nothing(let changeCount):
        try Task.checkCancellation()
        await self.suspendTaskUntilWoken { $0.waitForChange($1, since: changeCount) }
      }
    }
  }

  /// Writes to the stream, and returns when the stream has room for more.
  ///
  /// - Parameter put: runs on the event loop.
  /// - Throws: `CancellationError`, and errors of `put`.
  func write(_ put: @escaping @Sendable (HTTP2Stream) throws -> Void) async throws {
    let isFull = try await self.perform {
      try put($0)
      return $0.isOutputFull
    }
    if isFull { try await self.waitForRoom() }
  }

  func waitForRoom() async throws {
    await self.suspendTaskUntilWoken { $0.waitForRoom($1) }
    try Task.checkCancellation()
  }

  func perform<Result: Sendable>(_ body: @escaping @Sendable (HTTP2Stream) throws -> Result) async throws -> Result {
    if self.eventLoop.inEventLoop { return try body(self.stream.value) }
    return try await self.eventLoop.submit { try body(self.stream.value) }.get()
  }

  /// Runs `body` on the event loop, without waiting for it.
  func execute(_ body: @escaping @Sendable (HTTP2Stream) -> Void) {
    if self.eventLoop.inEventLoop {
      body(self.stream.value)
    } else {
      self.eventLoop.execute { body(self.stream.value) }
    }
  }

  /// Returns when the stream resumes the continuation, or when the task is cancelled.
  private func suspendTaskUntilWoken(
    _ register: @escaping @Sendable (HTTP2Stream, CheckedContinuation<Void, Never>) -> Void
  ) async {
    await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        self.execute { register($0, continuation) }
        // If the task was cancelled before it was registered, the handler below has found nothing to wake.
        if Task.isCancelled { self.execute { $0.wakeTasks() } }
      }
    } onCancel: {
      self.execute { $0.wakeTasks() }
    }
  }
}

/// The tasks that wait to read from a stream or to write to it. Belongs to the event loop of the stream.
struct StreamIOWaiters {
  /// How often the stream has changed.
  private(set) var changeCount = 0
  private var reader: CheckedContinuation<Void, Never>?
  private var writers: [CheckedContinuation<Void, Never>] = []

  mutating func wakeReader() {
    self.changeCount += 1
    self.reader.take()?.resume()
  }

  mutating func wakeWriters() {
    guard !self.writers.isEmpty else { return }
    for writer in self.writers { writer.resume() }
    self.writers = []
  }

  mutating func addReader(_ continuation: CheckedContinuation<Void, Never>) {
    // Only one task should read at a time. A replaced reader wakes up, and finds nothing to read.
    self.reader.take()?.resume()
    self.reader = continuation
  }

  mutating func addWriter(_ continuation: CheckedContinuation<Void, Never>) { self.writers.append(continuation) }
}

extension HTTP2Stream {
  fileprivate func waitForChange(_ continuation: CheckedContinuation<Void, Never>, since changeCount: Int) {
    if self.waiters.changeCount == changeCount { self.waiters.addReader(continuation) } else { continuation.resume() }
  }

  fileprivate func waitForRoom(_ continuation: CheckedContinuation<Void, Never>) {
    if self.isOutputFull, self.isOpen, self.localEndStatus == nil {
      self.waiters.addWriter(continuation)
    } else {
      continuation.resume()
    }
  }

  /// Wakes the tasks that wait for the stream, so that they check it again.
  func wakeTasks() {
    self.waiters.wakeReader()
    self.waiters.wakeWriters()
  }
}
