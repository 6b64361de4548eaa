// SPDX-License-Identifier: Apache-2.0

internal import FUSE
internal import Support

internal import struct Synchronization.Atomic

/// The owners of locks that were taken through this mount.
///
/// The domain knows the openings of a file, but not the programs on this machine. So each owner of locks needs its own
/// opening. This is the opening through which the program uses the file, or a separate one if that is taken.
struct LockTable<File: DomainFile>: Sendable {
  struct Owner: Hashable, Sendable {
    let node: FUSENode
    let number: FUSELockOwner
    let isFlock: Bool
  }

  final class Holder: Sendable {
    let owner: Owner
    let file: ReopenableFile<File>
    /// Whether the file was opened only for the locks.
    let isOpenedOnlyForLocks: Bool
    /// The handle through which the program requested its first lock.
    let handle: FUSEHandle
    let pid: UInt32
    let ranges = Mutex(LockRanges())
    /// Whether the opening has claimed the file for this mount; see ``SharedMemoryClaims``.
    let hasClaim: Atomic<Bool> = Atomic(false)
    /// Restores the owner's previous locks after an abandoned request.
    let lockRollbackTask = Mutex<Task<Void, Never>?>(nil)

    init(_ owner: Owner, _ file: ReopenableFile<File>, isOpenedOnlyForLocks: Bool, by handle: FUSEHandle, pid: UInt32) {
      self.owner = owner
      self.file = file
      self.isOpenedOnlyForLocks = isOpenedOnlyForLocks
      self.handle = handle
      self.pid = pid
    }

    /// Waits until the previous locks are restored, so that this cannot undo the next request.
    func waitForLockRollback() async { await self.lockRollbackTask.withLock { $0 }?.value }
  }

  private(set) var holders: [Owner: Holder] = [:]
  /// The owners that are requesting locks, with the number of their requests.
  private var requestCounts: [Owner: Int] = [:]
  /// POSIX locks that programs wait for, by the numbers of ``beginWaitUnlessDeadlock(_:)``.
  var waits: [UInt64: Wait] = [:]
  var lastWaitNumber: UInt64 = 0
  /// Files that were closed while they had locks: the number of pending releases, and the callers that wait for them.
  private var pendingReleases: [FUSENode: (count: Int, waiters: [CheckedContinuation<Void, Never>])] = [:]

  var all: [Holder] { Array(self.holders.values) }

  /// The holder of an owner's locks, if it has any.
  subscript(_ owner: Owner) -> Holder? { self.holders[owner] }

  /// The holders of other owners' locks on the same file. Only `flock` locks or only POSIX locks, like those of
  /// `owner`.
  func otherHolders(than owner: Owner) -> [Holder] {
    self.holders.values.filter { $0.owner.node == owner.node && $0.owner.isFlock == owner.isFlock && $0.owner != owner }
  }

  /// The owners whose locks end when a program closes an open file, except those of `flock`, which the kernel names.
  /// POSIX locks have already ended by then, so these are locks of the open file itself (`F_OFD_SETLK`).
  func ownersReleased(by handle: FUSEHandle) -> [Owner] {
    self.holders.isEmpty ? [] : self.holders.values.filter { $0.handle == handle && !$0.owner.isFlock }.map(\.owner)
  }

  /// The openings that hold locks on a file.
  func openingsWithLocks(of node: FUSENode) -> [ReopenableFile<File>] {
    self.holders.isEmpty ? [] : self.holders.values.filter { $0.owner.node == node }.map(\.file)
  }

  /// Adds the holder of an owner's locks. Returns the present holder if the owner already has one, and nil if the
  /// opening holds locks of another owner.
  mutating func add(_ holder: Holder) -> Holder? {
    if let present = self.holders[holder.owner] { return present }
    guard !self.holders.values.contains(where: { $0.file === holder.file }) else { return nil }
    self.holders[holder.owner] = holder
    return holder
  }

  mutating func remove(_ owner: Owner) -> Holder? { self.holders.removeValue(forKey: owner) }

  mutating func beginRequest(of owner: Owner) { self.requestCounts[owner, default: 0] += 1 }

  mutating func endRequest(of owner: Owner) {
    let count = self.requestCounts[owner] ?? 1
    self.requestCounts[owner] = count > 1 ? count - 1 : nil
  }

  /// Whether an owner is requesting a lock. Its holder must stay then.
  func hasRequest(of owner: Owner) -> Bool { self.requestCounts[owner] != nil }

  mutating func beginRelease(of node: FUSENode) {
    self.pendingReleases[node, default: (count: 0, waiters: [])].count += 1
  }

  /// - Returns: the callers to resume, because the last release for this file has ended.
  mutating func endRelease(of node: FUSENode) -> [CheckedContinuation<Void, Never>] {
    guard let release = self.pendingReleases[node] else { return [] }
    guard release.count == 1 else {
      self.pendingReleases[node]?.count -= 1
      return []
    }
    self.pendingReleases[node] = nil
    return release.waiters
  }

  /// - Returns: false if there is nothing to wait for.
  mutating func wait(forReleaseOf node: FUSENode, _ waiter: CheckedContinuation<Void, Never>) -> Bool {
    guard self.pendingReleases[node] != nil else { return false }
    self.pendingReleases[node]?.waiters.append(waiter)
    return true
  }

  /// Removes the locks of an opening that is about to be closed.
  mutating func removeAll(heldBy file: ReopenableFile<File>) {
    for (owner, holder) in self.holders where holder.file === file { self.holders[owner] = nil }
  }
}
