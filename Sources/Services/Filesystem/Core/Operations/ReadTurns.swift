// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Transport
internal import Trust

private import struct Synchronization.Atomic

/// The turns of one client's expensive read: a large listing, a search, or a large download by path.
package final class ReadTurns: Sendable {
  /// A listing of at most this many entries takes no turn.
  static let smallListingEntryCountMax: Int = 32
  /// A read of at most this many bytes takes no turn.
  static let smallReadByteCountMax: UInt64 = 128 << 10
  /// An abandoned read counts as dropped only after it has waited this long for turns. Clients also abandon reads at an
  /// idle node.
  private static let droppedWaitMin: Duration = .milliseconds(50)

  private let core: Filesystem
  private let principal: TreePath?
  private let abandonment: CallAbandonment?
  private let hasBegun: Atomic<Bool> = Atomic(false)
  private let isDropped: Atomic<Bool> = Atomic(false)
  private let waitedMicroseconds: Atomic<Int> = Atomic(0)

  init(in core: Filesystem, for caller: CallerIdentity, _ abandonment: CallAbandonment?) {
    (self.core, self.principal, self.abandonment) = (core, caller.path, abandonment)
  }

  /// Waits until the next step may run. The caller must end the turn after the step.
  ///
  /// - Parameters:
  ///   - files: the files that the step reads.
  ///   - computesOnEventLoop: false if other threads always do the step's work.
  /// - Throws: `notServing` if the client no longer waits.
  func next(reading files: some Sequence<FileID>, computesOnEventLoop: Bool = true) async throws(FilesystemError)
    -> ReadStep.Turn
  {
    try self.requireWanted()
    let isLocal: Bool = files.allSatisfy { self.core.role.stores($0.generation) }
    let step: ReadStep = ReadStep(
      of: self.principal, hasBegun: self.hasBegun.exchange(true, ordering: .relaxed), abandonment: self.abandonment,
      computesOnEventLoop: computesOnEventLoop, poolThreadCount: isLocal ? self.core.content.workers.threadCount : nil)
    if let turn = step.turnIfFree() { return turn }
    self.core.overload.waitingReads.add(1, ordering: .relaxed)
    let start: ContinuousClock.Instant = .now
    let turn: ReadStep.Turn = await step.waitForTurn()
    self.waitedMicroseconds.add(Int(start.duration(to: .now) / .microseconds(1)), ordering: .relaxed)
    self.core.overload.waitingReads.subtract(1, ordering: .relaxed)
    if self.abandonment?.isAbandoned == true {
      turn.end()
      throw self.drop()
    }
    return turn
  }

  /// Throws `notServing` if the client no longer waits. Call this after ignoring the errors of a step, so that an
  /// abandoned read never returns a shortened result.
  func requireWanted() throws(FilesystemError) {
    if self.abandonment?.isAbandoned == true { throw self.drop() }
  }

  private func drop() -> FilesystemError {
    let waited: Duration = .microseconds(self.waitedMicroseconds.load(ordering: .relaxed))
    if waited >= Self.droppedWaitMin, !self.isDropped.exchange(true, ordering: .relaxed) {
      self.core.overload.droppedReads.add(1, ordering: .relaxed)
    }
    return .sector(.notServing)
  }
}
