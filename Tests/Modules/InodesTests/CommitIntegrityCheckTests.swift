// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestSupport
import Testing
import Trust

@Suite("Checking the blocks of a commit")
struct CommitIntegrityCheckTests {
  /// The blocks of a commit from one content to the next, and the nodes stored before.
  struct Transition {
    var old: ContentPart?
    var new: ContentPart
    var sectors: [UInt64: Digest32]
    var nodes: [TreeNodePosition: [UInt8]]
    let stored: [TreeNodePosition: [UInt8]]
    let oldNodes: [TreeNodePosition: [UInt8]]

    /// Runs the check, and verifies that it reads only the nodes that it announced.
    func check() throws {
      let needed = self.old.map {
        Set(CommitIntegrityCheck.storedNodesNeeded(from: $0, to: self.new, nodes: self.nodes.keys))
      }
      try CommitIntegrityCheck.check(from: self.old, to: self.new, sectors: self.sectors, nodes: self.nodes) { key in
        #expect(needed?.contains(key) == true, "\(key) was not announced")
        return self.stored[key]
      }
    }
  }

  private func transition(_ test: inout TreeUnderTest, from old: Model?, using generator: inout SeededRandom) throws
    -> Transition
  {
    let storedBefore = test.stored
    let nodes = test.seal()
    var sectors: [UInt64: Digest32] = [:]
    for (index, leaf) in test.model.leaves where old?[index] != leaf { sectors[index] = leaf.digest }
    return Transition(
      old: old?.content(version: 1), new: test.model.content(version: 2), sectors: sectors, nodes: nodes,
      stored: storedBefore, oldNodes: old?.nodes ?? [:])
  }

  @Test("Each true count of holes is accepted, and a higher one is refused", arguments: Seeds.random(3))
  func holeCounts(seed: UInt64) async throws {
    var generator = SeededRandom(seed: seed)
    var test = TreeUnderTest()
    for _ in 0..<30 {
      let (old, oldCount) = (test.model, test.tree.knownHoleSectorCount)
      for _ in 0..<Int.random(in: 1...3, using: &generator) { try test.change(using: &generator) }
      var step = try self.transition(&test, from: old, using: &generator)
      step.old?.knownHoleSectorCount = oldCount
      let exact = test.model.count - UInt64(test.model.leaves.count)
      for count in [0, test.tree.knownHoleSectorCount, exact, exact + 1] where count <= test.model.count {
        step.new.knownHoleSectorCount = count
        let check = HoleCountCheck(from: step.old, to: step.new, nodes: step.nodes)
        let accepted: Bool? = try? await check.run(sectors: step.sectors.keys) { key in
          #expect(count > 0, "A file without holes needs no reads")
          return step.stored[key]
        }
        #expect((accepted != nil) == (count <= exact), "\(Seeds.again(seed))")
      }
    }
  }

