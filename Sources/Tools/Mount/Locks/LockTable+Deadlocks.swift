// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE

// Linux detects deadlocks of POSIX locks on its own disks, but leaves this to the program that serves a mount. This
// code detects deadlocks among programs of one mount. Like Linux, it counts a process as waiting if one of its threads
// waits.
extension LockTable {
  /// A POSIX lock that a program waits for.
  struct Wait: Sendable {
    let owner: Owner
    let kind: FileLockKind
    let range: Range<UInt64>
  }

  /// Maximum number of processes to check for a deadlock before a program waits for a lock.
  private static var deadlockCheckProcessCountMax: Int { 16 }

  /// Notes that a program waits for a lock.
  ///
  /// - Returns: a number for ``endWait(_:)``; nil if waiting would cause a deadlock.
  mutating func beginWaitUnlessDeadlock(_ wait: Wait) -> UInt64? {
    if self.wouldDeadlock(wait) { return nil }
    self.lastWaitNumber += 1
    self.waits[self.lastWaitNumber] = wait
    return self.lastWaitNumber
  }

  mutating func endWait(_ number: UInt64) { self.waits[number] = nil }

  private func wouldDeadlock(_ first: Wait) -> Bool {
    var next = [first]
    var processes: Set<FUSELockOwner> = []
    while let wait = next.popLast(), processes.count < Self.deadlockCheckProcessCountMax {
      for holder in self.holders.values where Self.isBlocker(holder, of: wait) {
        // A process has the same number for all files.
        let process = holder.owner.number
        if process == first.owner.number { return true }
        guard processes.insert(process).inserted else { continue }
        next += self.waits.values.filter { $0.owner.number == process }
      }
    }
    return false
  }

  private static func isBlocker(_ holder: Holder, of wait: Wait) -> Bool {
    !holder.owner.isFlock && holder.owner.node == wait.owner.node && holder.owner != wait.owner
      && holder.file.grantedLocks.conflict(with: wait.kind, wait.range) != nil
  }
}
