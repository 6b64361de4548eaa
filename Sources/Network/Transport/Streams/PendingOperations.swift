// SPDX-License-Identifier: Apache-2.0

/// An operation for a stream, with its sizes.
@usableFromInline
package struct SizedOperation<Operation: Sendable>: Sendable {
  @usableFromInline package let operation: Operation
  /// The bytes that the operation uses of the stream's limit while it is in flight.
  @usableFromInline package let inFlightByteCount: Int
  /// The bytes that the operation takes in a message.
  @usableFromInline package let messageByteCount: Int

  /// - Parameter messageByteCount: nil for the same as `byteCount`.
  @inlinable
  package init(_ operation: Operation, byteCount: Int, messageByteCount: Int? = nil) {
    self.operation = operation
    self.inFlightByteCount = byteCount
    self.messageByteCount = messageByteCount ?? byteCount
  }
}

/// The state of all operations of one ``OperationStream``: waiting to be sent, or waiting for an answer. Makes
/// decisions, and performs nothing.
///
/// Operations are sent in order. Each message carries as many as are waiting when the stream takes the next batch.
///
/// Inlinable, so that it is specialised for the users' operations.
@usableFromInline
package struct PendingOperations<Operation: Sendable, Waiter: Sendable>: Sendable {
  @usableFromInline package typealias Instant = AwakeInstant

  /// The next step of the stream.
  @usableFromInline package enum Step: Sendable {
    /// Send these in one message.
    case send([(id: UInt64, operation: Operation)])
    /// Wait: nothing can be sent now, or the limit of operations in flight is reached.
    case wait
    /// Send nothing more. Operations in flight may still be answered.
    case end
  }

  @usableFromInline struct Entry: Sendable {
    @usableFromInline let sizedOperation: SizedOperation<Operation>
    @usableFromInline let deadline: Instant?
    /// Nil when the caller no longer waits.
    @usableFromInline var waiter: Waiter?
    /// The remaining time of the operation; nil until the deadline was first checked.
    @usableFromInline var timeout: StallTimeout?

    @inlinable init(_ sizedOperation: SizedOperation<Operation>, deadline: Instant?, waiter: Waiter) {
      self.sizedOperation = sizedOperation
      self.deadline = deadline
      self.waiter = waiter
    }
  }

  @usableFromInline let operationCountMax: Int
  @usableFromInline let inFlightByteCountMax: Int
  @usableFromInline let messageByteCountTarget: Int
  @usableFromInline var queue: [UInt64] = []
  /// Ids before this index have been taken already. They are removed from the queue later, many at a time.
  @usableFromInline var head = 0
  @usableFromInline var entries: [UInt64: Entry] = [:]
  @usableFromInline var lastID: UInt64 = 0
  @usableFromInline var inFlight: Set<UInt64> = []
  @usableFromInline var bytesInFlight = 0
  @usableFromInline var isClosed = false
  @usableFromInline var isFinishing = false

  package init(_ limits: SessionLimits = SessionLimits()) {
    self.operationCountMax = limits.operationCountMax
    self.inFlightByteCountMax = limits.inFlightByteCountMax
    self.messageByteCountTarget = limits.messageByteCountTarget
  }

  /// Whether new operations are refused.
  @inlinable package var refusesOperations: Bool { self.isClosed || self.isFinishing }

  /// Whether no operation is queued or in flight.
  @inlinable package var isIdle: Bool { self.entries.isEmpty }

  // MARK: Callers

  @inlinable
  package mutating func nextID() -> UInt64 {
    self.lastID += 1
    return self.lastID
  }

  /// Adds an operation; returns false when new operations are refused.
  @inlinable
  package mutating func add(
    _ sizedOperation: SizedOperation<Operation>, id: UInt64, deadline: Instant?, waiter: Waiter
  ) -> Bool {
    guard !self.refusesOperations else { return false }
    self.entries[id] = Entry(sizedOperation, deadline: deadline, waiter: waiter)
    self.queue.append(id)
    return true
  }

  /// Removes the caller of an operation. An operation that was sent stays in flight until it is answered.
  package mutating func removeWaiter(_ id: UInt64) -> Waiter? {
    guard let waiter = self.entries[id]?.waiter else { return nil }
    if self.inFlight.contains(id) {
      self.entries[id]?.waiter = nil
    } else {
      self.entries[id] = nil
    }
    return waiter
  }

  /// Removes and returns the callers whose operations have timed out. Call it repeatedly: time in which the connection
  /// transfers data does not count.
  ///
  /// - Parameter transferProgress: the progress of the connection that carries the operations.
  package mutating func removeTimedOutWaiters(
    _ now: Instant, _ transferProgress: ConnectionProgress = ConnectionProgress()
  )
    -> [Waiter]
  {
    var late: [UInt64] = []
    var index = self.entries.startIndex
    while index != self.entries.endIndex {
      let (id, entry) = self.entries[index]
      if let deadline = entry.deadline {
        var limit = entry.timeout ?? StallTimeout(until: deadline, from: now, transferProgress)
        if limit.hasExpired(now, transferProgress) { late.append(id) }
        if limit != entry.timeout { self.entries.values[index].timeout = limit }
      }
      self.entries.formIndex(after: &index)
    }
    return late.sorted().compactMap { self.removeWaiter($0) }
  }

  /// Refuses new operations. The stream ends when all operations have been answered.
  package mutating func finish() { self.isFinishing = true }

  /// Refuses new operations, and returns all callers, with whether their operations have been sent.
  package mutating func close() -> [(waiter: Waiter, wasSent: Bool)] {
    self.isClosed = true
    let waiters = self.entries.sorted { $0.key < $1.key }.compactMap { id, entry in
      entry.waiter.map { (waiter: $0, wasSent: self.inFlight.contains(id)) }
    }
    self.entries = [:]
    self.queue = []
    self.head = 0
    self.inFlight = []
    self.bytesInFlight = 0
    return waiters
  }

  // MARK: The stream

  /// Whether ``nextStep()`` returns a step other than `wait`.
  @inlinable package var hasNextStep: Bool { self.isStreamOver || self.canSend }

  @inlinable var isStreamOver: Bool { self.isClosed || self.isFinishing && self.entries.isEmpty }

  @inlinable var canSend: Bool {
    guard let entry = self.queue[self.head...].lazy.compactMap({ self.entries[$0] }).first else { return false }
    return self.hasRoom(for: entry)
  }

  @inlinable
  func hasRoom(for entry: Entry) -> Bool {
    if self.inFlight.isEmpty { return true }
    return self.inFlight.count < self.operationCountMax
      && self.bytesInFlight + entry.sizedOperation.inFlightByteCount <= self.inFlightByteCountMax
  }

  /// Returns the next step. Operations to send count as in flight from now on.
  @inlinable
  package mutating func nextStep() -> Step {
    if self.isStreamOver { return .end }
    let batch = self.takeBatch()
    return batch.isEmpty ? .wait : .send(batch)
  }

  @inlinable
  mutating func takeBatch() -> [(id: UInt64, operation: Operation)] {
    var batch: [(id: UInt64, operation: Operation)] = []
    var messageByteCount = 0
    while self.head < self.queue.count {
      let id = self.queue[self.head]
      guard let entry = self.entries[id] else {
        self.head += 1
        continue
      }
      guard self.hasRoom(for: entry) else { break }
      // A larger operation is sent alone.
      let byteCount = entry.sizedOperation.messageByteCount
      guard batch.isEmpty || messageByteCount + byteCount <= self.messageByteCountTarget else { break }
      self.head += 1
      self.inFlight.insert(id)
      self.bytesInFlight += entry.sizedOperation.inFlightByteCount
      messageByteCount += byteCount
      batch.append((id, entry.sizedOperation.operation))
    }
    if self.head > 1024 || self.head == self.queue.count {
      self.queue.removeFirst(self.head)
      self.head = 0
    }
    return batch
  }

  /// Handles an answer. Returns the caller, if it still waits, and whether the operation was in flight at all.
  @inlinable
  package mutating func answered(_ id: UInt64) -> (isKnown: Bool, waiter: Waiter?) {
    guard self.inFlight.remove(id) != nil, let entry = self.entries.removeValue(forKey: id) else {
      return (false, nil)
    }
    self.bytesInFlight -= entry.sizedOperation.inFlightByteCount
    return (true, entry.waiter)
  }
}
