// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support

/// Keeps pipelined writes to an open file in order. Each write names its predecessor, and is performed directly after
/// it or not at all.
final class WriteDependencies: Sendable {
  private struct PendingOperation {
    /// The position of the write among all that have arrived.
    let number: UInt64
    /// How many attempts of the write are in progress.
    var count = 1
    var waiters: [CheckedContinuation<Void, Never>] = []
  }

  private struct State {
    var pendingOperations: [OperationID: PendingOperation] = [:]
    var lastNumber: UInt64 = 0
    /// The last completed change; nil if it is unknown or had no operation id.
    var last: OperationID?
    /// By the operation that they wait for.
    var successors: [OperationID: WaitingWrite] = [:]
  }

  private let state = Mutex(State())

  /// Registers a write when its first data arrives. Must be followed by ``end(_:)``.
  func begin(_ operation: OperationID) {
    self.state.withLock { state in
      state.lastNumber += 1
      if state.pendingOperations[operation] == nil {
        state.pendingOperations[operation] = PendingOperation(number: state.lastNumber)
      } else {
        state.pendingOperations[operation]?.count += 1
      }
    }
  }

  /// Ends an attempt of a write, and resumes the writes that wait for it.
  func end(_ operation: OperationID) {
    let waiters = self.state.withLock { state -> [CheckedContinuation<Void, Never>] in
      state.pendingOperations[operation]?.count -= 1
      guard let ended = state.pendingOperations[operation], ended.count == 0 else { return [] }
      state.pendingOperations[operation] = nil
      return ended.waiters
    }
    for waiter in waiters { waiter.resume() }
  }

  /// Whether `operation` arrived before `later`, and is still in progress. False once an attempt of it is known to be
  /// the last change.
  func isUnderWay(_ operation: OperationID, before later: OperationID) -> Bool {
    self.state.withLock { Self.isUnderWay(operation, before: later, $0) }
  }

  // Comparing the order of arrival prevents two writes from waiting for each other.
  private static func isUnderWay(_ operation: OperationID, before later: OperationID, _ state: State) -> Bool {
    guard state.last != operation, let first = state.pendingOperations[operation],
      let second = state.pendingOperations[later]
    else {
      return false
    }
    return first.number < second.number
  }

  /// Returns when a write has ended. Returns immediately unless it arrived before the other one and is still in
  /// progress.
  func wait(for operation: OperationID, before later: OperationID) async {
    await withCheckedContinuation { waiter in
      let waits = self.state.withLock { state in
        guard Self.isUnderWay(operation, before: later, state) else { return false }
        state.pendingOperations[operation]?.waiters.append(waiter)
        return true
      }
      if !waits { waiter.resume() }
    }
  }

  /// Waits like ``wait(for:before:)``, and offers the later write for the commit of `operation` meanwhile.
  func wait(for operation: OperationID, before later: OperationID, offering write: WaitingWrite) async {
    @Sendable func withdraw() {
      self.state.withLock { if $0.successors[operation] === write { $0.successors[operation] = nil } }
    }
    self.state.withLock { $0.successors[operation] = write }
    defer { withdraw() }
    await withTaskCancellationHandler {
      await self.wait(for: operation, before: later)
    } onCancel: {
      withdraw()
    }
  }

  func successor(of operation: OperationID) -> WaitingWrite? { self.state.withLock { $0.successors[operation] } }

  /// Whether a write may follow another one: that one was the last change, or the write itself was and this is a retry.
  func permits(_ operation: OperationID?, after former: OperationID) -> Bool {
    self.state.withLock { $0.last == former || $0.last != nil && $0.last == operation }
  }

  /// Records a change to the file, and resumes the writes that wait for it. They need not wait for other attempts of
  /// the same write: on a dead connection, such an attempt can last a minute.
  ///
  /// - Parameter operation: the operation; nil if it has no id or may not have been applied.
  func changed(by operation: OperationID?) {
    let waiters = self.state.withLock { state -> [CheckedContinuation<Void, Never>] in
      state.last = operation
      guard let operation, let waiters = state.pendingOperations[operation]?.waiters else { return [] }
      state.pendingOperations[operation]?.waiters = []
      return waiters
    }
    for waiter in waiters { waiter.resume() }
  }
}

/// A complete write to an open file that waits for its predecessor, and may be stored in the predecessor's commit.
final class WaitingWrite: Sendable {
  let data: ArraySlice<UInt8>
  let offset: UInt64
  let attributes: AttributeChange?
  let sealed: FileContentIO.PresealedSectors?
  let request: OperationContext
  private let state: Mutex<Result<FileInfo, FilesystemError>?> = Mutex(nil)

  init(
    _ data: ArraySlice<UInt8>, at offset: UInt64, setting attributes: AttributeChange?,
    sealed: FileContentIO.PresealedSectors?, _ request: OperationContext
  ) {
    self.data = data
    self.offset = offset
    self.attributes = attributes
    self.sealed = sealed
    self.request = request
  }

  var end: UInt64 { self.offset + UInt64(self.data.count) }

  /// The result of the shared commit; nil if the write needs a commit of its own.
  var outcome: Result<FileInfo, FilesystemError>? {
    get { self.state.withLock { $0 } }
    set { self.state.withLock { $0 = newValue } }
  }
}
