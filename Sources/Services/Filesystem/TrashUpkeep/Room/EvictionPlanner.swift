// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Chooses items in the trash whose deletion is certain to end a shortage. Deletes nothing.
///
/// The quota of an owner covers folders that are closed to the writer. Their items do not make room below that quota.
struct EvictionPlanner: Sendable {
  typealias Freed = [Shortage.Space: UInt64]

  /// Items that free space together: one item, or several that contain names of the same file.
  struct Step: Sendable {
    var items: [OldestTrashItems.Item]
    var freed: Freed = [:]
  }

  /// An inode in an item, and the directory of each name that it has there.
  private struct Names: Sendable {
    let inode: DeletableInode
    /// Whether the writer may change the directories from the item's own one down to this inode.
    var isRemovableByWriter: Bool = true
    var directories: [FileID] = []
  }

  /// The names of a file with several names that were found so far.
  private struct LinkedFile: Sendable {
    var directories: [FileID] = []
    var items: [OldestTrashItems.Item] = []
    var isRemovableByWriter: Bool = true
    /// The spaces for which a step counts the file already.
    var countedSpaces: Set<Shortage.Space> = []
  }

  private let maker: RoomMaker
  private let request: RoomRequest
  private var shortage: Shortage
  private var deadline: ContinuousClock.Instant = .now
  private var steps: [Step] = []
  /// The deadline limits its size.
  private var linkedFiles: [FileID: LinkedFile] = [:]
  private(set) var hasSkippedProtectedItem: Bool = false
  /// Whether to count open files as if they were closed, for an estimate that deletes nothing.
  var ignoresOpenings: Bool = false

  /// A removed directory with more inodes is not deleted early. Limits the memory of a plan.
  private static let inodesPerItemMax: Int = 250_000

  private var filesystem: Filesystem { self.maker.filesystem }

  init(_ maker: RoomMaker, _ request: RoomRequest, _ shortage: Shortage) {
    (self.maker, self.request, self.shortage) = (maker, request, shortage)
  }

  /// The steps in the order of deletion; nil if the items that were examined in time are not enough.
  mutating func plan() async throws(FilesystemError) -> [Step]? {
    var search = EvictionSearch(
      self.filesystem, for: self.shortage, writer: self.request.writer, timeout: self.maker.timeout)
    try await search.run()
    self.deadline = .now + self.maker.timeout
    var otherItems = search.otherItems
    let writer: [UInt8]? = self.request.writer?.bytes
    for item in search.ownItems.oldest where !self.shortage.isEmpty {
      guard let contents = await self.contents(of: item) else { continue }
      if contents.values.allSatisfy({ $0.inode.owner == writer }) {
        try await self.add(item, contents)
      } else {
        otherItems.add(item)
      }
    }
    if self.request.reach == .allItems, search.hasAllOwnItems {
      for item in otherItems.oldest where !self.shortage.isEmpty {
        guard let contents = await self.contents(of: item),
          contents.values.allSatisfy({ self.shortage.concerns(owner: $0.inode.owner) })
        else { continue }
        try await self.add(item, contents)
      }
    }
    return self.shortage.isEmpty ? self.steps : nil
  }

  /// Adds a step for an item if deleting it reduces the shortage.
  private mutating func add(_ item: OldestTrashItems.Item, _ contents: [FileID: Names]) async throws(FilesystemError) {
    let closed: Set<FileID> =
      self.ignoresOpenings ? Set(contents.keys) : try await self.maker.filesNotOpen(among: Array(contents.keys))
    var step = Step(items: [item])
    let isRemovableByWriter: Bool = contents.values.allSatisfy(\.isRemovableByWriter)
    for (file, names) in contents where file.generation == self.maker.member.generation {
      var linked: LinkedFile = self.linkedFiles[file] ?? LinkedFile()
      linked.directories += names.directories
      if !isRemovableByWriter { linked.isRemovableByWriter = false }
      let freed: Freed = try await self.freed(of: names.inode, linked.directories, isOpen: !closed.contains(file))
        .filter { !linked.countedSpaces.contains($0.key) && (linked.isRemovableByWriter || !$0.key.isOwnerQuota) }
      if self.shortage.isReduced(by: freed) {
        step.freed.merge(freed) { UInt64(clamping: Int128($0) + Int128($1)) }
        step.items += linked.items
        linked.countedSpaces.formUnion(freed.keys)
      }
      linked.items.append(item)
      if names.inode.directories.count > 1 { self.linkedFiles[file] = linked }
    }
    if step.freed.isEmpty { return }
    self.shortage.subtract(step.freed)
    self.steps.append(step)
  }

