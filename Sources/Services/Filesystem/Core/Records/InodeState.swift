// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support

/// Cached information about one inode: its key and, while the state is in the ``InodeCache``, its verified record, its
/// tree, and a directory's entries. Everything but the key is a copy of one version in the sector service.
final class InodeState: Sendable {
  struct VerifiedVersion: Sendable {
    /// The record. Its signatures were verified.
    var record: InodeRecord
    /// The nodes of the integrity tree that were loaded so far.
    var tree: IntegrityTree
    /// A directory's entries, as far as they were read; nil until any are read.
    var directory: DirectoryEntries?

    /// Estimated memory use.
    var byteCount: Int {
      let parts = self.record.content.body.count + self.record.attributes.body.count + self.record.links.body.count
      // Each part is held both as bytes and parsed.
      return 1_024 + 2 * parts + self.record.credential.count
        + self.tree.loadedNodeCount * (TreeShape.nodeByteCount + 96) + (self.directory?.memoryByteCount ?? 0)
    }
  }

  let fileID: FileID
  let type: FileType
  /// Nil for credential files, which are not encrypted, and when this process has no key for the inode.
  let key: FileKey?
  /// Changes to the inode's content or a directory's entries wait in this queue. The queue only avoids conflicts; the
  /// commit's version checks make it correct, because another process, or this one through another `InodeState` of the
  /// inode, may change it at the same time.
  let changes = BatchingQueue<DirectoryChangeRequest, DirectoryChangeResponse>(batchCountMax: 64)
  /// Only few directories need this queue, so it is made on first use.
  private let transactionQueue: Mutex<BatchingQueue<DirectoryChangeRequest, DirectoryChangeResponse>?> = Mutex(nil)
  fileprivate let cached = Mutex<VerifiedVersion?>(nil)
  fileprivate let pendingContents = Mutex<PendingContents?>(nil)

  /// A directory's contents as they will be when a pending commit is durable.
  struct PendingContents: Sendable {
    /// The new content part. A reader that finds this part stored need not read the directory again.
    let content: Signed<ContentPart>
    let tree: IntegrityTree
    let entries: DirectoryEntries
  }

  fileprivate init(fileID: FileID, type: FileType, key: FileKey?) {
    self.fileID = fileID
    self.type = type
    self.key = key
  }

  /// Transactions with this base directory collect here, before their batch waits for ``changes``.
  var transactions: BatchingQueue<DirectoryChangeRequest, DirectoryChangeResponse> {
    self.transactionQueue.withLock { stored in
      let queue: BatchingQueue<DirectoryChangeRequest, DirectoryChangeResponse> =
        stored ?? BatchingQueue(batchCountMax: 64)
      stored = queue
      return queue
    }
  }

  /// The cached information for this version; nil if none is cached.
  func cachedVersion(at version: Version) -> VerifiedVersion? {
    self.cached.withLock { $0?.record.version == version ? $0 : nil }
  }

  /// The cached information for the newest version that was seen; nil if none is cached.
  var lastCachedVersion: VerifiedVersion? { self.cached.withLock { $0 } }

  /// Caches `new` unless newer or more detailed information is cached. Returns whether it did.
  fileprivate func keep(_ new: VerifiedVersion) -> Bool {
    self.cached.withLock { kept in
      if let present = kept {
        if present.record.version > new.record.version { return false }
        if present.record.version == new.record.version, present.directory != nil, new.directory == nil { return false }
      }
      kept = new
      return true
    }
  }

  /// Sets the contents that a directory will have after a pending commit; nil when the commit has ended. The store
  /// publishes a new version slightly before the committing task gets its result. Without this, all lookups in between
  /// would read the whole directory again.
  func setPendingContents(_ contents: PendingContents?) { self.pendingContents.withLock { $0 = contents } }

  func clearCachedVersion() { self.cached.withLock { $0 = nil } }
}

/// A cache of inodes with a memory limit. It drops the least recently used ones first.
final class InodeCache: Sendable {
  private struct SizedEntry {
    let state: InodeState
    var byteCount: Int
  }

  private struct AgeGroup {
    private(set) var entries: [FileID: SizedEntry] = [:]
    private(set) var byteCount = 0

    mutating func remove(_ file: FileID) -> SizedEntry? {
      guard let entry = self.entries.removeValue(forKey: file) else { return nil }
      self.byteCount -= entry.byteCount
      return entry
    }

    mutating func insert(_ entry: SizedEntry) {
      self.entries[entry.state.fileID] = entry
      self.byteCount += entry.byteCount
    }
  }

  private struct State {
    // Two age groups: when the young one is full, it replaces the old one, whose entries are dropped.
    var young = AgeGroup()
    var old = AgeGroup()

    func entry(_ file: FileID) -> SizedEntry? { self.young.entries[file] ?? self.old.entries[file] }

