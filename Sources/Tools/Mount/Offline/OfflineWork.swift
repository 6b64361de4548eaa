// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// The pending work of an ``OfflineSynchronizer``, as a plain value.
struct OfflineWork: Sendable {
  /// How to read a directory.
  struct Listing: Hashable, Sendable {
    /// Whether to read all directories below, too. New ones are always read.
    var isRecursive = false
    /// Whether to check the permission for each file, even if it has not changed.
    var checksPermissions = false
  }

  /// A file to copy, or to check.
  struct Transfer: Hashable, Sendable {
    var place: PathAndFileID
    var id: FileID
    /// Whether the copy lacks the newest content. Otherwise, only the permission is checked.
    var needsContent: Bool
    /// Whether the copy has other content under this name.
    var replacesCopy = false
    /// How often the file changed while it was being copied.
    var interruptionCount = 0
    /// Unchanged files in the same directory, with the same permissions. They need checks only if this one fails.
    var peers: [Transfer] = []
  }

  /// Number of files that are copied at the same time.
  static let activeTransfersMax = 3

  private(set) var listings: [PathAndFileID: Listing] = [:]
  private var transfers: [FileID: Transfer] = [:]
  /// The order of `transfers`, with the next one last. Urgent ones go first. Both arrays can contain files that are
  /// done.
  private var urgentOrder: [FileID] = []
  private var order: [FileID] = []
  /// The files that are being copied.
  private var active: Set<FileID> = []
  /// Files that a program is still writing. They do not delay a cleanup.
  var postponed: [FileID: Transfer] = [:]
  /// Changed contents that are not copied yet, by the version after the change.
  private var changedContents: [FileID: UInt64] = [:]
  /// Files of which only attributes were changed, by the version after the change.
  private var changedAttributes: [FileID: UInt64] = [:]
  /// Directories that were read since the watch began. For others, changes may have been missed.
  private var watchedDirectories: Set<FileID> = []
  /// Whether names were removed, so that the copy may contain unused files.
  var needsCleanup = false

  /// Number of files whose newest content is not in the copy yet.
  var waitingCount: Int {
    self.active.union(self.postponed.keys).union(self.transfers.values.filter(\.needsContent).map(\.id)).count
  }
  var isTransferring: Bool { !self.active.isEmpty }
  var isIdle: Bool { self.listings.isEmpty && self.transfers.isEmpty && self.active.isEmpty }

  // MARK: Directories

  mutating func add(_ place: PathAndFileID, _ listing: Listing) {
    let former = self.listings[place]
    self.listings[place] = Listing(
      isRecursive: listing.isRecursive || former?.isRecursive == true,
      checksPermissions: listing.checksPermissions || former?.checksPermissions == true)
  }

  mutating func nextListing() -> (place: PathAndFileID, listing: Listing)? {
    self.listings.popFirst().map { (place: $0.key, listing: $0.value) }
  }

  /// Notes that changes may have been missed until now.
  mutating func beginWatch() {
    self.watchedDirectories = []
    self.changedAttributes = [:]
  }

  /// Adds the directories to read after changes.
  ///
  /// - Returns: directories that must be watched separately.
  mutating func add(_ events: [WatchEvent], below root: TreePath) -> [TreePath] {
    var unwatched: [TreePath] = []
    let changed = Set(events.filter { $0.kind != .attributes }.map(\.id))
    for event in events {
      guard let path = try? TreePath(parsing: event.path) else { continue }
      let formerPath = event.formerPath.flatMap { try? TreePath(parsing: $0) }
      switch event.kind {
      case .created, .changed, .removed, .renamed, .attributes:
        for path in [path, formerPath].compactMap({ $0 }) {
          self.add(PathAndFileID(path == root ? path : path.parent ?? path), Listing())
        }
        if event.type == .directory {
          // The directory may have been renamed or closed. Files in it may have changed before that.
          if event.kind != .removed {
            self.add(
              PathAndFileID(path), Listing(isRecursive: true, checksPermissions: event.kind == .attributes))
          }
        } else if event.kind == .attributes {
          if !changed.contains(event.id), let version = event.version { self.changedAttributes[event.id] = version }
        } else if event.kind != .removed {
          self.changedContents[event.id] = event.version ?? .max
        }
        if event.kind == .removed || event.kind == .renamed { self.needsCleanup = true }
      case .names:
        self.add(PathAndFileID(path), Listing(isRecursive: true))
        self.needsCleanup = true
      case .unwatched:
        unwatched.append(path)
      default:
        self.beginWatch()
        self.add(PathAndFileID(root), Listing(isRecursive: true, checksPermissions: true))
        self.needsCleanup = true
      }
    }
    return unwatched
  }

  /// Finds out whether a copied version still has the content of a file.
  ///
  /// - Parameters:
  ///   - version: the version in the copy.
  ///   - token: the content token of that version; nil if the copy was stored without one.
  ///   - former: the file as it was listed before; nil if it was not.
  /// - Returns: the value for ``OfflineDirectory/Entry/sameContentVersion``; nil if the content must be copied.
  func sameContentVersion(
    _ version: UInt64, token: String? = nil, _ info: FileInfo, former: OfflineDirectory.Entry?, in directory: FileID
  ) -> UInt64? {
    if version == info.version || token != nil && token == info.contentToken { return version }
    guard let former, former.id == info.id, let formerInfo = former.info,
      version == formerInfo.version || version == former.sameContentVersion
    else { return nil }
    if formerInfo.version == info.version { return version }
    guard self.watchedDirectories.contains(directory), self.changedAttributes[info.id] == info.version,
      self.changedContents[info.id] == nil
    else { return nil }
    return version
  }

  /// - Parameter files: those whose newest content is in the copy.
  mutating func noteListed(_ directory: FileID, upToDate files: [FileID]) {
    self.watchedDirectories.insert(directory)
    for file in files { (self.changedAttributes[file], self.changedContents[file]) = (nil, nil) }
  }

  // MARK: Files

  /// - Parameter isUrgent: whether to copy this file before others.
  mutating func add(_ transfer: Transfer, isUrgent: Bool) {
    var transfer = transfer
    if self.transfers[transfer.id]?.needsContent == true { transfer.needsContent = true }
    if transfer.peers.isEmpty { transfer.peers = self.transfers[transfer.id]?.peers ?? [] }
    let isNew = self.transfers.updateValue(transfer, forKey: transfer.id) == nil
    if isUrgent { self.urgentOrder.append(transfer.id) } else if isNew { self.order.append(transfer.id) }
  }

  /// The next file to copy; nil if there is none, or enough are being copied.
  mutating func nextTransfer() -> Transfer? {
    guard self.active.count < Self.activeTransfersMax else { return nil }
    // A file that changes while it is being copied waits for that.
    var skipped: [FileID] = []
    defer { self.urgentOrder += skipped.reversed() }
    while let id = self.urgentOrder.popLast() ?? self.order.popLast() {
      if self.active.contains(id) {
        skipped.append(id)
      } else if let transfer = self.transfers.removeValue(forKey: id) {
        self.active.insert(id)
        return transfer
      }
    }
    return nil
  }

  /// - Parameter version: the copied version; nil if no content was copied.
  mutating func end(_ transfer: Transfer, copied version: UInt64?) {
    self.active.remove(transfer.id)
    if let version, let changed = self.changedContents[transfer.id], changed <= version || changed == .max {
      self.changedContents[transfer.id] = nil
    }
  }
}
