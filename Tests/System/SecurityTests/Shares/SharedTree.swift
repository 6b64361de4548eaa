// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// A snapshot of a tree with shared folders, and the rights that the manual promises in it.
struct SharedTree {
  struct Entry {
    let path: String
    let info: FileInfo
    var trash: TrashItem?
    /// The innermost share at or above the entry.
    var share: (folder: FileID, people: FolderShare)?
    /// Outside shares: the people who may pass all directories above.
    var passers = ShareWorld.people + [ShareWorld.rootOwner]

    var isDirectory: Bool { self.info.type == .directory }
    /// Whether the access list covers the owner. In a share, that does not count for the owner.
    var hasDormantGrant: Bool { self.info.access.contains { Self.covers($0.path, self.info.owner) } }
    var hasDormantKey: Bool { self.info.readcaps.contains { Self.covers($0, self.info.owner) } }

    func isWithin(_ path: String) -> Bool { self.path == path || self.path.hasPrefix(path + "/") }
    func isShareWriter(_ person: String) -> Bool { self.membershipGives(2, to: person) }
    func mayRemoveFiles(_ person: String) -> Bool { self.gives(3, to: person) }

    func mayRead(_ person: String) -> Bool { self.mayRead(person, on: nil) }

    /// Also counts the keys of one of the person's devices. A login uses no keys.
    func mayRead(_ person: String, on device: String?) -> Bool {
      self.gives(4, to: person) || person == ShareWorld.rootOwner
        || device != person + "@web" && self.info.readcaps.contains { $0 == person || $0 == device }
          && (self.share == nil || person != self.info.owner)
    }

    /// For a directory: whether the person may add files.
    func mayWrite(_ person: String) -> Bool {
      guard self.isDirectory, self.share == nil else { return self.gives(2, to: person) }
      return self.gives(3, to: person) && self.passers.contains(person)
    }

    /// A device can hold a key, but its entry in an access list has no effect.
    func hasGrantOrKey(for person: String) -> Bool {
      let grantees = self.info.access.map(\.path).filter { !$0.contains("@") }
      return (grantees + self.info.readcaps).contains { Self.covers($0, person) }
    }

    /// Whether a path names the person, one of the person's devices, or one of the person's groups.
    static func covers(_ path: String, _ person: String) -> Bool {
      path == person || path == "/" || person.hasPrefix(path + "/") || path.hasPrefix(person + "@")
    }

    private func membershipGives(_ bits: UInt8, to person: String) -> Bool {
      guard let share = self.share?.people else { return false }
      return share.manager == person || share.members.contains { $0.person == person && ($0.mayWrite || bits & 2 == 0) }
    }

    func gives(_ bits: UInt8, to person: String) -> Bool {
      if self.membershipGives(bits, to: person) { return true }
      if self.share != nil, self.isDirectory { return false }
      let mode = self.share == nil ? self.info.mode.rawValue : 0
      let isOpen = self.share == nil && self.passers.contains(person)
      if person == self.info.owner { return UInt8(mode >> 6 & 7) & bits == bits }
      if let own = self.info.access.first(where: { $0.path == person }) { return own.permission & bits == bits }
      let lines =
        [(self.info.group, UInt8(mode >> 3 & 7))] + self.info.access.filter(\.isGroup).map { ($0.path, $0.permission) }
      let groups = lines.filter { Self.covers($0.0, person) }
      if groups.isEmpty { return isOpen && UInt8(mode & 7) & bits == bits }
      return groups.contains { (isOpen || $0.0 != "/") && $0.1 & bits == bits }
    }
  }

  /// The present files and directories. The root is the first.
  private(set) var entries: [Entry] = []
  /// The items in the trash of these directories, the oldest first.
  private(set) var items: [Entry] = []
  private var listings: [FileID: [DirectoryEntry]] = [:]

  var files: [Entry] { self.entries.filter { !$0.isDirectory } }
  var directories: [Entry] { self.entries.filter(\.isDirectory) }

  subscript(path: String) -> Entry? { self.entries.first { $0.path == path } ?? self.items.first { $0.path == path } }

  func parent(of path: String) -> Entry? { path.lastIndex(of: "/").flatMap { self[String(path[..<$0])] } }
  func names(of file: Entry) -> [Entry] { self.entries.filter { $0.info.id == file.info.id } }
  func subtree(_ top: Entry) -> [Entry] { [top] + self.entries.filter { $0.path != top.path && $0.isWithin(top.path) } }

  /// Whether a subtree is free of hard links and nested shares, which have rules of their own.
  func isPlain(_ top: Entry) -> Bool {
    self.subtree(top).allSatisfy { $0.share?.folder == top.share?.folder && ($0.isDirectory || $0.info.linkCount == 1) }
  }

  /// Lists the directories again that a command can affect; all without a command.
  mutating func update(after command: ShareCommand?, in world: ShareWorld) async throws {
    let (all, paths) = (self.entries + self.items, command?.paths ?? [])
    let changed = Set(all.filter { paths.contains(where: $0.isWithin) }.map(\.info.id))
    var mayHaveItems = command?.displacedPath.flatMap { self[$0] } != nil
    for path in paths + all.filter({ changed.contains($0.info.id) }).map(\.path) {
      let outdated = self.parent(of: path).flatMap { self.listings.removeValue(forKey: $0.info.id) }
      if outdated?.contains(where: { $0.trash != nil }) == true { mayHaveItems = true }
    }
    if command == nil { (self.listings, mayHaveItems) = ([:], !self.entries.isEmpty) }
    var queue = Array(self.entries.prefix(1))
    if queue.isEmpty { queue = [Entry(path: world.root, info: try await world.owner.stat(world.root))] }
    (self.entries, self.items) = (queue, [])
    while let directory = queue.popLast() {
      for listed in try await self.listing(of: directory, withItems: mayHaveItems, in: world) {
        let path = "\(directory.path)/\(listed.name)"
        let info = if let info = listed.info { info } else { try await world.owner.stat(path) }
        let entry = Entry(
          path: path, info: info, trash: listed.trash, share: info.share.map { (info.id, $0) } ?? directory.share,
          passers: directory.passers.filter { directory.gives(1, to: $0) })
        if entry.trash == nil { self.entries.append(entry) } else { self.items.append(entry) }
        if entry.trash == nil, entry.isDirectory { queue.append(entry) }
      }
    }
    self.entries.sort { $0.path < $1.path }
    self.items.sort { $0.trash?.removed.nanoseconds ?? 0 < $1.trash?.removed.nanoseconds ?? 0 }
  }

  private mutating func listing(of directory: Entry, withItems: Bool, in world: ShareWorld) async throws
    -> [DirectoryEntry]
  {
    if let cached = self.listings[directory.info.id] { return cached }
    var listing = withItems ? try await world.sealedRoot.trash(of: directory.path) : []
    for try await entry in world.owner.list(directory.path, includesInfo: true) { listing.append(entry) }
    self.listings[directory.info.id] = listing
    return listing
  }
}
