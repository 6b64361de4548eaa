// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import TestSupport
import Testing

/// A save in a share costs its writer, and an owner's quota displaces only trash that the writer may change.
struct SavePromises {
  let world: ShareWorld
  /// The versions that the writer of each file saw after its save.
  var saves: [FileID: (writer: String, versions: Set<String>)] = [:]

  mutating func check(_ step: ShareStep) async throws {
    // A move can leave versions behind.
    for moved in step.command.moves.compactMap({ step.before[$0.from] }) { self.saves[moved.info.id] = nil }
    guard case .put = step.command.action, let former = step.before[step.command.path], !former.isDirectory,
      former.isShareWriter(step.person), let file = step.after[former.path]
    else { return }
    let world = self.world
    try world.require(step.succeeded, .saving, "a member cannot save")
    if former.info.owner != step.person {
      world.count(.foreignFileSaved)
      world.count(.savedWithDormantGrant, if: former.hasDormantGrant)
      world.count(.savedWithDormantKey, if: former.hasDormantKey)
      try world.require(file.info.owner == step.person, .saving, "\(file.info.owner) owns the new file")
      try world.require(!file.hasGrantOrKey(for: former.info.owner), .saving, "a grant or key covers the former owner")
    }
    let others = former.info.access.filter { !SharedTree.Entry.covers($0.path, former.info.owner) }
    try world.require(others.allSatisfy(file.info.access.contains), .saving, "another person's grant is lost")
    try await AccessPromises(world: world).requireNoGain(from: former, to: file, step, .saving)
    let versions = try await self.versions(of: file, for: step.person, in: step.after)
    try world.require(versions.contains { step.before[$0] == nil }, .saving, "the former content is not a version")
    // After eight versions, each new one replaces the one before.
    if let last = self.saves[former.info.id], file.isShareWriter(last.writer), step.before.items.count < 8 {
      world.count(.savedWithVersions, if: last.writer != step.person)
      let seen = try await self.versions(of: file, for: last.writer, in: step.after)
      let continues = last.versions.allSatisfy { seen.contains($0) || step.before[$0] == nil }
      try world.require(continues || former.info.linkCount > 1, .saving, "the versions do not continue")
    }
    self.saves[file.info.id] = (step.person, versions)
  }

  private func versions(of file: SharedTree.Entry, for person: String, in tree: SharedTree) async throws -> Set<String>
  {
    let directory = try #require(tree.parent(of: file.path)).path
    let items = try await self.world.client(person).trash(of: directory).compactMap(\.trash)
    return Set(items.filter { "\(directory)/\($0.versionOf ?? "")" == file.path }.map { "\(directory)/\($0.name)" })
  }

  /// Saves over the file of an owner whose quota is filled by one item in a random directory. Outdates the tree.
  func checkFullQuota(in tree: SharedTree) async throws {
    let (world, writer) = (self.world, self.world.pick(ShareWorld.people))
    // Quotas span the cluster, so each history needs an owner of its own.
    let (payer, bytes) = (world.root + "-payer", [UInt8](repeating: 1, count: 200_000))
    let remover = world.pick(ShareWorld.people) { $0 != writer }
    let place = world.pick(tree.directories.filter { $0.mayWrite(remover) })
    let folder = world.pick(tree.directories.filter { $0.mayWrite(writer) })
    let (old, saved) = (place.path + "/old", folder.path + "/saved")
    world.log.append("\(remover) removes \(old), and \(writer) replaces \(saved), both of an owner with a full quota")
    try await world.client(remover).write(bytes, to: old)
    try await world.client(writer).write([1], to: saved, mode: 0o666)
    for path in [old, saved] { try await world.owner.setAttributes(path, AttributeChanges(owner: payer)) }
    try await world.client(remover).discard(old)
    try await world.owner.cluster.setSpaceLimit(ofOwner: payer, to: 380_000)
    try await eventually("the quota applies") {
      try await !world.owner.cluster.spaceLimits().contains(where: \.isCounting)
    }
    do {
      try await world.client(writer).write(bytes, to: saved)
    } catch let error as BlocktreeError where error.reason == .limitReached {
      try world.require(folder.share == nil, .saving, "the former owner's quota refuses the save")
    }
    let isSpared = try await world.sealedRoot.trash(of: place.path).contains { $0.trash?.originalName == "old" }
    let mayDisplace = folder.share == nil && place.mayRemoveFiles(writer)
    world.count(.trashDisplaced, if: !isSpared)
    world.count(.trashSpared, if: folder.share == nil && !mayDisplace)
    try world.require(isSpared || mayDisplace, .saving, "the save has displaced \(old)")
    try await world.owner.cluster.setSpaceLimit(ofOwner: payer, to: nil)
  }
}
