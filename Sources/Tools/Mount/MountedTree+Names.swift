// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

extension MountedTree {
  /// Looks up a name for the kernel: in the cache if possible, otherwise in the domain.
  func lookUp(_ place: EntryName) async throws -> FUSEEntry {
    if let node = self.state.withLock({ $0.nodes.node(at: place) }) { await self.waitForWrites(node) }
    do {
      let leased: FileInfo?? = self.leasedInfo(at: place)
      self.prefetchIfUseful(place.directory, isNameCached: leased != nil)
      if let leased {
        guard let info = leased else { throw MountErrno(ENOENT) }
        let target: [UInt8]? = info.type == .symbolicLink ? try await self.linkTarget(info, self.path(of: place)) : nil
        if let entry = self.leasedEntry(info, at: place, linkTarget: target) { return entry }
      }
      return try await self.entryFromDomain(at: place)
    } catch {
      if MountErrno(error).errorNumber == ENOENT { self.state.withLock { $0.nodes.removeName(place) } }
      throw error
    }
  }

  /// Looks up a name in the domain.
  private func entryFromDomain(at place: EntryName) async throws -> FUSEEntry {
    let path = try self.path(of: place)
    var asked = ContinuousClock.now
    do {
      var info = try await self.tree.describe(path)
      // The file may have been written through another name.
      if let node = self.state.withLock({ $0.nodes.node(of: info.id) }), self.hasUnflushedWrites(node) {
        await self.waitForWrites(node)
        asked = .now
        info = try await self.tree.describe(path)
      }
      self.withTimedLeases(of: place.directory) { $0.record(info, named: place.name, in: $1, asked: asked) }
      return self.entryForReply(info, at: place, asked: asked, linkTarget: try await self.linkTarget(info, path))
    } catch let error as BlocktreeError where error.reason == .notFound {
      self.withTimedLeases(of: place.directory) { $0.record(nil, named: place.name, in: $1, asked: asked) }
      throw error
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      // The domain refuses hidden and absent names alike. On Unix, a directory that a user may search refuses no
      // lookup, and programs that look upwards for their settings rely on that. A known name must stay, because a disk
      // may be mounted on it.
      guard self.state.withLock({ $0.nodes.node(at: place) }) == nil,
        let directory = try? await self.tree.describe(try self.path(of: place.directory)),
        self.options.ownership.permitsProfile(.execute, of: directory)
      else { throw error }
      throw MountErrno(ENOENT)
    }
  }

  /// Makes the entry of a file, which counts as a lookup by the kernel.
  ///
  /// - Parameter asked: the moment before the name was looked up; also the default for `described`.
  func entryForReply(
    _ info: FileInfo, at place: EntryName, asked: ContinuousClock.Instant, described: ContinuousClock.Instant? = nil,
    linkTarget: [UInt8]? = nil
  ) -> FUSEEntry {
    let attributes = self.attributesForReply(info, linkTarget: linkTarget)
    let node = self.state.withLock {
      let node = $0.nodes.registerLookup(
        info.id, isDirectory: info.type == .directory, mode: attributes.mode,
        byteCount: info.size, linkTarget: linkTarget, at: place)
      $0.nodes.recordAttributes(attributes, of: node)
      $0.nodes.recordIdentity(info)
      return node
    }
    var entry = self.kernelCachePolicy.makeEntry(node, attributes, named: asked, described: described ?? asked)
    self.lend(&entry, info, at: place)
    return entry
  }

  /// Creates a file with `make`, and replies with its entry.
  func makeFileAndReply(_ place: EntryName, _ make: (PathAndFileID) async throws -> FileInfo) async throws -> FUSEReply
  {
    let asked = ContinuousClock.now
    let info = try await self.fetchMissingUnixAttributes(make(try self.path(of: place)), at: place)
    self.cacheChange(of: place, to: info, asked: asked)
    return .entry(self.entryForReply(info, at: place, asked: asked))
  }

  func makeDirectory(_ place: EntryName, mode: UInt32, _ unix: UnixAttributes?) async throws -> FUSEReply {
    let asked = ContinuousClock.now
    let mode = self.modeInDomain(mode, isDirectory: true)
    let reply = try await self.makeFileAndReply(place) {
      let made = try await self.tree.makeDirectory(
        $0, mode: self.modeUntilGroupKnown(mode, in: place.directory), unix: unix)
      return try await self.finishCreation(made, mode: mode, at: place)
    }
    // The new directory is empty.
    if case .entry(let entry) = reply {
      self.withTimedLeases(of: entry.node) {
        $0.record(DirectoryPage(entries: [], nextCursor: nil), after: nil, of: $1, asked: asked)
      }
    }
    return reply
  }

