// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import SectorStore
package import Trust

/// Reasons why the sector service refused a call. Nothing was changed, unless a case says otherwise.
package enum SectorError: Error, Hashable, Sendable {
  /// A condition failed, because the file has another version.
  case conflict(FileID, current: Version)
  /// The caller lacks the permission, or the file does not exist and the caller may not learn that.
  case permissionDenied
  /// The inode does not exist.
  case notFound(FileID)
  /// A signature is wrong, or its signer is unknown.
  case badSignature(FileID)
  /// The credential was issued before another one at its path was removed or replaced, and is never accepted again.
  /// `refused` is the highest serial that is refused.
  case credentialOutdated(TreePath, refused: UInt64)
  /// Sectors, tree nodes and record do not match.
  case integrity(FileID, IntegrityError)
  /// A record is malformed, or changes a field that must not change. Names the field.
  case invalidRecord(FileID?, RecordError)
  /// The named request field is malformed.
  case invalid(field: String)
  /// The named item exceeds its limit.
  case tooLarge(String, limit: Int, found: Int)
  /// The call needs another generation than the one served here. Contains the needed one.
  case wrongGeneration(Generation)
  /// The version is no longer kept.
  case versionGone(FileID, version: Version, current: Version)
  /// The stored data differs from the data written. `place` says where.
  case dataLoss(FileID?, place: DataLossPlace)
  /// The disk is full. Retry when space is free.
  case noSpace
  /// The disk is full. The remaining `freeBytes` are reserved for the process's own work.
  case diskFull(freeBytes: UInt64)
  /// The call cannot be completed now, usually because there are too many at once. Retry soon.
  case busy
  /// This process is not serving now: it is starting or stopping, or its disk failed. An unanswered commit may have
  /// been applied.
  case notServing
  /// Another member leads the cluster. Contains the leader, if known. Nothing was done here.
  case notLeader(KnownProcess?)
  /// This member stopped leading before a commit was answered, so the commit may have been applied. It is safe to retry
  /// it with the same operation id.
  case leadershipLost
  /// The operation is too old to tell whether it was applied.
  case operationTooOld
  /// Another request was applied with the same operation id.
  case operationReused
  /// The session does not exist, or belongs to another principal.
  case sessionUnknown
  /// The fencing token is lower than one used before, or a lock that the call depends on was lost.
  /// `file` has the lock that a refused commit required.
  case fenced(current: UInt64, file: FileID? = nil)
  /// Another holder has, or is queued for, a lock that excludes this one.
  case locked(by: TreePath)
  /// Files that the commit would remove are open, or may be. Nothing was done.
  case inUse([FileID])
  /// The domain would have no process left that stores it.
  case lastProcess
  /// No person would own the root directory.
  case lastOwner
  /// The process is a member that the cluster needs now: without it, no majority is available.
  case processNeeded(TreePath)
  /// The other members reach a majority only through this process.
  case onlyRelay(TreePath)
  /// The directory has a cluster of its own, which would have no process left that stores its data.
  case delegated(TreePath)
  /// The generation was not allocated, was allocated for another caller, or was taken back.
  case generationUnknown(Generation)
  /// The data stored here is being moved to the parent cluster, and cannot be changed now. Nothing was done. Retry
  /// soon.
  case frozen(Generation)
  /// The cluster of a generation cannot be reached. Nothing was done. Thrown only by code that calls another cluster.
  case unreachable(Generation)
  /// The named limit is reached.
  case limitReached(String, limit: Int)
  /// The commit would exceed a limit on space.
  case quotaExceeded(ExceededQuota)
  /// The commit would move a directory with more files and directories than this into or out of a limit on space.
  case quotaMoveTooLarge(limit: Int)
  /// A bug in this program.
  case internalFault(String)

  /// The place where damage was found.
  package enum DataLossPlace: Hashable, Sendable {
    /// A sector or tree node: level 0 and up, index within the level.
    case block(level: Int, index: UInt64)
    case record
    /// The named part of the store, which belongs to no file.
    case store(String)
  }

  /// Translates an error of the store.
  package init(_ error: StoreError, generation: Generation) {
    func file(_ inode: UInt64) -> FileID { FileID(generation: generation, inode: InodeNumber(inode)) }
    switch error {
    case .noSpace: self = .noSpace
    case .queueFull: self = .busy
    case .failed, .closed, .locked, .behindLeader: self = .notServing
    case .notLeader: self = .notLeader(nil)
    case .leadershipLost: self = .leadershipLost
    case .versionGone(let inode, let version, let current):
      self = .versionGone(file(inode), version: Version(version), current: Version(current ?? 0))
    case .unknownInode(let inode): self = .notFound(file(inode))
    case .conditionFailed(let inode, let current): self = .conflict(file(inode), current: Version(current ?? 0))
    case .operationTooOld: self = .operationTooOld
    case .unknownSession: self = .sessionUnknown
    case .damaged(let place):
      switch place {
      case .record(let inode): self = .dataLoss(file(inode), place: .record)
      case .block(let inode, let level, let index):
        self = .dataLoss(file(inode), place: .block(level: Int(level), index: index))
      case .blockMap(let inode, let level, let group):
        // The number comes from the damaged row, so it can be anything.
        self = .dataLoss(file(inode), place: .block(level: Int(level), index: group << 6))
      case .header: self = .dataLoss(nil, place: .store("header"))
      case .log(let segment, let offset): self = .dataLoss(nil, place: .store("log \(segment) at \(offset)"))
      case .logEntry(let index): self = .dataLoss(nil, place: .store("log entry \(index.rawValue)"))
      case .certificate: self = .dataLoss(nil, place: .store("certificate"))
      case .fact(let key): self = .dataLoss(nil, place: .store("fact \(key)"))
      case .session: self = .dataLoss(nil, place: .store("session"))
      case .index: self = .dataLoss(nil, place: .store("index"))
      }
    case .quotaExceeded(let quota, let growth):
      self = .quotaExceeded(ExceededQuota(quota, growth: growth, generation: generation))
    case .quotaMoveTooLarge(let limit): self = .quotaMoveTooLarge(limit: limit)
    case .invalidChange(let fault):
      self = fault == .versionNotHigher ? .invalid(field: "version") : .invalid(field: fault.rawValue)
    case .newerFormat, .notAStore, .alreadyExists, .io, .alreadyApplied, .entriesGone:
      self = .internalFault("\(error)")
    }
  }
}

