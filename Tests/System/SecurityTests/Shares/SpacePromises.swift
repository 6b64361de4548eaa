// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import TestSupport
import Testing

/// Files never take space that no user can free.
struct SpacePromises {
  let world: ShareWorld

  /// Sometimes restarts the node first.
  func awaitHandovers() async throws {
    let world = self.world
    if world.chance(4) {
      world.log.append("the node restarts")
      world.count(.handoverRestarted)
      try await world.restart()
    }
    try await eventually("the handovers end") {
      try await world.owner.tasks(at: world.root).allSatisfy { $0.kind != .handover || $0.isOver }
    }
  }

  /// Ends a share, and runs random commands without waiting for its task.
  ///
  /// The commands depend on how far the task has got, so a seed may not repeat a failure here. Use the printed log.
  func raceHandover(in tree: inout SharedTree) async throws {
    let world = self.world
    guard let folder = tree.directories.first(where: { $0.info.share != nil }), let manager = folder.info.share?.manager
    else { return }
    var command = ShareCommand(manager, .end, folder.path)
    for _ in 0..<4 {
      if try await world.succeeds({ try await command.run(in: world) }) {
        try await tree.update(after: command, in: world)
      }
      // The task only takes rights away, so a tree from before it gives an upper bound.
      for file in tree.files where file.share?.people.isAutomatic == true {
        world.count(.handoverRaced)
        for person in ShareWorld.people where !file.mayRead(person, on: person + "@laptop") {
          try await world.require(!world.reads(file, world.client(person)), .handover, "\(person) reads \(file.path)")
        }
      }
      command = ShareCommandSource(world: world).next(in: tree)
    }
    try await self.awaitHandovers()
    try await tree.update(after: nil, in: world)
    for file in tree.files where file.share?.people.isAutomatic == true {
      try await AccessPromises(world: world).check(file, in: tree)
    }
  }

  /// Deletes all files, without changing any rights. An item that no user can delete must expire.
  func freeAll(in tree: SharedTree) async throws {
    let world = self.world
    for entry in tree.items + tree.files {
      var isFreed = false
      for person in ShareWorld.people + [ShareWorld.rootOwner]
      where !isFreed && tree.parent(of: entry.path)?.mayRemoveFiles(person) == true {
        isFreed = try await world.succeeds { try await world.client(person).removeLeavingVersions(entry.path, .any) }
      }
      world.count(entry.trash == nil ? .fileFreed : isFreed ? .itemFreed : .itemLeftToExpire)
      let expires = entry.trash.map { $0.keptUntil.seconds - $0.removed.seconds <= 86_400 } ?? false
      try world.require(isFreed || expires, .deadEnd, entry.path)
    }
  }
}
