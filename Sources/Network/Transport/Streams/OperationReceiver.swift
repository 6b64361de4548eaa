// SPDX-License-Identifier: Apache-2.0

/// A ``StreamReceiver`` whose messages contain operations that are answered later, in any order.
///
/// It accepts as many operations as it has room for, and stops reading beyond that. When the other side ends the
/// stream, or sends something invalid, all accepted operations are answered first. When the process shuts down, running
/// operations are answered, and new ones are declined.
package protocol OperationReceiver: StreamReceiver {
  associatedtype Operation

  var port: StreamPort { get }
  var inProgress: ReceivedOperations<Operation> { get set }

  /// Decodes a message, and adds its operations to ``inProgress``. An error ends the stream.
  func decodeOperations(_ message: [UInt8]) throws

  /// Begins operations, in their order. Report their answers by ``answered(count:byteCount:)``. An operation that must
  /// stop counting as in flight before it is answered can be reported to ``inProgress`` while this function runs.
  func startPerforming(_ operations: [ReceivedOperations<Operation>.Item])

  /// Answers operations with ``ServerStopping``. Report the answers as for ``startPerforming(_:)``.
  func decline(_ operations: [ReceivedOperations<Operation>.Item])

  /// Whether an operation must begin without waiting for a turn, unless earlier ones wait.
  func isRenewal(_ operation: Operation) -> Bool

  /// The most operations that begin in one turn.
  var turnCountMax: Int { get }
}

extension OperationReceiver {
  package func isRenewal(_ operation: Operation) -> Bool { false }
  package var turnCountMax: Int { .max }

  package func received(_ message: [UInt8]) {
    guard !self.inProgress.isInputOver else { return }
    do { try self.decodeOperations(message) } catch { self.inProgress.end(error) }
    self.startWaitingOperations()
  }

  package func peerFinishedSending() {
    self.inProgress.end(nil)
    self.startWaitingOperations()
  }

  package func serverBeganShutdown() {
    self.inProgress.stop()
    self.startWaitingOperations()
  }

  /// Reports that answers have been written.
  ///
  /// - Parameter byteCount: the bytes that their operations held until now.
  package func answered(count: Int, byteCount: Int) {
    self.inProgress.answered(count: count, byteCount: byteCount)
    self.startWaitingOperations()
  }

  /// Whether the next operations may begin. If not, they begin in their turn, and later messages wait behind them.
  private func takeTurn() -> Bool {
    guard let turn = self.port.turn, !self.inProgress.isStopped, let scheduler = WorkScheduler.current.calls else {
      return true
    }
    guard !self.inProgress.waitsForTurn else { return false }
    if scheduler.beginIfFree(turn) || self.inProgress.waiting.allSatisfy({ self.isRenewal($0.operation) }) {
      return true
    }
    self.inProgress.waitsForTurn = true
    scheduler.enqueue(turn) { [weak self] in
      guard let self else { return }
      self.inProgress.waitsForTurn = false
      if turn.abandonment?.isAbandoned == true { self.inProgress.stop() }
      self.startReadyOperations()
      self.startWaitingOperations()
    }
    return false
  }

  private func startReadyOperations() {
    let operations: [ReceivedOperations<Operation>.Item] = self.inProgress.takeReadyOperations(
      countMax: self.turnCountMax)
    if operations.isEmpty { return }
    if self.inProgress.isStopped { return self.decline(operations) }
    self.startPerforming(operations)
  }

  func startWaitingOperations() {
    // Some operations make room for others as soon as they begin, so check again.
    while self.inProgress.hasReadyOperation, self.takeTurn() { self.startReadyOperations() }
    // `resume()` may deliver the next message, and so call this function again, before it returns.
    if self.inProgress.hasWaitingOperations { self.port.pause() } else { self.port.resume() }
    if self.inProgress.isFinished { self.port.finishReceiver(throwing: self.inProgress.streamFailure) }
  }
}

/// The operations that a stream has received and not answered yet: those that wait for room, and the size of those in
/// flight. Makes decisions, and performs nothing.
///
/// The functions that each operation passes are inlinable, so that they are specialised.
@usableFromInline
package struct ReceivedOperations<Operation> {
  @usableFromInline package struct Item {
    @usableFromInline package let operation: Operation
    /// The bytes that the operation holds until its answer is written.
    @usableFromInline package let byteCount: Int

    @inlinable
    package init(_ operation: Operation, byteCount: Int) {
      self.operation = operation
      self.byteCount = byteCount
    }
  }

  @usableFromInline let operationCountMax: Int
  @usableFromInline let inFlightByteCountMax: Int
  /// Operations that wait for room. Not a slice, which would keep the removed operations in memory.
  @usableFromInline var waiting: [Item] = []
  @usableFromInline var inFlight = (count: 0, byteCount: 0)
  /// Whether the input has ended.
  package private(set) var isInputOver = false
  /// Whether operations that have not begun are declined.
  package private(set) var isStopped = false
  /// Whether a message is being decoded on another thread. Its operations count as waiting.
  var isDecoding = false
  var waitsForTurn: Bool = false
  /// The error with which the stream ends.
  package private(set) var streamFailure: (any Error)?

  package init(_ limits: SessionLimits) {
    self.operationCountMax = limits.operationCountMax
    self.inFlightByteCountMax = limits.inFlightByteCountMax
  }

  package var hasWaitingOperations: Bool { !self.waiting.isEmpty || self.isDecoding }

  var hasReadyOperation: Bool { self.waiting.first.map { self.hasRoom(for: $0.byteCount) } ?? false }

  /// Whether all operations have been answered, and no more will begin.
  package var isFinished: Bool {
    (self.isInputOver || self.isStopped) && !self.hasWaitingOperations && self.inFlight.count == 0
  }

  @inlinable
  package mutating func add(_ operation: Operation, byteCount: Int) {
    self.waiting.append(Item(operation, byteCount: byteCount))
  }

  /// Takes the operations that there is room for, in their order. They count as in flight from now on.
  @inlinable
  package mutating func takeReadyOperations(countMax: Int = .max) -> [Item] {
    var count = 0
    while count < min(self.waiting.count, countMax), self.hasRoom(for: self.waiting[count].byteCount) {
      self.inFlight.count += 1
      self.inFlight.byteCount += self.waiting[count].byteCount
      count += 1
    }
    if count == self.waiting.count {
      defer { self.waiting = [] }
      return self.waiting
    }
    defer { self.waiting.removeFirst(count) }
    return Array(self.waiting[..<count])
  }

  /// Whether there is room for an operation of this size. An operation that is larger than the limit runs alone.
  @inlinable
  func hasRoom(for byteCount: Int) -> Bool {
    self.inFlight.count == 0
      || self.inFlight.count < self.operationCountMax
        && self.inFlight.byteCount + byteCount <= self.inFlightByteCountMax
  }

  /// Removes answered operations from those in flight.
  package mutating func answered(count: Int, byteCount: Int) {
    self.inFlight.count -= count
    self.inFlight.byteCount -= byteCount
  }

  /// Ends the input. Only the first error counts.
  mutating func end(_ failure: (any Error)?) {
    self.isInputOver = true
    self.streamFailure = self.streamFailure ?? failure
  }

  /// Declines all operations that have not begun, including those that arrive later. Messages are still read for that.
  mutating func stop() {
    self.isStopped = true
    if !self.isInputOver { self.streamFailure = ServerStopping() }
  }
}
