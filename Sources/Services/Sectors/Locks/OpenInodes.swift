// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore

/// An open file handle at a filesystem service.
package struct OpenInode: Hashable, Sendable {
  package let fileID: FileID
  /// Has the form of a lock holder's id, but identifies an open handle, and is not used for locks.
  package typealias HandleID = LockHolder
  package let handleID: HandleID

  package init(_ fileID: FileID, opening: LockHolder) {
    self.fileID = fileID
    self.handleID = opening
  }
}

/// The inodes that clients have open, as reported to the leader, so that they are not removed meanwhile.
///
/// Only the leader knows them. The cluster stores merely a mark that something is open, or was recently. If the mark is
/// set, a new leader treats every inode as open for one lease, until the open ones have been reported. If it is not
/// set, nothing was open.
struct OpenInodes: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// When each open handle expires, by inode.
  private var expiries: [InodeNumber: [LockHolder: Instant]] = [:]
  private var inodeByHandle: [LockHolder: InodeNumber] = [:]
  /// Until this time, inodes may be open that were not reported to this leader.
  private var assumesAllOpenUntil: Instant?
  /// When an open inode was last reported, or this leader began and something was open before.
  private var lastReportReceivedAt: Instant?
  /// State of the stored mark that some inode is open; nil if the mark is not set.
  var anyOpenMark: AnyOpenMarkState?

  enum AnyOpenMarkState {
    case stored
    case underWay(PendingChange)
  }

  /// The fact that marks that some inode is open, without naming it. Its value is empty if none is open.
  static let anyOpenFactKey = "open-inodes"

  init() {}

  /// - Parameter isMarked: whether the cluster stores the mark that something was open.
  init(isMarked: Bool, at now: Instant) {
    guard isMarked else { return }
    self.anyOpenMark = .stored
    self.assumesAllOpenUntil = now + LockLimits.lease
    // Keep the mark for longer than a lease: it makes the leader remove files without a name that are closed by then.
    self.lastReportReceivedAt = now
  }

  /// Whether inodes may be open that were not reported to this leader yet.
  func assumesAllOpen(at now: Instant) -> Bool { self.assumesAllOpenUntil.map { $0 > now } ?? false }

  /// Whether an inode is open, or may be.
  func isOpen(_ inode: InodeNumber, at now: Instant) -> Bool {
    if self.assumesAllOpen(at: now) { return true }
    return self.expiries[inode]?.values.contains { $0 > now } ?? false
  }

  /// Records or renews an open inode. Returns false if there are too many.
  mutating func tryAddOrRenew(_ open: OpenInode, at now: Instant) -> Bool {
    self.lastReportReceivedAt = now
    let inode = open.fileID.inode
    if let known = self.inodeByHandle[open.handleID] {
      // Identifiers of open handles are unique, so ignore one that comes with another inode.
      guard known == inode else { return true }
    } else {
      if self.inodeByHandle.count >= LockLimits.openHandlesPerClusterMax { self.removeExpired(at: now) }
      guard self.inodeByHandle.count < LockLimits.openHandlesPerClusterMax else { return false }
      self.inodeByHandle[open.handleID] = inode
    }
    self.expiries[inode, default: [:]][open.handleID] = now + LockLimits.lease
    return true
  }

  mutating func close(_ opening: LockHolder) {
    guard let inode = self.inodeByHandle.removeValue(forKey: opening) else { return }
    self.expiries[inode]?[opening] = nil
    if self.expiries[inode]?.isEmpty ?? true { self.expiries[inode] = nil }
  }

  mutating func removeExpired(at now: Instant) {
    for ends in self.expiries.values {
      for (opening, end) in ends where end <= now { self.close(opening) }
    }
    if let assumesAllOpenUntil, assumesAllOpenUntil <= now { self.assumesAllOpenUntil = nil }
  }

  /// Whether to remove the cluster's mark that files may be open, because none has been open for about a minute.
  func isAnyOpenMarkObsolete(at now: Instant) -> Bool {
    guard case .stored = self.anyOpenMark, self.inodeByHandle.isEmpty, self.assumesAllOpenUntil == nil else {
      return false
    }
    return self.lastReportReceivedAt.map { $0 + Self.anyOpenMarkRemovalDelay <= now } ?? true
  }

  /// How long nothing must be open before the mark is removed. Otherwise it would be set and removed for each single
  /// file.
  private static let anyOpenMarkRemovalDelay = Duration.seconds(60)
}
