// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import TestSupport
import Testing

/// A kept item vanishes only by a command, by expiry, by thinning, or for a user's write. Nothing expires in a history.
struct VanishingPromises {
  typealias Entry = SharedTree.Entry

  let world: ShareWorld

  func check(_ step: ShareStep) throws {
    let command = step.command
    for item in Self.vanished(from: step.before, to: step.after) where item.path != command.path {
      // The items of a deleted directory are in the trash with it.
      guard let place = step.before.parent(of: item.path), !step.after.names(of: place).isEmpty else { continue }
      let namesakes = step.before.items.filter { Self.areNamesakes($0, item) }
      let original = "\(place.path)/\(item.trash?.originalName ?? "")"
      let isDeletedWithFile =
        command.action == .delete && (command.path == original || namesakes.contains { $0.path == command.path })
      // `checkBurst` knows the authors, and so which versions may go.
      let isInBurst = command.displacedPath == original && namesakes.count >= 8
      let mayGo = step.succeeded && item.trash?.kind == .version && (isDeletedWithFile || isInBurst)
      try self.world.require(mayGo, .vanishing, item.path)
    }
  }

  /// Saves one file so often that its versions are thinned out.
  func checkBurst(in tree: inout SharedTree) async throws {
    let world = self.world
    let folder = world.pick(tree.directories.filter { ShareWorld.people.count(where: $0.mayWrite) > 1 })
    let (path, writers) = (folder.path + "/burst", ShareWorld.people.filter(folder.mayWrite).prefix(2))
    var saves: [(file: FileID, author: String)] = []
    for number in UInt8(0)..<13 {
      let author = world.pick(Array(writers))
      world.log.append("\(author) saves \(path)")
      saves.append((try await world.client(author).write([number], to: path, mode: 0o666).id, author))
    }
    let before = tree
    try await tree.update(after: nil, in: world)
    try self.requireAllKept(from: before, to: tree)
    for (number, (save, next)) in zip(saves, saves.dropFirst()).enumerated() {
      let isKept = tree.items.contains { $0.info.id == save.file }
      world.count(.versionThinned, if: !isKept)
      world.count(.colleaguesVersionKept, if: number >= 8 && save.author != next.author)
      try world.require(isKept || save.author == next.author, .vanishing, "save \(number) of \(path)")
    }
  }

  /// Ends a share whose files fit its manager's quota only without the manager's trash.
  func checkHandoverWithoutRoom(in tree: inout SharedTree) async throws {
    let (world, folder) = (self.world, self.world.root + "/full")
    let manager = world.pick(ShareWorld.people)
    let member = world.pick(ShareWorld.people.filter { $0 != manager })
    world.log.append("\(manager) ends the share \(folder), and has no room for the file of \(member)")
    try await world.client(manager).makeDirectory(folder, mode: 0o700)
    _ = try await world.client(manager, mayBeLogin: false).share(folder, with: [member])
    try await world.client(manager).write([UInt8](repeating: 1, count: 500_000), to: folder + "/old")
    try await world.client(manager).discard(folder + "/old")
    try await world.client(member).write([UInt8](repeating: 1, count: 400_000), to: folder + "/film")
    try await tree.update(after: nil, in: world)
    let before = tree
    try await self.withFullQuota(.owner(manager)) {
      _ = try await world.client(manager, mayBeLogin: false).endShare(folder)
      try await eventually("the handover meets the quota") {
        let tasks = try await world.owner.tasks(at: folder).filter { $0.kind == .handover }
        return !tasks.isEmpty && tasks.allSatisfy(\.isOver)
      }
      try await tree.update(after: nil, in: world)
    }
    world.count(.handoverWithoutRoom)
    try self.requireAllKept(from: before, to: tree)
    try await eventually("the handover ends") { try await world.owner.stat(folder + "/film").owner == manager }
    try await tree.update(after: nil, in: world)
  }

  /// Appends to a file until the quota of the whole tree refuses it, as a program in a mount does.
  func checkWritesAtQuota(in tree: inout SharedTree) async throws {
    let (world, items) = (self.world, tree.items)
    let writer = world.pick(ShareWorld.people) { user in items.contains { $0.info.owner != user } }
    let (path, sector) = (world.root + "/log", [UInt8](repeating: 1, count: 4_096))
    world.log.append("\(writer) appends to \(path) at a full quota")
    try await world.client(writer).write(sector, to: path)
    try await self.withFullQuota(.directory(world.root)) {
      var isRefused = false
      while !isRefused {
        let before = tree
        do {
          try await world.client(writer).writeBytes(sector, to: path, .append)
        } catch let error as BlocktreeError where error.reason == .limitReached {
          world.count(.writeRefused, if: !tree.items.isEmpty)
          isRefused = true
        }
        try await tree.update(after: nil, in: world)
        for item in Self.vanished(from: before, to: tree) {
          let isOwn = item.info.owner == writer
          world.count(isOwn ? .ownItemDisplaced : .foreignItemDisplaced)
          let mayGo = isOwn || before.parent(of: item.path)?.mayRemoveFiles(writer) == true
          try world.require(mayGo && !isRefused, .vanishing, "the write has displaced \(item.path)")
        }
      }
    }
  }

  private func withFullQuota(_ scope: SpaceLimit.Scope, _ body: () async throws -> Void) async throws {
    let cluster = self.world.owner.cluster
    func set(_ limit: UInt64?) async throws {
      switch scope {
      case .directory(let path): try await cluster.setSpaceLimit(below: path, to: limit)
      case .owner(let path): try await cluster.setSpaceLimit(ofOwner: path, to: limit)
      }
    }
    try await set(1 << 40)
    try await eventually("the quota applies") { try await !cluster.spaceLimits().contains(where: \.isCounting) }
    try await set(#require(try await cluster.spaceLimits().first { $0.scope == scope }).usedByteCount)
    do { try await body() } catch {
      // The next history must not meet this quota.
      try await set(nil)
      throw error
    }
    try await set(nil)
  }

  private func requireAllKept(from before: SharedTree, to after: SharedTree) throws {
    let lost = Self.vanished(from: before, to: after)
    try self.world.require(lost.isEmpty, .vanishing, lost.map(\.path).joined(separator: ", "))
  }

  /// An item can move, and a removed file can become a version. So only its inode identifies it.
  private static func vanished(from before: SharedTree, to after: SharedTree) -> [Entry] {
    let files = Set(after.items.map(\.info.id))
    return before.items.filter { !files.contains($0.info.id) }
  }

  private static func areNamesakes(_ one: Entry, _ other: Entry) -> Bool {
    one.trash?.originalName == other.trash?.originalName
      && one.path.split(separator: "/").dropLast() == other.path.split(separator: "/").dropLast()
  }
}