    /// Inserts an entry and replaces the inode's former one. Returns the entries that no longer fit.
    ///
    /// - Parameter generationByteCountMax: the most bytes in one age group.
    mutating func insert(_ entry: SizedEntry, generationByteCountMax: Int) -> [SizedEntry] {
      _ = self.remove(entry.state.fileID)
      var dropped: [SizedEntry] = []
      if self.young.byteCount + entry.byteCount > generationByteCountMax, self.young.byteCount > 0 {
        dropped = Array(self.old.entries.values)
        self.old = self.young
        self.young = AgeGroup()
      }
      self.young.insert(entry)
      return dropped
    }

    mutating func remove(_ file: FileID) -> SizedEntry? {
      let young = self.young.remove(file)
      let old = self.old.remove(file)
      return young ?? old
    }
  }

  /// Estimated memory use of a state that has only a key.
  static let stateByteCount = 512

  private let ageGroupByteCountMax: Int
  private let table = Mutex(State())

  init(byteCountMax: Int) { self.ageGroupByteCountMax = max(1, byteCountMax / 2) }

  /// Estimated memory use, in bytes.
  var byteCount: Int { self.table.withLock { $0.young.byteCount + $0.old.byteCount } }

  /// The state of an inode. Creates it if needed, and replaces one that has another key or type.
  func state(_ file: FileID, type: FileType, key: FileKey?) -> InodeState {
    let (state, dropped) = self.table.withLock { table -> (InodeState, [SizedEntry]) in
      if let found = table.young.entries[file]?.state, found.type == type, found.key == key { return (found, []) }
      var entry: SizedEntry
      if let old = table.old.entries[file], old.state.type == type, old.state.key == key {
        entry = old
      } else {
        entry = SizedEntry(state: InodeState(fileID: file, type: type, key: key), byteCount: Self.stateByteCount)
      }
      return (entry.state, table.insert(entry, generationByteCountMax: self.ageGroupByteCountMax))
    }
    Self.clearCachedVersions(dropped)
    return state
  }

  /// The key that the inode was last looked up with; nil if it has no key or is not cached.
  func key(of file: FileID) -> FileKey? { self.table.withLock { $0.entry(file)?.state.key } }

  /// The record that was last verified for an inode; nil if none is cached.
  func record(of file: FileID) -> InodeRecord? {
    self.table.withLock { $0.entry(file)?.state }?.lastCachedVersion?.record
  }

  /// The state in this cache for the same inode and key. Creates it if the cache has none.
  func cachedState(_ state: InodeState) -> InodeState { self.state(state.fileID, type: state.type, key: state.key) }

  /// Caches information about an inode, unless newer information is cached. If a directory's entries exceed the limit,
  /// only its record is cached.
  func remember(_ new: InodeState.VerifiedVersion, of state: InodeState) {
    var new = new
    var byteCount = Self.stateByteCount + new.byteCount
    if byteCount > self.ageGroupByteCountMax {
      new = InodeState.VerifiedVersion(record: new.record, tree: IntegrityTree(new.record.content.part), directory: nil)
      byteCount = Self.stateByteCount + new.byteCount
    }
    guard state.keep(new) else { return }
    let dropped = self.table.withLock { table -> [SizedEntry] in
      // If the cache has another state of this inode, drop the information of this one, whose memory is not counted.
      if let present = table.entry(state.fileID), present.state !== state {
        return [SizedEntry(state: state, byteCount: byteCount)]
      }
      return table.insert(
        SizedEntry(state: state, byteCount: byteCount), generationByteCountMax: self.ageGroupByteCountMax)
    }
    Self.clearCachedVersions(dropped)
  }

  /// Updates the cached information to a newly verified record. Keeps the tree and entries if the content is unchanged.
  func update(_ state: InodeState, to record: InodeRecord) -> InodeState.VerifiedVersion {
    let former = state.cached.withLock { $0 }
    var new = InodeState.VerifiedVersion(record: record, tree: IntegrityTree(record.content.part), directory: nil)
    if let former, former.record.content == record.content {
      new.tree = former.tree
      new.directory = former.directory
    } else if let coming = state.pendingContents.withLock({ $0 }), coming.content == record.content {
      new.tree = coming.tree
      new.directory = coming.entries
    }
    self.remember(new, of: state)
    return new
  }

  func forget(_ file: FileID) {
    if let entry = self.table.withLock({ $0.remove(file) }) { Self.clearCachedVersions([entry]) }
  }

  /// Clears the states of dropped entries, because callers may keep a state for long. Call this without the lock of
  /// `table`, because it may free much memory.
  private static func clearCachedVersions(_ dropped: [SizedEntry]) {
    for entry in dropped { entry.state.clearCachedVersion() }
  }
}
