// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import SwiftProtobuf

/// A person's real rights equal those in the manual, in the table of `btrpc access`, and at the sector service.
struct AccessPromises {
  let world: ShareWorld

  /// Tries the rights of a random machine.
  func check(_ entry: SharedTree.Entry, in tree: SharedTree) async throws {
    let world = self.world
    let person = world.pick(ShareWorld.people) { entry.isDirectory && entry.mayRemoveFiles($0) != entry.mayWrite($0) }
    let client = world.client(person)
    let machine = client.profile.path ?? person
    var (reads, writes) = (false, false)
    // The table and the sector service must agree with the most open name.
    for name in tree.names(of: entry) {
      let real = (try await world.reads(name, client), try await world.writes(name, client))
      let promised = (name.mayRead(person, on: machine), name.mayWrite(person))
      try world.require(real == promised, .membership, "\(machine) can (read, write) \(name.path): \(real)")
      (reads, writes) = (reads || real.0, writes || real.1)
    }
    world.count(reads ? .accessGiven : .accessDenied)
    world.count(.accessByOtherName, if: reads && !entry.mayRead(person, on: machine))
    world.count(.ownDirectoryUnreachable, if: entry.isDirectory && entry.mayRemoveFiles(person) && !writes)
    // Further names are in the trash. Both may count them, because a restore can make them usable.
    let hasKeptNames = !entry.isDirectory && entry.info.linkCount > tree.names(of: entry).count
    func agrees(_ claimed: Bool, _ real: Bool) -> Bool { claimed == real || claimed && hasKeptNames }

    let table = try await world.owner.access(to: entry.path).holders
    let subjects = [machine, person, ShareWorld.group, "/"].filter { SharedTree.Entry.covers($0, person) }
    let line = subjects.compactMap { path in table.first { $0.path == path && !$0.isSystem } }.first
    try world.require(
      agrees(line?.mayRead == true, reads) && agrees(line?.mayWrite == true, writes), .access,
      "\(machine) has '\(line?.rights ?? "no line")' for \(entry.path), and can (read, write): \((reads, writes))")

    guard !entry.isDirectory, !client.profile.isLogin else { return }
    let readsSectors = try await world.succeeds {
      try await client.sectors.readSectors(entry.info.id, runs: [.with { $0.count = 1 }]) {
        for try await _ in $0 {}
      }
    }
    try world.require(agrees(readsSectors, reads), .sectors, "\(machine) reads \(entry.path): \(readsSectors)")
  }

  /// Requires that no other person than the step's has gained a right to an entry.
  func requireNoGain(
    from former: SharedTree.Entry, to entry: SharedTree.Entry, _ step: ShareStep, _ rule: ShareWorld.Rule
  ) async throws {
    let names = [former] + step.before.names(of: former)
    for person in ShareWorld.people where person != step.person {
      let client = self.world.client(person)
      if !names.contains(where: { $0.mayRead(person, on: client.profile.path) }) {
        try await self.world.require(!self.world.reads(entry, client), rule, "\(person) now reads \(entry.path)")
      }
      if !names.contains(where: { $0.mayWrite(person) }) {
        try await self.world.require(!self.world.writes(entry, client), rule, "\(person) now writes \(entry.path)")
      }
    }
  }
}
