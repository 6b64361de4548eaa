// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// Random commands of people, each from a random one of their machines, with checks after each command.
struct ShareHistory {
  private let world: ShareWorld
  private var tree = SharedTree()
  private var edge: ShareEdgePromises
  private var kept: KeptItemPromises
  private var saves: SavePromises
  private let vanishing: VanishingPromises
  private var links: WebLinkPromises

  init(_ world: ShareWorld) {
    (self.world, self.saves, self.vanishing) = (world, .init(world: world), .init(world: world))
    (self.edge, self.kept, self.links) = (.init(world: world), .init(world: world), .init(world: world))
  }

  /// - Parameter isLong: whether to run more commands, and to try all files after each, instead of a sample.
  mutating func run(isLong: Bool) async throws {
    let (world, source) = (self.world, ShareCommandSource(world: self.world))
    try await world.owner.makeDirectory(world.root, mode: 0o777)
    for command in source.setup() { _ = try await world.succeeds { try await command.run(in: world) } }
    try await self.tree.update(after: nil, in: world)
    var opening = source.opening()[...]
    for _ in 0..<(isLong ? 40 : 10) {
      let step = try await self.run(opening.popFirst() ?? source.next(in: self.tree))
      if let (command, situation) = self.edge.promisedSequel(of: step), world.chance(50) {
        try await world.require(self.run(command).succeeded, .leaving, "the last command must succeed: \(situation)")
        world.count(situation)
      }
      let sample = world.pick(self.tree.entries) { step.command.paths.contains(where: $0.isWithin) }
      for entry in [sample] + (isLong ? self.tree.files : []) {
        try await AccessPromises(world: world).check(entry, in: self.tree)
      }
      if world.chance(isLong ? 15 : 5) { try await self.links.makeOrWithdraw(in: self.tree) }
      try await self.links.check()
    }
    if world.chance(25) { try await self.vanishing.checkBurst(in: &self.tree) }
    if world.chance(10) { try await self.vanishing.checkHandoverWithoutRoom(in: &self.tree) }
    if world.chance(25) { try await self.vanishing.checkWritesAtQuota(in: &self.tree) }
    if world.chance(15) {
      try await self.saves.checkFullQuota(in: self.tree)
    } else {
      if world.chance(40) { try await SpacePromises(world: world).raceHandover(in: &self.tree) }
      try await SpacePromises(world: world).freeAll(in: self.tree)
    }
  }

  private mutating func run(_ command: ShareCommand) async throws -> ShareStep {
    let (world, before) = (self.world, self.tree)
    let refusal = try await world.refusal { try await command.run(in: world) }
    if let refusal {
      world.log.append("  refused: \(refusal.message)")
    } else {
      try await self.tree.update(after: command, in: world)
      if command.action == .end || !command.moves.isEmpty,
        self.tree.entries.contains(where: { $0.info.share?.isAutomatic == true })
      {
        try await SpacePromises(world: world).awaitHandovers()
        try await self.tree.update(after: nil, in: world)
      }
    }
    let step = ShareStep(command: command, refusal: refusal, before: before, after: self.tree)
    try await self.edge.check(step)
    try await self.kept.check(step)
    try await self.saves.check(step)
    try self.vanishing.check(step)
    return step
  }
}
