// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import TestSupport
import Trust

extension SeededRandom {
  /// A random leaf that is not a hole.
  mutating func leaf() throws -> Leaf {
    var bytes = self.bytes(Leaf.byteCount)
    bytes.replaceSubrange(0..<4, with: [0, 0, 0, UInt8.random(in: 1...9, using: &self)])
    return try Leaf(encoded: bytes[...])
  }
}

/// The leaves of a file in a plain dictionary: the reference for an integrity tree.
struct Model: Equatable {
  private(set) var count: UInt64 = 0
  /// All leaves except holes.
  private(set) var leaves: [UInt64: Leaf] = [:]

  subscript(index: UInt64) -> Leaf {
    get { self.leaves[index] ?? .hole }
    set { self.leaves[index] = newValue.isHole ? nil : newValue }
  }

  mutating func resize(to count: UInt64) {
    self.count = count
    self.leaves = self.leaves.filter { $0.key < count }
  }

  var levels: Int { TreeShape.levels(sectorCount: self.count) }
  var recordLeaves: [Leaf] { self.levels > 0 ? [] : (0..<self.count).map { self[$0] } }

  /// The tree's nodes, built from these leaves. Nodes that contain only holes are omitted.
  var nodes: [TreeNodePosition: [UInt8]] {
    var nodes: [TreeNodePosition: [UInt8]] = [:]
    guard self.levels > 0 else { return nodes }
    for (index, leaf) in self.leaves {
      let key = TreeNodePosition(level: 1, index: index / 64)
      leaf.encode(into: &nodes[key, default: Self.emptyNode], at: Int(index % 64) * Leaf.byteCount)
    }
    for level in 1..<self.levels {
      for (key, bytes) in nodes where key.level == level {
        let parent = TreeNodePosition(level: level + 1, index: key.index / 128)
        let start = Int(key.index % 128) * 32
        nodes[parent, default: Self.emptyNode].replaceSubrange(
          start..<start + 32, with: Digest32(sha256: bytes).bytes)
      }
    }
    return nodes
  }

  private static let emptyNode = [UInt8](repeating: 0, count: TreeShape.nodeByteCount)

  var root: Digest32 {
    self.nodes[TreeNodePosition(level: max(self.levels, 1), index: 0)].map { Digest32(sha256: $0) } ?? .zero
  }

  func content(version: Version) -> ContentPart {
    var content = ContentPart(
      fileID: .rootDirectory, version: version, size: self.count * 4_096, sectorSize: 4_096,
      contentID: [UInt8](repeating: 7, count: 16), modified: 0)
    content.treeLevels = self.levels
    content.recordLeaves = self.recordLeaves
    content.integrityRoot = self.root
    return content
  }
}

/// A tree with its reference model, and all nodes that were ever stored for it.
struct TreeUnderTest {
  var tree = IntegrityTree()
  var model = Model()
  var stored: [TreeNodePosition: [UInt8]] = [:]

  /// Loads the nodes that a reader of these sectors needs.
  mutating func load(_ range: Range<UInt64>) throws {
    while true {
      let missing = self.tree.missing(for: range)
      if missing.isEmpty { return }
      for key in missing {
        guard let bytes = self.stored[key] else { throw IntegrityError.nodeMissing(level: key.level, index: key.index) }
        try self.tree.insert(bytes, at: key)
      }
    }
  }

  mutating func resize(to count: UInt64) throws {
    try self.load(self.tree.sectorsToLoad(beforeResizingTo: count))
    try self.tree.resize(to: count)
    self.model.resize(to: count)
  }

  mutating func set(_ leaf: Leaf, at index: UInt64) throws {
    try self.load(index..<index + 1)
    try self.tree.set(leaf, at: index)
    self.model[index] = leaf
  }

  /// Writes consecutive leaves, possibly beyond the end of the file. Loads the needed nodes first, then extends the
  /// file.
  mutating func write(_ leaves: [Leaf], at start: UInt64) throws {
    let end = start + UInt64(leaves.count)
    try self.load(start..<end)
    if end > self.model.count {
      try self.tree.resize(to: end)
      self.model.resize(to: end)
    }
    for (index, leaf) in zip(start..<end, leaves) {
      try self.tree.set(leaf, at: index)
      self.model[index] = leaf
    }
  }

  mutating func seal() -> [TreeNodePosition: [UInt8]] {
    var changed: [TreeNodePosition: [UInt8]] = [:]
    for node in self.tree.updateDigests() { changed[node.key] = node.bytes }
    self.stored.merge(changed) { $1 }
    return changed
  }

  mutating func reload(version: Version = 1) { self.tree = IntegrityTree(self.model.content(version: version)) }

  /// Makes a random change.
  mutating func change(using generator: inout SeededRandom) throws {
    switch Int.random(in: 0..<10, using: &generator) {
    case 0..<3:
      // Sizes around those at which the tree gets another level.
      let around: [UInt64] = [0, 1, 4, 5, 63, 64, 65, 300, 8_191, 8_192, 8_193, 8_256, 8_257, 20_000]
      try self.resize(to: around.randomElement(using: &generator) ?? 0)
    case 3:
      let limit = self.model.count + 100
      try self.resize(to: UInt64.random(in: 0...limit, using: &generator))
    case 4 where self.model.count > 0:
      // Consecutive leaves, as in a normal write.
      let start = UInt64.random(in: 0..<self.model.count, using: &generator)
      for index in start..<min(start + 100, self.model.count) { try self.set(generator.leaf(), at: index) }
    case 5:
      // At the end of the file, or beyond it.
      let start = self.model.count + (generator.chance(70) ? 0 : UInt64.random(in: 0..<10_000, using: &generator))
      try self.write((0..<Int.random(in: 1...130, using: &generator)).map { _ in try generator.leaf() }, at: start)
    case 6 where !self.model.leaves.isEmpty:
      let index = self.model.leaves.keys.sorted().randomElement(using: &generator) ?? 0
      try self.set(.hole, at: index)
    default:
      guard self.model.count > 0 else { return }
      let isNearEnd = generator.chance(30)
      let start = isNearEnd ? self.model.count - min(self.model.count, 3) : 0
      let index = UInt64.random(in: start..<self.model.count, using: &generator)
      try self.set(generator.leaf(), at: index)
    }
  }
}
