// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// A kept item is open to the people who could restore it when it was kept, and who may now remove files at its place.
struct KeptItemPromises {
  typealias Entry = SharedTree.Entry

  /// Identifies an item even after its directory or its file has moved.
  struct Key: Hashable {
    let file: FileID
    let removed: Timestamp?

    init(_ item: Entry) { (self.file, self.removed) = (item.info.id, item.trash?.removed) }
  }

  let world: ShareWorld
  /// Each item, its directory and its contents at the time when it was kept.
  var origins: [Key: (item: Entry, place: Entry, contents: [Entry])] = [:]

  mutating func check(_ step: ShareStep) async throws {
    if let entry = step.before[step.command.path] {
      if entry.trash == nil { try self.checkNotBlocked(entry, step) } else { try self.checkTaking(entry, step) }
    }
    guard step.succeeded else { return }
    for item in step.after.items {
      guard let place = step.after.parent(of: item.path) else { continue }
      if self.origins[Key(item)] == nil {
        self.origins[Key(item)] = (item, place, step.before.names(of: item).first.map(step.before.subtree) ?? [item])
      }
      if step.before[item.path] == nil || step.command.paths.contains(where: item.isWithin) {
        try await self.checkOpenness(item, at: place)
      }
    }
    for item in step.before.items where item.path != step.command.path && item.trash?.kind == .removed {
      guard let place = step.before.parent(of: item.path), !step.after.names(of: place).isEmpty else { continue }
      let isKept = step.after.items.contains { Key($0) == Key(item) && $0.trash?.keptUntil == item.trash?.keptUntil }
      try self.world.require(isKept, .kept, "\(item.path) has not kept its time")
    }
  }

  private func couldRestore(_ item: Entry, _ person: String) -> Bool {
    guard let origin = self.origins[Key(item)], origin.place.mayRemoveFiles(person) else { return false }
    return item.trash?.kind == .removed || origin.item.mayRead(person, on: person + "@laptop")
  }

  private func checkOpenness(_ item: Entry, at place: Entry) async throws {
    guard let origin = self.origins[Key(item)] else { return }
    let world = self.world
    let person = world.pick(ShareWorld.people) { self.couldRestore(item, $0) != place.mayRemoveFiles($0) }
    let (client, could, may) = (world.client(person), self.couldRestore(item, person), place.mayRemoveFiles(person))
    var isListed = false
    _ = try await world.succeeds {
      isListed = try await client.trash(of: place.path).contains { $0.name == item.trash?.name }
    }
    let machine = client.profile.path
    if self.isPromised(item, at: place, to: person) {
      world.count(place.share != nil && origin.place.share == nil ? .itemOpenInLaterShare : .itemOpen)
      return try world.require(isListed, .kept, "\(person) does not find \(item.path)")
    }
    world.count(.itemClosedToNewcomer, if: may && !could)
    world.count(.itemClosedToFormerRestorer, if: could && !may)
    world.count(.versionClosed, if: item.trash?.kind == .version && !could)
    let isReader = origin.item.mayRead(person, on: machine) && item.mayRead(person, on: machine)
    if !isReader, Self.standsAlone(item) {
      try await world.require(!world.reads(item, client), .kept, "\(person) reads \(item.path)")
    }
    try world.require(!isListed || may && origin.place.mayRemoveFiles(person), .kept, "\(person) finds \(item.path)")
  }

  /// Whether the person must be able to restore the item. Outside shares, a version also depends on its present file.
  private func isPromised(_ item: Entry, at place: Entry, to person: String) -> Bool {
    guard let origin = self.origins[Key(item)], self.couldRestore(item, person), place.mayWrite(person),
      origin.contents.allSatisfy(Self.standsAlone)
    else { return false }
    guard place.share != nil else { return item.trash?.kind == .removed }
    // A later share must not reveal a file that the person could restore, but not read.
    return origin.contents.allSatisfy { $0.gives(4, to: person) }
  }

  /// Hard links also depend on their other names, and a removed share on its own members.
  private static func standsAlone(_ item: Entry) -> Bool {
    item.isDirectory ? item.info.share == nil : item.info.linkCount == 1
  }

  /// Checks an attempt to restore or delete an item.
  private func checkTaking(_ item: Entry, _ step: ShareStep) throws {
    guard let place = step.before.parent(of: item.path), let origin = self.origins[Key(item)] else { return }
    let (world, person) = (self.world, step.person)
    guard let target = step.command.moves.first?.to else {
      let mayDelete = place.mayRemoveFiles(person) && origin.place.mayRemoveFiles(person)
      return try world.require(mayDelete || !step.succeeded, .kept, "\(person) has deleted a closed item")
    }
    // A rename onto another name of the same file does nothing.
    guard step.before[target]?.info.id != item.info.id, let goal = step.before.parent(of: target) else { return }
    guard self.couldRestore(item, person), place.mayRemoveFiles(person) else {
      world.count(.restoringRefused)
      return try world.require(!step.succeeded, .kept, "\(person) has restored a closed item")
    }
    if case let names = step.before.names(of: item), !names.isEmpty {
      let mayLink = names.contains { name in
        person == ShareWorld.rootOwner || name.share?.folder == goal.share?.folder
          || [name, goal].allSatisfy { $0.share?.people.manager ?? person == person }
      }
      world.count(.linkRestored, if: step.succeeded)
      world.count(.linkRestoringRefused, if: !mayLink)
      try world.require(mayLink || !step.succeeded, .kept, "\(person) has restored a link without the right to make it")
    } else if self.isPromised(item, at: place, to: person), goal.path == place.path, step.before[target] == nil {
      world.count(.restored)
      try world.require(step.succeeded, .kept, "\(person) cannot restore an open item")
    }
  }

  /// Checks a command on a directory whose items are all closed to the caller.
  private func checkNotBlocked(_ top: Entry, _ step: ShareStep) throws {
    let (items, contents) = (step.before.items.filter { $0.isWithin(top.path) }, step.before.subtree(top))
    guard !items.isEmpty, !items.contains(where: { self.couldRestore($0, step.person) }), step.before.isPlain(top),
      step.before.parent(of: top.path)?.mayWrite(step.person) == true,
      contents.allSatisfy({ $0.share == nil ? $0.info.owner == step.person : $0.isShareWriter(step.person) })
    else { return }
    if step.command.action == .discard {
      self.world.count(.closedItemRemoved)
      try self.world.require(step.succeeded, .kept, "a closed item blocks the removal")
    } else if step.command.moves.count == 1 {
      self.world.count(.closedItemMoved, if: step.succeeded)
      try self.world.require(!step.lacksConsent, .kept, "a closed item blocks the move")
    }
  }
}
