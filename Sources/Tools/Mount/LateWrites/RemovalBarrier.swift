// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

/// Keeps a file until earlier writes are stored: programs such as `gzip` remove the original after writing a new file.
struct RemovalBarrier<Tree: DomainTree> {
  /// A name or content that a request removes or moves.
  private struct Target {
    let node: FUSENode?
    let file: FileID?
    let place: PathAndFileID
  }

  private let mount: MountedTree<Tree>
  private let thread: UInt32

  init(_ mount: MountedTree<Tree>, thread: UInt32) { (self.mount, self.thread) = (mount, thread) }

  /// Calls `perform` when the request can destroy no source of an unstored write.
  func pass(_ request: FUSERequest, _ perform: () async throws -> FUSEReply) async throws -> FUSEReply {
    let node: FUSENode = request.node
    switch request.operation {
    case .unlink(let name), .rmdir(let name):
      return try await self.remove(self.mount.entryName(name, in: node), perform)
    case .rename(let name, let directory, let newName, let options):
      return try await self.rename(
        self.target(self.mount.entryName(name, in: node)),
        to: self.target(self.mount.entryName(newName, in: directory)),
        exchanges: options.contains(.exchange), perform)
    case .link(let existing, _) where self.mount.options.closesBeforeStoring:
      await self.mount.waitForWrites(existing)
      try self.requireComplete(self.target(existing), replaces: false)
    case .open(let flags, _) where flags & O_TRUNC != 0:
      let target: Target = try self.target(node)
      try await self.wait(toDiscard: target.file)
      return try await self.discarding(target, perform)
    case .setattr(let change):
      if let size = change.size { return try await self.truncate(node, change.handle, to: size, perform) }
    case .create(let name, _, let flags, _)
    where flags & (O_EXCL | O_TRUNC) != 0 && !self.mount.lostWrites.with({ $0.isEmpty }):
      let place: PathAndFileID = try self.mount.path(of: self.mount.entryName(name, in: node))
      return try await self.discarding(Target(node: nil, file: nil, place: place), perform)
    default: break
    }
    return try await perform()
  }

  /// Waits for earlier writes, and throws if the program must keep the file.
  func wait(toDiscard file: FileID?) async throws {
    guard self.mount.options.closesBeforeStoring else { return try await self.waitForOpenFiles(except: file) }
    try await self.mount.storeEverything()
    guard let program = try self.mount.programIfWritesWereLost(self.thread) else { return }
    if let failure = self.mount.lostWrites.with({ $0.failure(ofDiscarding: file, by: program) }) { throw failure }
  }

  /// If `close` waits, only the program's open files can have writes whose result it does not know.
  private func waitForOpenFiles(except file: FileID?) async throws {
    guard self.thread != 0 else { return }
    let openings: [MountedTree<Tree>.Opening] = self.mount.state.withLock { state in
      state.files.all.filter { $0.writes.hasWritesOrFailure && state.nodes.file($0.file.node) != file }
    }
    for opening in openings where opening.isOpenedByProcess(of: self.thread) {
      await opening.writes.waitForWrites()
      try Task.checkCancellation()
      if let failure = await opening.writes.unreportedFailure { throw MountErrno(late: failure) }
    }
  }

  private func remove(_ name: NodeTable.EntryName, _ perform: () async throws -> FUSEReply) async throws -> FUSEReply {
    let target: Target = try self.target(name)
    do { try await self.wait(toDiscard: target.file) } catch let refusal as MountErrno {
      guard try await self.isOwnLockFile(target) else { throw refusal }
    }
    return try await self.discarding(target) {
      if let file = target.file,
        self.mount.lostWrites.with({ $0.failure(ofNameless: file, at: target.place.path) }) != nil
      {
        self.mount.state.withLock { $0.nodes.removeName(name) }
        return .done
      }
      let reply: FUSEReply = try await perform()
      guard let node = target.node, !Task.isCancelled else { return reply }
      for opening in self.mount.state.withLock({
        $0.files.latestInfo(node)?.linkCount == 1 ? $0.files.all(of: node) : []
      }) {
        opening.writers?.recordRemoval(by: CallingProgram(thread: self.thread))
      }
      return reply
    }
  }

  private func isOwnLockFile(_ target: Target) async throws -> Bool {
    guard let node = target.node, let file = target.file,
      let program = try self.mount.programIfWritesWereLost(self.thread),
      self.mount.lostWrites.with({ $0.lockFiles.creator(of: file) }) == program
    else { return false }
    // Another client may have written to it.
    return try await self.mount.describe(node).size == 0
  }

  private func truncate(
    _ node: FUSENode, _ handle: FUSEHandle?, to size: UInt64, _ perform: () async throws -> FUSEReply
  ) async throws -> FUSEReply {
    let target: Target = try self.target(node)
    await self.mount.waitForWrites(node)
    let present: UInt64 = self.mount.state.withLock { $0.files.latestInfo(node)?.size } ?? .max
    if size < present {
      do { try await self.wait(toDiscard: target.file) } catch let refusal as MountErrno {
        if size == 0, let handle { try self.mount.opening(handle).formerContent?.refuseSave(refusal) }
        throw refusal
      }
    }
    if size == 0 { return try await self.discarding(target, perform) }
    let program: CallingProgram? = try self.mount.programIfWritesWereLost(self.thread)
    let reply: FUSEReply = try await perform()
    if let program, let file = target.file {
      self.mount.lostWrites.with { $0.recordChange(of: size..<UInt64.max, in: file, by: program) }
    }
    return reply
  }

  private func rename(
    _ source: Target, to target: Target, exchanges: Bool, _ perform: () async throws -> FUSEReply
  ) async throws -> FUSEReply {
    // The kernel has just looked up the new name.
    let replaces: Bool = target.node != nil
    if replaces { try await self.wait(toDiscard: target.file) }
    try self.requireComplete(source, replaces: replaces)
    if exchanges { try self.requireComplete(target, replaces: true) }
    let reply: FUSEReply = try await exchanges ? perform() : self.discarding(target, perform)
    self.mount.lostWrites.with { $0.recordRename(source.place.path, to: target.place, exchanges: exchanges) }
    return reply
  }

  private func requireComplete(_ source: Target, replaces: Bool) throws {
    let failure: MountErrno? = self.mount.lostWrites.with {
      $0.failure(ofNaming: source.file, at: source.place, replaces: replaces)
    }
    if let failure { throw failure }
  }

  private func discarding(_ target: Target, _ perform: () async throws -> FUSEReply) async throws -> FUSEReply {
    let program: CallingProgram? = try self.mount.programIfWritesWereLost(self.thread)
    let reply: FUSEReply = try await perform()
    if let program {
      self.mount.lostWrites.with { $0.recordDiscard(of: target.file, at: target.place.path, by: program) }
    }
    return reply
  }

  private func target(_ node: FUSENode) throws -> Target {
    Target(node: node, file: self.mount.state.withLock { $0.nodes.file(node) }, place: try self.mount.path(of: node))
  }

  private func target(_ name: NodeTable.EntryName) throws -> Target {
    let node: FUSENode? = self.mount.state.withLock { $0.nodes.node(at: name) }
    return Target(node: node, file: self.mount.file(at: name), place: try self.mount.path(of: name))
  }
}