  /// Handles `mknod`: creates a regular file. FIFOs, sockets and devices only work on one machine, so they are refused
  /// unless the mount stores local owners.
  func makeNode(_ place: EntryName, mode: UInt32, _ unix: UnixAttributes?) async throws -> FUSEReply {
    guard unix != nil || [0, S_IFREG].contains(mode & S_IFMT) else { throw MountErrno(EPERM) }
    let mode = self.modeInDomain(mode, isDirectory: false)
    return try await self.makeFileAndReply(place) {
      let made = try await self.tree.makeFile($0, mode: self.modeUntilGroupKnown(mode, in: place.directory), unix: unix)
      return try await self.finishCreation(made, mode: mode, at: place)
    }
  }

  func makeSymbolicLink(_ place: EntryName, to target: [UInt8], _ unix: UnixAttributes?) async throws -> FUSEReply {
    let stored = self.linkTranslator.domainTarget(target)
    guard stored.utf8.count < TreePath.byteCountMax else { throw MountErrno(ENAMETOOLONG) }
    let asked = ContinuousClock.now
    let info = try await self.tree.makeSymbolicLink(try self.path(of: place), to: stored, unix: unix)
    self.cacheChange(of: place, to: info, asked: asked)
    return .entry(
      self.entryForReply(info, at: place, asked: asked, linkTarget: self.linkTranslator.localTarget(stored)))
  }

  func link(_ existing: FUSENode, as place: EntryName) async throws -> FUSEReply {
    await self.waitForWrites(existing)
    return try await self.inheritingFormerAccess(existing, at: place) {
      let path = try self.path(of: existing)
      return try await self.makeFileAndReply(place) { try await self.tree.makeLink($0, to: path) }
    }
  }

  func remove(_ place: EntryName, _ kind: RemovalKind, by thread: UInt32) async throws -> FUSEReply {
    let process: UInt64? = try CallingProgram.id(ofThread: thread)
    await self.registerOpeningsInDomain(place)
    let file = self.file(at: place)
    let asked = ContinuousClock.now
    try await self.tree.remove(try self.path(of: place), kind, for: ProgramRequest(process: process, displaced: file))
    self.rememberAccessForReplacement(place, of: file)
    // The file may have other names, and its link count has changed.
    self.dropFromCache(fileAt: place)
    self.cacheChange(of: place, to: nil, asked: asked)
    self.state.withLock { $0.nodes.removeName(place) }
    return .done
  }

  func rename(_ place: EntryName, to newPlace: EntryName, _ options: FUSERenameOptions, by thread: UInt32) async throws
    -> FUSEReply
  {
    if options.contains(.exchange) { return try await self.exchange(place, with: newPlace) }
    let request: ProgramRequest = .init(
      process: try CallingProgram.id(ofThread: thread), displaced: self.file(at: newPlace))
    await self.registerOpeningsInDomain(newPlace)
    let (node, file) = (self.state.withLock { $0.nodes.node(at: place) }, self.file(at: place))
    self.noteMove(from: place, to: newPlace)
    try await self.inheritingFormerAccess(node, at: newPlace) {
      let asked = ContinuousClock.now
      try await self.pendingRenames.trackRename {
        try await self.tree.rename(
          try self.path(of: place), to: try self.path(of: newPlace), replaces: !options.contains(.noReplace),
          for: request)
        for place in [place, newPlace] { self.dropFromCache(fileAt: place) }
        self.cacheChange(of: place, to: nil, asked: asked)
        self.dropFromCache(name: newPlace)
        self.rememberAccessForReplacement(place, of: file)
        self.state.withLock { $0.nodes.recordRename(place, to: newPlace) }
      }
    }
    return .done
  }

  private func exchange(_ place: EntryName, with other: EntryName) async throws -> FUSEReply {
    self.noteMove(from: place, to: other)
    self.noteMove(from: other, to: place)
    try await self.tree.exchange(try self.path(of: place), with: try self.path(of: other))
    for place in [place, other] {
      self.dropFromCache(fileAt: place)
      self.dropFromCache(name: place)
    }
    self.state.withLock { $0.nodes.recordExchange(place, other) }
    return .done
  }
}
