// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

extension MountedTree {
  func openDirectory(_ node: FUSENode, by thread: UInt32) async throws -> FUSEReply {
    // Removing a directory after copying it lists it again, and would then find names that were not copied.
    if self.timedLeases != nil, [.mover, .copier].contains(CallingProgram(thread: thread).role) {
      self.withTimedLeases(of: node) { $0.forgetContents(of: $1) }
    }
    // List the directory now, so that opening it fails without permission. Most directories fit into one page.
    let names: OpenDirectoryListing
    do { names = try await self.startListing(of: node) } catch let error as BlocktreeError
      where error.reason == .notFound && thread != 0
    {
      // After a new lookup, only a program that is inside the directory reaches it again.
      if self.state.withLock({ $0.openRetries.canRetry(thread) }) { throw MountErrno(ESTALE) }
      guard try await self.attributesIfRemoved(ofMissingDirectory: node) != nil else { throw error }
      names = OpenDirectoryListing([])
    }
    let handle = self.state.withLock { $0.nextHandle() }
    self.state.withLock { $0.directoryNodes[handle] = node }
    self.storeListing(names, handle, isNew: true)
    return .opened(FUSEOpenReply(handle))
  }

  /// The attributes of a directory that the domain no longer finds. Nil if it must not look empty, because its files
  /// may still exist: a sealed tree loses renamed directories, and a directory that is taken back gets another id.
  func attributesIfRemoved(ofMissingDirectory node: FUSENode) async throws -> FUSEAttributes? {
    let (id, last) = self.state.withLock { ($0.nodes.file(node), $0.nodes.lastAttributes(ofDirectory: node)) }
    guard !self.options.decryptsLocally, var attributes = last else { return nil }
    do {
      let successor = try await self.tree.describe(PathAndFileID(try self.path(of: node).path))
      guard successor.id.generation == id?.generation else { return nil }
    } catch let error as BlocktreeError where [.notFound, .notDirectory].contains(error.reason) {
      // No other file has its path.
    }
    (attributes.linkCount, attributes.size, attributes.blockCount) = (0, 0, 0)
    return attributes
  }

  /// Stores the listing of an open directory, replacing the previous one; nil when it is closed.
  func storeListing(_ names: OpenDirectoryListing?, _ handle: FUSEHandle, isNew: Bool = false) {
    self.cacheMemoryUsage.add(
      self.state.withLock { state in
        // The directory may have been closed meanwhile.
        guard isNew || state.directories[handle] != nil else { return 0 }
        defer { state.directories[handle] = names }
        return (names?.byteCount ?? 0) - (state.directories[handle]?.byteCount ?? 0)
      })
  }

  private func add(_ page: DirectoryPage, after cursor: [UInt8], _ handle: FUSEHandle) throws {
    let isFull = self.cacheMemoryUsage.isFull
    self.cacheMemoryUsage.add(
      try self.state.withLock { state in
        let former = state.directories[handle]?.byteCount ?? 0
        try state.directories[handle]?.add(page, after: cursor)
        if isFull { state.directories[handle]?.dropDeliveredNames() }
        return (state.directories[handle]?.byteCount ?? 0) - former
      })
  }

  private func startListing(of node: FUSENode) async throws -> OpenDirectoryListing {
    if let directory = self.reference(to: node),
      let entries = self.cache.with({ $0.entries(of: directory, at: $1) })
    {
      return OpenDirectoryListing(self.tree.deferredChanges.map { entries.map($0.shown) } ?? entries)
    }
    return OpenDirectoryListing(try await self.listPage(of: node))
  }

  func listPage(of node: FUSENode, after cursor: [UInt8]? = nil) async throws -> DirectoryPage {
    let moment = ContinuousClock.now
    let page = try await self.tree.list(
      try self.path(of: node), after: cursor, includesInfo: self.kernelCachePolicy.allowsCaching)
    self.withTimedLeases(of: node) { $0.record(page, after: cursor, of: $1, asked: moment) }
    return page
  }

  /// - Parameter offset: number of entries already returned: the directory itself, its parent, and then the names.
  func list(
    _ node: FUSENode, _ handle: FUSEHandle, from offset: UInt64, _ form: FUSEDirectoryListing.Options
  ) async throws -> FUSEReply {
    let start = Int(clamping: offset) - 2
    let former = try self.names(handle)
    if offset == 0, former.wasRead {
      self.storeListing(try await self.startListing(of: node), handle)
    } else if former.entriesUnlessDropped(from: max(start, 0)) == nil {
      // The program goes back to names that this mount has dropped to save memory. Request them again, because the
      // cache would return them in another order.
      self.storeListing(OpenDirectoryListing(try await self.listPage(of: node)), handle)
    }
    self.state.withLock { $0.directories[handle]?.wasRead = true }
    var listing = FUSEDirectoryListing(form)
    var position = offset
    for (name, number) in self.dotEntries(of: node).dropFirst(Int(clamping: offset)) {
      position += 1
      guard listing.append(name: Array(name.utf8), inode: number, mode: S_IFDIR, offset: position) else {
        return .directory(listing)
      }
    }
    while true {
      let names = try self.names(handle)
      for entry in names.entriesUnlessDropped(from: Int(clamping: position - 2)) ?? [] {
        position += 1
        let inode: UInt64 = self.state.withLock { $0.nodes.inodeNumber(of: entry.id) }
        let isAdded = listing.append(
          name: LocalNameEncoding.bytes(entry.name), inode: inode, mode: self.typeBits(of: entry),
          offset: position
        ) { self.cacheableEntry(entry, in: node) }
        guard isAdded else { return .directory(listing) }
      }
      guard let cursor = names.nextPageCursor else { return .directory(listing) }
      // Entries that the kernel may cache must reach it now, before a recall can overtake them.
      if self.kernelLeases != nil, !listing.nodes.isEmpty { return .directory(listing) }
      try self.add(try await self.listPage(of: node, after: cursor), after: cursor, handle)
    }
  }

  /// The entry that the kernel may cache for a listed name, which saves a lookup; nil if it would be useless or wrong.
  private func cacheableEntry(_ listed: DirectoryEntry, in directory: FUSENode) -> FUSEEntry? {
    // Programs such as `git status` list a directory just after they have looked up its names.
    if self.kernelLeases?.hasJustLentName(of: listed.id) == true { return nil }
    guard self.kernelCachePolicy.allowsCaching || self.kernelLeases != nil, let name = try? PathComponent(listed.name)
    else { return nil }
    let place = EntryName(directory, name)
    // This mount may have changed the name since it was listed.
    return (self.leasedInfo(at: place) ?? nil).flatMap { self.leasedEntry($0, at: place) }
  }

  private func dotEntries(of node: FUSENode) -> [(String, number: UInt64)] {
    let (own, above) = self.state.withLock { state in
      (state.nodes.file(node), state.nodes.entryName(of: node).flatMap { state.nodes.file($0.directory) })
    }
    // Only the mounted directory and its parent have no known number. Programs that need it ask for the attributes. Do
    // not use zero, which would hide the name.
    return [(".", own?.inodeNumber ?? .max), ("..", above?.inodeNumber ?? .max)]
  }

  private func names(_ handle: FUSEHandle) throws(MountErrno) -> OpenDirectoryListing {
    guard let names = self.state.withLock({ $0.directories[handle] }) else { throw MountErrno(EBADF) }
    return names
  }
}
