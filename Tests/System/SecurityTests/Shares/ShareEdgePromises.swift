// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// The promises about files that enter or leave a share.
struct ShareEdgePromises {
  private typealias Entry = SharedTree.Entry

  let world: ShareWorld
  /// The folders that have become shares by leaving one, and whose members have not changed since.
  var automatic: Set<FileID> = []

  mutating func check(_ step: ShareStep) async throws {
    try self.checkConsent(step)
    guard step.succeeded else { return }
    for (former, entry) in Self.departures(in: step) { try await self.checkDeparture(former, entry, step) }
    for move in step.command.moves {
      guard let former = step.before[move.from], former.info.share != nil, former.trash == nil,
        let entry = step.after[move.to], step.after.parent(of: move.to)?.share != nil
      else { continue }
      if !self.automatic.contains(entry.info.id) {
        self.world.count(.ordinaryShareNested)
        try self.world.require(entry.info.share == former.info.share, .leaving, "an ordinary share has changed")
      } else if former.isShareWriter(step.person), step.before.isPlain(former) {
        self.world.count(.automaticShareDissolved)
        try self.world.require(entry.info.share == nil, .leaving, "the automatic share has not dissolved")
      }
    }
    self.automatic.subtract(step.after.directories.filter { $0.info.share?.members.isEmpty != true }.map(\.info.id))
  }

  /// A command that must succeed because the step has taken other people's files out of a share.
  func promisedSequel(of step: ShareStep) -> (ShareCommand, ShareSituation)? {
    guard step.succeeded, let (former, entry) = Self.departures(in: step).first, step.before.isPlain(former),
      step.before.subtree(former).contains(where: { $0.info.owner != step.heir })
    else { return nil }
    if self.world.chance(30), step.after.parent(of: entry.path)?.mayRemoveFiles(step.heir) == true {
      return (ShareCommand(step.heir, .discard, entry.path), .removedAfterLeaving)
    }
    if step.command.action == .end {
      let member = self.world.pick(ShareWorld.people.filter { $0 != step.heir })
      return (ShareCommand(step.heir, .share(with: [member]), entry.path), .sharedAgain)
    }
    guard former.trash == nil, step.after[former.path] == nil else { return nil }
    return (ShareCommand(step.heir, .move(to: former.path), entry.path), .movedBack)
  }

  /// The files and directories that have left their share for an unshared place: before and after.
  private static func departures(in step: ShareStep) -> [(Entry, Entry)] {
    let ends = step.command.action == .end
    return (ends ? [(step.command.path, step.command.path)] : step.command.moves).compactMap { from, to in
      guard let former = step.before[from], former.share != nil, ends || former.info.share == nil,
        ends || step.before[to]?.info.id != former.info.id, step.after.parent(of: to)?.share == nil
      else { return nil }
      return step.after[to].map { (former, $0) }
    }
  }

  private mutating func checkDeparture(_ formerTop: Entry, _ top: Entry, _ step: ShareStep) async throws {
    let world = self.world
    if top.info.share != nil { self.automatic.insert(top.info.id) }
    for former in step.before.subtree(formerTop) where former.share?.folder == formerTop.share?.folder {
      guard let entry = step.after[top.path + former.path.dropFirst(formerTop.path.count)] else {
        return try world.require(false, .leaving, "\(former.path) is lost")
      }
      if former.info.owner != step.heir {
        try await self.checkForeign(former, entry, below: top, step)
      } else if !former.isDirectory, former.trash == nil {
        world.count(.ownFileLeft)
        try world.require(entry.info.mode == former.info.mode, .leaving, "the own \(entry.path) has another mode")
      }
    }
    let contents = step.before.subtree(formerTop) + step.before.items.filter { $0.isWithin(formerTop.path) }
    if contents.allSatisfy({ $0.info.owner == step.heir && ($0.trash == nil || !$0.isDirectory) }) {
      try world.require(top.info.share == nil, .leaving, "\(top.path) is shared, though it has only own files")
    }
  }

  private func checkForeign(_ former: Entry, _ entry: Entry, below top: Entry, _ step: ShareStep) async throws {
    let (world, client) = (self.world, self.world.client(step.heir))
    world.count(
      step.command.action == .end ? .foreignShareEnded : top.isDirectory ? .foreignDirectoryLeft : .foreignFileLeft)
    world.count(.leftByExchange, if: step.command.moves.count == 2)
    world.count(.leftByRestoring, if: former.trash != nil)
    world.count(.leftWithoutOwner, if: !former.mayRead(former.info.owner))
    world.count(.leftWithDormantGrant, if: former.hasDormantGrant)
    world.count(.leftWithDormantKey, if: former.hasDormantKey)
    try await AccessPromises(world: world).requireNoGain(from: former, to: entry, step, .leaving)
    try await world.require(world.reads(entry, client), .leaving, "the mover cannot read \(entry.path)")
    try await world.require(world.writes(entry, client), .leaving, "the mover cannot write \(entry.path)")
    if top.isDirectory {
      let isAutomatic = top.info.share?.manager == step.heir && top.info.share?.members == []
      try world.require(isAutomatic, .leaving, "\(top.path) is not a share of the mover alone")
      let isLinked = !entry.isDirectory && entry.info.linkCount > 1
      world.count(.handedOver, if: !isLinked)
      let expected = isLinked ? former.info.owner : step.heir
      try world.require(entry.info.owner == expected, .handover, "\(entry.info.owner) owns \(entry.path)")
    } else {
      let isPrivate = entry.info.owner == step.heir && entry.info.mode.rawValue & 0o077 == 0
      try world.require(isPrivate, .leaving, "\(entry.path) is not the mover's private file")
      try world.require(
        !entry.hasGrantOrKey(for: former.info.owner), .leaving, "a grant or key covers the former owner")
    }
  }

  private func checkConsent(_ step: ShareStep) throws {
    self.world.count(.consentRefused, if: step.lacksConsent)
    if case .move(let target, _) = step.command.action, let entry = step.before[step.command.path], entry.trash == nil,
      entry.info.share == nil, entry.isShareWriter(step.person), step.before.isPlain(entry),
      let place = step.before.parent(of: target), place.isShareWriter(step.person)
    {
      self.world.count(.movedBetweenShares, if: step.succeeded && place.share?.folder != entry.share?.folder)
      try self.world.require(!step.lacksConsent, .leaving, "a move between shares needs no consent")
    }
    for file in step.after.files where step.person != ShareWorld.rootOwner {
      guard let manager = file.share?.people.manager, case let names = step.before.names(of: file), !names.isEmpty
      else { continue }
      let isAllowed = names.contains {
        $0.share?.people.manager == manager || $0.info.owner == step.person || $0.isShareWriter(step.person)
      }
      try self.world.require(isAllowed, .consent, file.path)
    }
  }
}
