// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Learns of this process's changes to the trash.
protocol TrashObserver: AnyObject, Sendable {
  /// The cluster has a trash from now on.
  func didRegisterTrash()
  /// A file has become an item, or a removed file has become a version.
  func didAdd(_ item: TrashItemLocation)
  /// A change has deleted a file or its content, because keeping it has failed with this error.
  func couldNotKeepFile(_ error: FilesystemError, writer: TreePath?, in filesystem: Filesystem) async
  /// Items were added, restored or deleted.
  func didChangeItems()
}

/// Reads the cluster's record of its trash, and reports changes to the leader.
struct TrashLedger: Sendable {
  let filesystem: Filesystem
  let observer: any TrashObserver

  var nowSeconds: Int64 { self.filesystem.now() / 1_000_000_000 }

  /// Tells the leader that there is a trash to look after.
  func register() async throws(FilesystemError) {
    _ = try await self.filesystem.requireMember()
    if try self.record != nil { return }
    let record = ClusterTrashRecord(clock: TrashClock(now: self.nowSeconds))
    try await self.filesystem.setTask(ClusterTrashRecord.id, record.bytes)
    self.observer.didRegisterTrash()
  }

  /// Registers the trash before it gets an item. A gateway redirects to a member instead, if its cluster has one that
  /// can read directories. Otherwise the gateway adds the item, and the next regular check finds it.
  func prepareForItem(mayRedirect: Bool) async throws(FilesystemError) {
    if self.filesystem.role.stores(self.filesystem.sectors.generation) { return try await self.register() }
    guard mayRedirect else { return }
    do throws(FilesystemError) { _ = try await self.filesystem.requireMember() } catch {
      if case .sector(.notLeader) = error { throw error }
    }
  }

  /// Tells the leader that items were added, restored or deleted, so that it counts them again soon.
  func requestScan() async {
    self.observer.didChangeItems()
    // If this fails, the leader still checks a registered trash once an hour.
    try? await self.reportChange()
  }

  private func reportChange() async throws(FilesystemError) {
    guard self.filesystem.role.isFollowing, try self.record != nil, try !self.hasChangeReport else { return }
    try await self.filesystem.setTask(ClusterTrashRecord.changeID, [1])
  }

  /// Whether another member has changed the trash since the leader last checked it.
  var hasChangeReport: Bool {
    get throws(FilesystemError) { try self.filesystem.role.storedTasks()[ClusterTrashRecord.changeID] != nil }
  }

  /// The cluster's trash record; nil if there was never any trash, and in a gateway.
  var record: ClusterTrashRecord? {
    get throws(FilesystemError) {
      guard let bytes = try self.filesystem.role.storedTasks()[ClusterTrashRecord.id] else { return nil }
      // The record of a newer release cannot be read. Count again.
      return ClusterTrashRecord(bytes: bytes) ?? ClusterTrashRecord(clock: TrashClock(now: self.nowSeconds))
    }
  }

  /// The removal time for an item removed now, in milliseconds since 1970 UTC. It is never before the leader's last
  /// check. Otherwise, with a slow clock on this process, the item would appear older than it is.
  var timestamp: Int64 {
    get throws(FilesystemError) {
      max(self.filesystem.now() / 1_000_000, (try self.record?.clock.lastScanTime ?? 0) * 1_000)
    }
  }

  /// The number and size of the items in the trash of this process's cluster, at the last count.
  var usage: (itemCount: UInt64, byteCount: UInt64) {
    get throws(FilesystemError) { try self.record.map { ($0.itemCount, $0.byteCount) } ?? (0, 0) }
  }
}

/// Where an item in the trash was seen. It holds no keys or records, so it is small and cannot pin cached data.
struct TrashItemLocation: Hashable, Sendable {
  let file: FileID
  /// The names of the directories from below the home to the item's own.
  let directory: [PathComponent]
  let name: PathComponent
  /// In milliseconds since 1970 UTC.
  let removalTime: Int64

  /// Nil unless the entry is in the trash.
  init?(_ entry: DirectoryEntry, in directory: [PathComponent]) {
    guard let name = TrashName(entry.name) else { return nil }
    (self.file, self.directory, self.name) = (entry.fileID, directory, entry.name)
    self.removalTime = name.removalTimeMilliseconds
  }
}

/// The cluster's stored information about its trash, for the next leader. It is among the tasks, because releases
/// without a trash ignore it there.
struct ClusterTrashRecord: Hashable, Sendable {
  /// The id of this record among the tasks.
  static let id = "trash"
  /// The id of a mark among the tasks. Other members set it when they change the trash, and the leader removes it
  /// before counting again.
  static let changeID = "trash-changed"
  /// The id of a mark among the tasks. It says that a new leader may postpone its first check; see
  /// ``TrashSchedule/mayPostpone(shortest:)``.
  static let postponableID = "trash-postponable"

  var clock: TrashClock
  /// Number of items in the trash at the last count.
  var itemCount: UInt64 = 0
  /// Bytes that deleting all items would free.
  var byteCount: UInt64 = 0

  private static let encodingLabel = "blocktree/trash"

  init(clock: TrashClock) { self.clock = clock }

  var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.encodingLabel)
    writer.write(self.itemCount)
    writer.write(self.byteCount)
    writer.write(UInt64(bitPattern: self.clock.lastScanTime))
    writer.write(count: self.clock.unmeasuredGaps.count)
    for gap in self.clock.unmeasuredGaps {
      writer.write(UInt64(bitPattern: gap.length))
      writer.write(UInt64(bitPattern: gap.end))
    }
    return writer.bytes
  }

  /// Decodes `bytes`; nil for another format, such as that of a newer release.
  init?(bytes: [UInt8]) {
    do {
      var reader = try CanonicalReader(bytes, label: Self.encodingLabel)
      let (itemCount, byteCount) = (try reader.integer(UInt64.self), try reader.integer(UInt64.self))
      let seen = Int64(bitPattern: try reader.integer(UInt64.self))
      var gaps: [TrashClock.Gap] = []
      for _ in 0..<(try reader.count(max: TrashClock.unmeasuredGapCountMax)) {
        let length = Int64(bitPattern: try reader.integer(UInt64.self))
        gaps.append(.init(length: length, end: Int64(bitPattern: try reader.integer(UInt64.self))))
      }
      // The record may come from another process, and the clock calculates with its times, also in milliseconds.
      guard (0...Int64.max / 1_000).contains(seen), gaps.allSatisfy({ $0.end >= 0 }) else { return nil }
      try reader.requireAtEnd()
      self.init(clock: TrashClock(now: seen, gaps: gaps))
      (self.itemCount, self.byteCount) = (itemCount, byteCount)
    } catch {
      return nil
    }
  }
}