  /// The space that is freed when an inode loses one name in each of some directories.
  private func freed(
    of inode: DeletableInode, _ directories: [FileID], isOpen: Bool
  ) async throws(FilesystemError) -> Freed {
    var remaining: [FileID] = inode.directories
    for directory in directories {
      if let index = remaining.firstIndex(of: directory) { remaining.remove(at: index) }
    }
    // An open file keeps its space after it has lost its last name.
    if remaining.isEmpty, isOpen { return [:] }
    var freed: Freed = remaining.isEmpty ? [.disk: inode.diskByteCount] : [:]
    let growth = try await self.maker.askMember { member throws(SectorError) in
      try await member.quotas.quotaGrowth(of: inode, keepingNamesIn: remaining)
    }
    for (scope, count) in growth where count < 0 { freed[.quota(scope)] = count.magnitude }
    return freed
  }

  /// All inodes of an item; nil if the item must stay, is damaged, or cannot be examined in time.
  private mutating func contents(of item: OldestTrashItems.Item) async -> [FileID: Names]? {
    var contents: [FileID: Names] = [:]
    let isDeletable = try? await self.collect(
      item.entry, in: item.directory.fileID, self.writerAccess(to: item), into: &contents, depth: 0)
    return isDeletable == true ? contents : nil
  }

  /// The writer's access in the directory of an item; nil if the item is closed to the writer.
  private func writerAccess(to item: OldestTrashItems.Item) async -> PathAccess? {
    guard let access = item.writerAccess, let writer = self.request.writer else { return nil }
    let isOpen: Bool? = try? await self.filesystem.reading(item.directory, as: .principal(writer)) {
      edit throws(FilesystemError) in
      try await KeptAccess(self.filesystem, for: .principal(writer)).isOpen(
        item.entry, in: item.directory, access, &edit)
    }
    return isOpen == true ? access : nil
  }

  /// Adds an entry with everything below it. Returns whether all of that may be deleted.
  ///
  /// - Parameter access: the writer's access in the directory; nil if the writer may not change it.
  private mutating func collect(
    _ entry: DirectoryEntry, in directory: FileID, _ access: PathAccess?, into contents: inout [FileID: Names],
    depth: Int
  ) async throws(FilesystemError) -> Bool {
    if self.request.protectedFiles.contains(entry.fileID) {
      self.hasSkippedProtectedItem = true
      return false
    }
    guard .now < self.deadline, depth < EvictionSearch.depthMax, contents.count < Self.inodesPerItemMax,
      entry.type != .credential, let record = try await self.filesystem.newestRecord(entry.fileID)
    else { return false }
    contents[entry.fileID, default: Names(inode: DeletableInode(record))].directories.append(directory)
    if access == nil { contents[entry.fileID]?.isRemovableByWriter = false }
    guard entry.type == .directory else { return true }
    var inside: PathAccess?
    if let access, let writer = self.request.writer,
      access.permitsEntering(record.attributes.part, with: .write, for: .principal(writer))
    {
      inside = access.entering(record.attributes.part, for: .principal(writer))
    }
    var scan = DirectoryScan(try await self.filesystem.state(of: entry))
    guard scan.directory.key != nil else { return false }
    while let page = try await self.filesystem.nextPage(of: &scan) {
      for child in page.entries {
        guard try await self.collect(child, in: entry.fileID, inside, into: &contents, depth: depth + 1) else {
          return false
        }
      }
    }
    return true
  }
}