  @Test("A node that contains only holes is refused")
  func emptyNode() async {
    var model = Model()
    model.resize(to: 64)
    let node = [UInt8](repeating: 0, count: TreeShape.nodeByteCount)
    var content = model.content(version: 1)
    (content.integrityRoot, content.knownHoleSectorCount) = (Digest32(sha256: node), 64)
    let check = HoleCountCheck(from: nil, to: content, nodes: [TreeNodePosition(level: 1, index: 0): node])
    await #expect(throws: IntegrityError.unreferenced(level: 1, index: 0)) {
      try await check.run(sectors: []) { _ in nil }
    }
  }

  @Test(
    "Every valid transition of a tree is accepted, and every inserted error is refused", arguments: Seeds.random(12))
  func transitions(seed: UInt64) throws {
    var generator = SeededRandom(seed: seed)
    var test = TreeUnderTest()
    var old: Model?
    for _ in 0..<50 {
      for _ in 0..<Int.random(in: 1...5, using: &generator) { try test.change(using: &generator) }
      let transition = try self.transition(&test, from: old, using: &generator)
      do { try transition.check() } catch { Issue.record("seed \(seed): \(error)") }
      try self.plantErrors(transition, seed: seed, &generator)
      old = test.model
      if generator.chance(40) { test.reload() }
    }
  }

  private func plantErrors(_ good: Transition, seed: UInt64, _ generator: inout SeededRandom) throws {
    func expectRefused(_ what: String, _ plant: (inout Transition) -> Void) {
      var bad = good
      plant(&bad)
      #expect(throws: IntegrityError.self, "seed \(seed): \(what)") { try bad.check() }
    }
    if let sector = good.sectors.keys.sorted().randomElement(using: &generator) {
      expectRefused("a sector is missing") { $0.sectors[sector] = nil }
      expectRefused("a sector has other bytes") { $0.sectors[sector] = Digest32(sha256: [1]) }
    }
    expectRefused("a sector beyond the end") { $0.sectors[good.new.sectorCount] = .zero }
    expectRefused("a sector of another") { $0.sectors[good.new.sectorCount / 2] = Digest32(sha256: [2]) }
    // An unchanged node need not be sent.
    let changed = good.nodes.keys.filter { good.oldNodes[$0] != good.nodes[$0] }.sorted()
    if let node = changed.randomElement(using: &generator) {
      expectRefused("a node is missing") { $0.nodes[node] = nil }
      if let stale = good.stored[node], stale != good.nodes[node] {
        expectRefused("a node is an older one") { $0.nodes[node] = stale }
      }
      let byte = Int.random(in: 0..<TreeShape.nodeByteCount, using: &generator)
      expectRefused("a node has another byte") { $0.nodes[node]?[byte] ^= 0x10 }
      expectRefused("a node is short") { $0.nodes[node]?.removeLast() }
    }
    let beyond = TreeNodePosition(level: max(good.new.treeLevels, 1), index: 1 << 20)
    expectRefused("a node that nothing refers to") { $0.nodes[beyond] = [UInt8](repeating: 0, count: 4_096) }
    if good.new.treeLevels > 0, !good.new.integrityRoot.description.allSatisfy({ $0 == "0" }) {
      let root = Digest32(sha256: [3])
      expectRefused("the root is another") { $0.new.integrityRoot = root }
    }
  }

  @Test("A changed leaf without its sector is refused, even if the node is correct")
  func leafWithoutSector() throws {
    var generator = SeededRandom(seed: 3)
    var test = TreeUnderTest()
    try test.resize(to: 200)
    for index: UInt64 in 0..<200 { try test.set(generator.leaf(), at: index) }
    var good = try self.transition(&test, from: nil, using: &generator)
    try good.check()
    let before = test.model
    try test.set(generator.leaf(), at: 130)
    good = try self.transition(&test, from: before, using: &generator)
    #expect(good.sectors.count == 1)
    #expect(good.nodes.count == 2)
    try good.check()
    var bad = good
    bad.sectors = [:]
    #expect(throws: IntegrityError.sectorMismatch(index: 130)) { try bad.check() }
    // A hole has no sector.
    try test.set(.hole, at: 130)
    let hole = try self.transition(&test, from: before, using: &generator)
    try hole.check()
    bad = hole
    bad.sectors[130] = Digest32(sha256: [1])
    #expect(throws: IntegrityError.self) { try bad.check() }
  }

  @Test("A file cannot get shorter while its tree keeps leaves beyond the new end")
  func shorterWithTheSameTree() throws {
    var generator = SeededRandom(seed: 5)
    var test = TreeUnderTest()
    try test.resize(to: 200)
    for index: UInt64 in 0..<190 { try test.set(generator.leaf(), at: index) }
    _ = test.seal()
    let before = test.model
    let unchanged = try self.transition(&test, from: before, using: &generator)
    #expect(unchanged.nodes.isEmpty)
    try test.set(generator.leaf(), at: 0)
    let changed = try self.transition(&test, from: before, using: &generator)
    #expect(changed.nodes.count == 2)
    for transition in [unchanged, changed] {
      for count: UInt64 in [65, 128, 130, 189, 190, 192, 199] {
        var shorter = transition
        shorter.new.size = count * 4_096
        if count < 190 {
          #expect(throws: IntegrityError.shapeMismatch, "\(count) sectors") { try shorter.check() }
        } else {
          // All sectors beyond the end were holes.
          try shorter.check()
        }
      }
    }
    // The first node of the old tree becomes the top of the new one.
    var lower = unchanged
    lower.new.treeLevels = 1
    lower.new.integrityRoot = Digest32(sha256: try #require(before.nodes[TreeNodePosition(level: 1, index: 0)]))
    lower.new.size = 64 * 4_096
    try lower.check()
    lower.new.size = 63 * 4_096
    #expect(throws: IntegrityError.shapeMismatch) { try lower.check() }
  }

  @Test("Leaves beyond the end of the file are refused")
  func entriesBeyondTheEnd() throws {
    var generator = SeededRandom(seed: 4)
    var long = Model()
    long.resize(to: 40)
    for index: UInt64 in 0..<40 { long[index] = try generator.leaf() }
    // The same tree with a shorter file size.
    var content = long.content(version: 1)
    content.size = 39 * 4_096
    let sectors = long.leaves.mapValues(\.digest)
    let nodes = long.nodes
    #expect(throws: IntegrityError.shapeMismatch) {
      try CommitIntegrityCheck.check(from: nil, to: content, sectors: sectors, nodes: nodes) { _ in nil }
    }
  }
}