/// The limit on space that a refused change would have exceeded.
package struct ExceededQuota: Hashable, Sendable {
  /// The path of the limited owner, or the path that the limited directory had when the limit was set.
  package let path: String
  /// The limited directory; nil if the limit is for an owner, or for the whole cluster.
  package let directory: FileID?
  /// Whether the limit is for an owner. Otherwise, it is for a directory.
  package let isForOwner: Bool
  /// In bytes.
  package let limit: UInt64
  /// Bytes that the change would have added.
  package let growth: UInt64

  package init(path: String, directory: FileID?, isForOwner: Bool, limit: UInt64, growth: UInt64) {
    self.path = path
    self.directory = directory
    self.isForOwner = isForOwner
    self.limit = limit
    self.growth = growth
  }

  package init(_ quota: Quota, growth: UInt64, generation: Generation) {
    var directory: FileID?
    if case .directory(let inode) = quota.scope {
      directory = FileID(generation: generation, inode: InodeNumber(inode))
    }
    self.init(
      path: String(decoding: quota.path, as: UTF8.self), directory: directory, isForOwner: quota.isForOwner,
      limit: quota.limit, growth: growth)
  }

  /// The scope of the limit, in the cluster that has refused the change.
  package var scope: QuotaScope {
    if let directory { return .directory(directory.inode.rawValue) }
    return self.isForOwner ? .owner(Array(self.path.utf8)) : .store
  }
}

extension Quota {
  /// Whether the limit is for an owner. Otherwise, it is for a directory.
  package var isForOwner: Bool { if case .owner = self.scope { true } else { false } }
}
