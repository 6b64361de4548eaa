// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Glibc
private import Support

/// A directory of the domain with a copy on this machine. While no process can be reached, the tree shows the copy, and
/// is read-only.
///
/// Changes never use the copy: they wait for a process, or fail at once if it is known that none can be reached. So a
/// program never reads an old version of a file that it is writing.
package struct OfflineTree<Live: DomainTree>: DomainTree {
  package typealias File = OfflineFile<Live.File>

  private let live: Live
  private let copy: OfflineCopy
  private let reachability: DomainReachability
  private let lastStatus = LastFilesystemStatus()

  package init(_ live: Live, _ copy: OfflineCopy, _ reachability: DomainReachability) {
    self.live = live
    self.copy = copy
    self.reachability = reachability
  }

  package var leases: MountLeases? { self.live.leases }
  package var ownContent: SharedOwnContent? { self.live.ownContent }

  /// Asks the domain, or the copy if no process can be reached.
  private func answer<Result: Sendable>(
    _ ask: @escaping @Sendable (Live) async throws -> Result, offline: () async throws -> Result
  ) async throws -> Result {
    if self.reachability.isReachable {
      do {
        return try await self.reachability.whileReachable { [live] in try await ask(live) }
      } catch is DomainUnreachable {
        // Use the copy.
      }
    }
    do { return try await offline() } catch OfflineStoreError.damaged { throw MountErrno(EIO, "the copy is damaged") }
  }

  private func change<Result>(_ change: (Live) async throws -> Result) async throws -> Result {
    guard self.reachability.isReachable else {
      throw MountErrno(EROFS)
    }
    return try await self.reachability.trackingDuration { try await change(self.live) }
  }

  // MARK: Reading

  package func describe(_ path: PathAndFileID) async throws -> FileInfo {
    try await self.answer {
      try await $0.describe(path)
    } offline: {
      try await self.copy.describe(path)
    }
  }

  package func read(_ path: PathAndFileID, count: Int) async throws -> FileBytes {
    try await self.answer {
      try await $0.read(path, count: count)
    } offline: {
      let (content, info) = try await self.copy.open(path)
      return FileBytes(info: info, bytes: try await LocalFile.onThread { try content.read(at: 0, count: count) })
    }
  }

  package func list(
    _ directory: PathAndFileID, after cursor: [UInt8]?, includesInfo: Bool
  ) async throws -> DirectoryPage {
    try await self.answer {
      try await $0.list(directory, after: cursor, includesInfo: includesInfo)
    } offline: {
      // The copy cannot continue a listing that a process has begun.
      guard cursor == nil else { throw MountErrno.notInOfflineCopy }
      return try await self.copy.list(directory, includesInfo: includesInfo)
    }
  }

  package func readSymbolicLink(_ path: PathAndFileID) async throws -> String {
    try await self.answer {
      try await $0.readSymbolicLink(path)
    } offline: {
      try await self.copy.readSymbolicLink(path)
    }
  }

  /// The copy has no extended attributes.
  package func extendedAttributes(_ path: PathAndFileID) async throws -> [String: [UInt8]] {
    try await self.answer {
      try await $0.extendedAttributes(path)
    } offline: {
      throw MountErrno(EOPNOTSUPP)
    }
  }

  /// The copy changes only when a process can be reached again, which takes a moment to notice.
  package var guaranteedUnchangedDuration: Duration { self.reachability.isReachable ? .zero : .seconds(1) }

  package func filesystemStatus(_ path: PathAndFileID) async throws -> FilesystemStatus {
    let status = try await self.answer {
      try await $0.filesystemStatus(path)
    } offline: {
      guard let status = self.lastStatus.value.withLock({ $0 }) else { throw MountErrno.notInOfflineCopy }
      return status
    }
    self.lastStatus.value.withLock { $0 = status }
    return status
  }

  // MARK: Opening

  package func open(_ path: PathAndFileID, writes: Bool, creation: FileCreation?) async throws -> File {
    if writes || creation != nil {
      return try await self.change {
        File(
          try await $0.open(path, writes: writes, creation: creation), self.reachability, writing: self.copy.completion)
      }
    }
    return try await self.openForReading(path, after: nil)
  }

  package func reopenWithoutLocks(_ path: PathAndFileID, writes: Bool, after former: File) async throws -> File {
    guard writes || former.requiresLiveFile else { return try await self.openForReading(path, after: former) }
    return try await self.reachability.trackingDuration {
      let file =
        if let former = former.live {
          try await self.live.reopenWithoutLocks(path, writes: writes, after: former)
        } else {
          try await self.live.open(path, writes: writes, creation: nil)
        }
      return File(
        file, self.reachability, writing: writes ? self.copy.completion : nil, usesLocks: former.requiresLiveFile,
        firstInfo: former.firstInfo)
    }
  }

  private func openForReading(_ path: PathAndFileID, after former: File?) async throws -> File {
    let reachability = self.reachability
    return try await self.answer { live in
      let file =
        if let former = former?.live {
          try await live.reopenWithoutLocks(path, writes: false, after: former)
        } else {
          try await live.open(path, writes: false, creation: nil)
        }
      guard Task.isCancelled else { return File(file, reachability, writing: nil) }
      // The mount uses the copy instead.
      await file.close()
      throw CancellationError()
    } offline: {
      let (content, info) = try await self.copy.open(path)
      // A program must not get an older version than the one that it has read before.
      if let former, former.infoAtOpening.version > info.version { throw MountErrno.notInOfflineCopy }
      return File(content, info, reachability)
    }
  }

  // MARK: Changes

  package func makeDirectory(_ path: PathAndFileID, mode: FileMode, unix: UnixAttributes?) async throws -> FileInfo {
    try await self.change { try await $0.makeDirectory(path, mode: mode, unix: unix) }
  }

  package func makeFile(_ path: PathAndFileID, mode: FileMode, unix: UnixAttributes?) async throws -> FileInfo {
    try await self.change { try await $0.makeFile(path, mode: mode, unix: unix) }
  }

  package func makeSymbolicLink(
    _ path: PathAndFileID, to target: String, unix: UnixAttributes?
  ) async throws -> FileInfo {
    try await self.change { try await $0.makeSymbolicLink(path, to: target, unix: unix) }
  }

  package func makeLink(_ path: PathAndFileID, to existing: PathAndFileID) async throws -> FileInfo {
    try await self.change { try await $0.makeLink(path, to: existing) }
  }

  package func rename(_ path: PathAndFileID, to newPath: PathAndFileID, replaces: Bool, for request: ProgramRequest)
    async throws
  {
    try await self.change { try await $0.rename(path, to: newPath, replaces: replaces, for: request) }
  }

  package func exchange(_ path: PathAndFileID, with other: PathAndFileID) async throws {
    try await self.change { try await $0.exchange(path, with: other) }
  }

  package func remove(_ path: PathAndFileID, _ kind: RemovalKind, for request: ProgramRequest) async throws {
    try await self.change { try await $0.remove(path, kind, for: request) }
  }

  package func truncate(_ path: PathAndFileID, to size: UInt64) async throws -> FileInfo {
    try await self.change { try await $0.truncate(path, to: size) }
  }

  package func empty(_ name: PathAndFileID, expecting file: FileID) async throws -> FileInfo {
    try await self.change { try await $0.empty(name, expecting: file) }
  }

  package func replaceByEmpty(_ path: PathAndFileID) async throws {
    try await self.change { try await $0.replaceByEmpty(path) }
  }

  package func setAttributes(_ path: PathAndFileID, _ changes: AttributeChanges) async throws -> FileInfo {
    try await self.change { try await $0.setAttributes(path, changes) }
  }

  package func changeExtendedAttribute(
    _ name: String, of path: PathAndFileID, _ change: ExtendedAttributeChange
  ) async throws -> FileInfo {
    try await self.change { try await $0.changeExtendedAttribute(name, of: path, change) }
  }
}

/// The last known free space. Some programs check it before they read, also without a connection.
private final class LastFilesystemStatus: Sendable {
  let value = Mutex<FilesystemStatus?>(nil)
}
