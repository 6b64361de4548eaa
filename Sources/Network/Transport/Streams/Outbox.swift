// SPDX-License-Identifier: Apache-2.0

public import NIOCore
public import Support

/// A queue of elements to write to a ``StreamPort``. Elements that arrive during one turn of the event loop leave
/// together, in a few messages. Any thread may add elements.
///
/// Inlinable, so that it is specialised: looking up types took a tenth of the time of a small message.
@usableFromInline
package final class Outbox<Element: Sendable>: Sendable {
  @usableFromInline struct Destination {
    @usableFromInline let port: StreamPort
    @usableFromInline let write: ([Element]) throws -> Void

    @inlinable init(port: StreamPort, write: @escaping ([Element]) throws -> Void) {
      self.port = port
      self.write = write
    }
  }

  @usableFromInline struct State {
    @usableFromInline var elements: [Element] = []
    @usableFromInline var byteCounts: [Int] = []
    @usableFromInline var byteCount = 0
    @usableFromInline var isEnded = false
    /// The port to write to. Nil before the outbox is connected, and after it is closed.
    @usableFromInline var destination: NIOLoopBound<Destination>?
    /// Whether a write is already due: soon on the event loop, or when the port becomes writable.
    @usableFromInline var isWriting = false
    /// Tasks that wait for room, in their order.
    @usableFromInline var waitingWriters: [CheckedContinuation<Void, Never>] = []

    @inlinable init() {}

    @inlinable func isFull(countMax: Int, byteCountMax: Int) -> Bool {
      self.elements.count >= countMax || self.byteCount >= byteCountMax
    }

    @inlinable mutating func put(_ element: Element, byteCount: Int) -> NIOLoopBound<Destination>? {
      self.elements.append(element)
      self.byteCounts.append(byteCount)
      self.byteCount += byteCount
      return self.beginWriting()
    }

    /// Returns the destination to write to, unless a write is due already.
    @inlinable mutating func beginWriting() -> NIOLoopBound<Destination>? {
      guard !self.isWriting, let exit = self.destination else { return nil }
      self.isWriting = true
      return exit
    }

    @inlinable mutating func takeBatch(countMax: Int, byteCountMax: Int) -> [Element] {
      if self.elements.count <= countMax, self.byteCount <= byteCountMax {
        defer { (self.elements, self.byteCounts, self.byteCount) = ([], [], 0) }
        return self.elements
      }
      var (count, byteCount) = (0, 0)
      for size in self.byteCounts.prefix(countMax) {
        if count > 0, byteCount + size > byteCountMax { break }
        count += 1
        byteCount += size
      }
      defer {
        self.elements.removeFirst(count)
        self.byteCounts.removeFirst(count)
        self.byteCount -= byteCount
      }
      return Array(self.elements[..<count])
    }
  }

  @usableFromInline let countMax: Int
  @usableFromInline let byteCountMax: Int
  @usableFromInline let batchElementCountMax: Int
  @usableFromInline let longQueueBatchElementCountMax: Int
  @usableFromInline let batchByteCountMax: Int
  @usableFromInline let state = Mutex(State())

  /// Written bytes are sent at once when there are at least this many, even while more elements are being written.
  @inlinable static var flushThreshold: Int { 4 << 10 }

  /// - Parameters:
  ///   - countMax: how many elements may wait before further callers must wait.
  ///   - byteCountMax: how many bytes may wait before further callers must wait.
  ///   - batchCountMax: the maximum number of elements in one message. Few are better: the other side handles the first
  ///     message while the next is written. With one large message, two processes that answer each other took turns,
  ///     and half of the machine was idle.
  ///   - crowdedCountMax: the maximum number of elements in one message when so many wait that they would need more
  ///     than four messages, whose overhead would cost both sides more than the content. Nil for no increase.
  ///   - batchByteCountMax: the maximum number of bytes in one message, unless a single element is larger.
  @inlinable
  package init(
    countMax: Int, byteCountMax: Int = 4 << 20, batchCountMax: Int = 16, crowdedCountMax: Int? = nil,
    batchByteCountMax: Int = 128 << 10
  ) {
    self.countMax = countMax
    self.byteCountMax = byteCountMax
    self.batchElementCountMax = batchCountMax
    self.longQueueBatchElementCountMax = max(batchCountMax, crowdedCountMax ?? 0)
    self.batchByteCountMax = batchByteCountMax
  }

  /// Adds an element, after waiting for room if necessary. Returns false when the outbox has ended, or if there is no
  /// room and the task is cancelled. Cancelling does not wake a task that already waits.
  @inlinable
  @discardableResult
  package func put(_ element: Element, byteCount: Int) async -> Bool {
    while true {
      let (isDone, isEnded, exit) = self.state.withLock { state -> (Bool, Bool, NIOLoopBound<Destination>?) in
        guard !state.isEnded else { return (false, true, nil) }
        guard !state.isFull(countMax: self.countMax, byteCountMax: self.byteCountMax) else {
          return (false, false, nil)
        }
        return (true, false, state.put(element, byteCount: byteCount))
      }
      self.scheduleWrite(exit)
      if isDone { return true }
      if isEnded || Task.isCancelled { return false }
      await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
        let waits = self.state.withLock { state in
          guard !state.isEnded, state.isFull(countMax: self.countMax, byteCountMax: self.byteCountMax) else {
            return false
          }
          state.waitingWriters.append(continuation)
          return true
        }
        if !waits { continuation.resume() }
      }
    }
  }

  /// Adds several elements at once, without waiting. Returns false, and adds none, when there is no room for all of
  /// them, or the outbox has ended.
  @inlinable
  package func tryPut(_ elements: [Element], byteCount: (Element) -> Int) -> Bool {
    let byteCounts = elements.map(byteCount)
    let sum = byteCounts.reduce(0, +)
    let (isDone, exit) = self.state.withLock { state -> (Bool, NIOLoopBound<Destination>?) in
      guard !state.isEnded, state.elements.count + elements.count <= self.countMax,
        state.byteCount + sum <= self.byteCountMax
      else { return (false, nil) }
      state.elements.append(contentsOf: elements)
      state.byteCounts.append(contentsOf: byteCounts)
      state.byteCount += sum
      return (true, state.beginWriting())
    }
    self.scheduleWrite(exit)
    return isDone
  }

  /// Adds an element even without room, for elements whose number is limited elsewhere. Returns false when the outbox
  /// has ended.
  @inlinable
  @discardableResult
  package func putIgnoringLimits(_ element: Element, byteCount: Int) -> Bool {
    let (isDone, exit) = self.state.withLock { state -> (Bool, NIOLoopBound<Destination>?) in
      guard !state.isEnded else { return (false, nil) }
      return (true, state.put(element, byteCount: byteCount))
    }
    self.scheduleWrite(exit)
    return isDone
  }

  @inlinable func scheduleWrite(_ destination: NIOLoopBound<Destination>?) {
    guard let destination else { return }
    destination.eventLoop.execute { self.write(destination.value) }
  }

  // MARK: On the event loop of the port

  /// Writes the waiting and all further elements to the port.
  ///
  /// - Parameter write: writes one message. An error ends the port's side of the stream.
  @inlinable
  package func connect(to port: StreamPort, write: @escaping ([Element]) throws -> Void) {
    let exit = Destination(port: port, write: write)
    self.state.withLock { state in
      state.destination = NIOLoopBound(exit, eventLoop: port.eventLoop)
      state.isWriting = true
    }
    self.write(exit)
  }

  /// Continues writing, because the port accepts messages again.
  @inlinable
  package func becameWritable() {
    if let exit = self.state.withLock({ $0.isWriting ? $0.destination : nil }) { self.write(exit.value) }
  }

  @inlinable func write(_ destination: Destination) {
    let quarter = self.state.withLock { ($0.elements.count + 3) / 4 }
    let batchCountMax = min(max(self.batchElementCountMax, quarter), self.longQueueBatchElementCountMax)
    while destination.port.isWritable {
      let (batch, putters, isEnded) = self.state.withLock { state in
        let batch = state.takeBatch(countMax: batchCountMax, byteCountMax: self.batchByteCountMax)
        state.isWriting = !batch.isEmpty
        defer { state.waitingWriters = [] }
        return (batch, state.waitingWriters, state.isEnded)
      }
      for putter in putters { putter.resume() }
      if batch.isEmpty {
        if isEnded { destination.port.finishReceiver() }
        return
      }
      do { try destination.write(batch) } catch { return destination.port.finishReceiver(throwing: error) }
      destination.port.flush(ifAtLeast: Self.flushThreshold)
    }
  }

  // MARK: The end

  /// Refuses new elements. Waiting elements are still written; then the port's side of the stream ends.
  @inlinable
  package func end() {
    let (putters, exit) = self.state.withLock { state in
      state.isEnded = true
      defer { state.waitingWriters = [] }
      return (state.waitingWriters, state.beginWriting())
    }
    for putter in putters { putter.resume() }
    self.scheduleWrite(exit)
  }

  /// Refuses new elements, and drops the waiting ones. The owner must call it when the stream has ended.
  @inlinable
  package func close() {
    let putters = self.state.withLock { state in
      state.isEnded = true
      (state.elements, state.byteCounts, state.byteCount) = ([], [], 0)
      defer { (state.waitingWriters, state.destination) = ([], nil) }
      return state.waitingWriters
    }
    for putter in putters { putter.resume() }
  }
}
