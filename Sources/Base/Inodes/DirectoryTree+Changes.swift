// SPDX-License-Identifier: Apache-2.0

internal import HashTreeCollections
package import Trust

extension DirectoryTree {
  /// Adds an entry, or replaces the one of the same name.
  package mutating func put(_ entry: DirectoryEntry) throws(DirectoryTreeError) {
    let new = self.hashed(entry)
    if let start = self.header.unsortedStart, new.hash >= start {
      try self.requireUnsortedLoaded()
      // If a sector is missing, this throws, and the tree must stay unchanged. So change a copy, which is cheap.
      var tree = self
      tree.countSubdirectory(tree.removeUnsorted(new.hash, entry.name), by: -1)
      tree.countSubdirectory(try tree.put(new), by: -1)
      self = tree
    } else {
      self.countSubdirectory(try self.put(new), by: -1)
    }
    self.countSubdirectory(entry, by: 1)
  }

  /// Removes the entry of this name, if it exists.
  package mutating func remove(_ name: PathComponent) throws(DirectoryTreeError) {
    var tree = self
    try tree.removeInPlace(name)
    self = tree
  }

  /// Updates the number of subdirectories for an added or removed entry. Ignores all other entries.
  private mutating func countSubdirectory(_ entry: DirectoryEntry?, by difference: Int) {
    guard let entry, entry.type == .directory, !entry.name.isInTrash else { return }
    let count = Int(self.untrashedSubdirectoryCount) + difference
    self.untrashedSubdirectoryCount = UInt32(clamping: count)
  }

  // MARK: Sizes

  /// Bytes that the root reserves for the header.
  private static let headerByteCountMax = 64

  /// Bytes that a node can use for its entries or children.
  private func capacity(_ sector: Int) -> Int {
    self.sectorSize - DirectorySector.headerByteCount - (sector == 0 ? Self.headerByteCountMax : 0)
  }

  /// 12 bytes for each child, and at most 5 for the tag and the length of the field.
  private static func byteCount(_ children: [Child]) -> Int { children.count * 12 + 5 }

  private static func byteCount(_ node: Node) -> Int {
    switch node {
    case .leaf(let leaf): leaf.byteCountMax
    case .inner(let children): self.byteCount(children)
    }
  }

  mutating func set(_ sector: Int, _ node: Node) {
    self.nodes[sector] = node
    self.changedSectors.insert(sector)
  }

  // MARK: Adding

  /// Adds an entry to a leaf. Replaces an entry of the same name, and returns the replaced entry. Ignores entries that
  /// were not converted yet. Changes nothing if it throws.
  @discardableResult
  mutating func put(_ new: HashedEntry) throws(DirectoryTreeError) -> DirectoryEntry? {
    let path = try self.leafPath(for: new.hash)
    var leaf = try self.leaf(path.leaf)
    let (index, exists) = try leaf.find(new.entry.name, hash: new.hash)
    let replaced = exists ? try leaf.remove(at: index) : nil
    try leaf.insert(new.entry, hash: new.hash, at: index)
    guard leaf.byteCountMax > self.capacity(path.leaf) else {
      self.set(path.leaf, .leaf(leaf))
      return replaced
    }
    guard let splitIndex = self.splitIndex(of: leaf, isAppended: index == leaf.slots.count - 1) else { throw .full }
    let start = leaf.slots[splitIndex].hash
    let second = leaf.split(at: splitIndex)
    self.split(path.leaf, below: path.steps[...], into: .leaf(leaf), .leaf(second), at: start)
    return replaced
  }

  /// The index at which to split the entries of a full leaf; nil if this is impossible because all have the same hash.
  ///
  /// - Parameter isAppended: whether the new entry is the last one. Then more entries will probably follow in the same
  ///   order, as in a conversion, so leave the first part nearly full.
  private func splitIndex(of leaf: DirectoryLeaf, isAppended: Bool) -> Int? {
    // A part can be larger than the root's capacity: if the root is split, both parts move to other sectors.
    let capacity = self.capacity(1)
    let (slots, total) = (leaf.slots, leaf.byteCountMax)
    let wanted = isAppended ? min(total, capacity) * 7 / 8 : total / 2
    var best: (index: Int, distance: Int)?
    var before = 0
    for index in slots.indices.dropFirst() {
      before += slots[index - 1].byteCountMax
      guard slots[index - 1].hash != slots[index].hash, before <= capacity, total - before <= capacity else {
        continue
      }
      let distance = abs(before - wanted)
      if distance < best?.distance ?? .max { best = (index, distance) }
    }
    return best?.index
  }

  /// Replaces a full node by two nodes. If the full node is the root, the root becomes the parent of the two.
  ///
  /// - Parameters:
  ///   - steps: the path to the node.
  ///   - start: the lowest hash of the second part.
  private mutating func split(
    _ sector: Int, below steps: ArraySlice<Step>, into first: Node, _ second: Node, at start: UInt64
  ) {
    let secondSector = self.allocateSector()
    self.set(secondSector, second)
    guard let parent = steps.last, case .inner(var children)? = self.nodes[parent.sector] else {
      let firstSector = self.allocateSector()
      self.set(firstSector, first)
      self.set(0, .inner([Child(start: 0, sector: firstSector), Child(start: start, sector: secondSector)]))
      return
    }
    self.set(sector, first)
    children.insert(Child(start: start, sector: secondSector), at: parent.child + 1)
    guard Self.byteCount(children) > self.capacity(parent.sector) else {
      return self.set(parent.sector, .inner(children))
    }
    let isAppended = parent.child + 2 == children.count
    let splitIndex = isAppended ? children.count * 7 / 8 : children.count / 2
    self.split(
      parent.sector, below: steps.dropLast(), into: .inner(Array(children[..<splitIndex])),
      .inner(Array(children[splitIndex...])), at: children[splitIndex].start)
  }

  /// Returns a sector for a new node: a spare sector, or a new one at the end of the directory.
  private mutating func allocateSector() -> Int {
    if self.header.spareCount > 0, self.header.unsortedStart == nil {
      self.header.spareCount -= 1
      self.changedSectors.insert(0)
      return self.header.spareCount + 1
    }
    self.sectorCount += 1
    return self.sectorCount - 1
  }

  // MARK: Removing

  private mutating func removeInPlace(_ name: PathComponent) throws(DirectoryTreeError) {
    let hash = self.hash(of: name)
    let path = try self.leafPath(for: hash)
    var leaf = try self.leaf(path.leaf)
    let (index, exists) = try leaf.find(name, hash: hash)
    if exists {
      self.countSubdirectory(try leaf.remove(at: index), by: -1)
      self.set(path.leaf, .leaf(leaf))
      var free: [Int] = []
      try self.mergeIfSmall(path.leaf, below: path.steps[...], &free)
      return try self.fillFreeSectors(free)
    }
    guard let start = self.header.unsortedStart, hash >= start else { return }
    try self.requireUnsortedLoaded()
    self.countSubdirectory(self.removeUnsorted(hash, name), by: -1)
  }

  /// Merges a small node with a neighbour if both fit into one sector. Then does the same for the nodes above.
  ///
  /// - Parameters:
  ///   - steps: the path to the node.
  ///   - free: gets the sectors that no longer contain a node.
  private mutating func mergeIfSmall(
    _ sector: Int, below steps: ArraySlice<Step>, _ free: inout [Int]
  ) throws(DirectoryTreeError) {
    guard let parent = steps.last else { return try self.collapseRoot(&free) }
    let node = try self.node(sector)
    let capacity = self.capacity(1)
    guard Self.byteCount(node) < capacity / 4, case .inner(var children) = try self.node(parent.sector) else { return }
    if case .leaf(let leaf) = node, leaf.isEmpty {
      // Remove the empty leaf from its parent. A neighbour then covers its hashes. If the parent has no other child,
      // the parent becomes an empty leaf, and is removed in the same way.
      children.remove(at: parent.child)
      free.append(sector)
      self.set(parent.sector, children.isEmpty ? .leaf(DirectoryLeaf()) : .inner(children))
    } else if children.count > 1 {
      let first = min(parent.child, children.count - 2)
      let merged = Self.merge(
        try self.node(children[first].sector), try self.node(children[first + 1].sector),
        at: children[first + 1].start)
      guard let merged else { throw .malformed }
      guard Self.byteCount(merged) <= capacity * 3 / 4 else { return }
      self.set(children[first].sector, merged)
      free.append(children.remove(at: first + 1).sector)
      self.set(parent.sector, .inner(children))
    }
    try self.mergeIfSmall(parent.sector, below: steps.dropLast(), &free)
  }

  /// The content of two neighbours in one node; nil if they are on different levels.
  private static func merge(_ first: Node, _ second: Node, at start: UInt64) -> Node? {
    switch (first, second) {
    case (.leaf(var first), .leaf(let second)):
      first.append(second)
      return .leaf(first)
    case (.inner(let first), .inner(var second)):
      // The start of a node's first child is ignored, and can be outdated. This child is no longer the first one.
      second[0].start = start
      return .inner(first + second)
    default: return nil
    }
  }

  /// If the root has only one child, and the child's content fits into the root, moves the content there.
  private mutating func collapseRoot(_ free: inout [Int]) throws(DirectoryTreeError) {
    while case .inner(let children) = try self.node(0), children.count == 1 {
      let child = try self.node(children[0].sector)
      guard Self.byteCount(child) <= self.capacity(0) else { return }
      self.set(0, child)
      free.append(children[0].sector)
    }
  }

  /// Moves the last nodes into free sectors, so that the directory gets shorter.
  private mutating func fillFreeSectors(_ free: [Int]) throws(DirectoryTreeError) {
    // Begin with the highest free sector: then no sector behind it is free.
    for sector in free.sorted(by: >) {
      self.nodes[sector] = nil
      self.changedSectors.remove(sector)
      if sector == self.sectorCount - 1 {
        self.sectorCount -= 1
      } else {
        try self.moveLastNode(to: sector)
      }
    }
  }

  /// Moves the node in the last sector to another sector, and updates its parent.
  private mutating func moveLastNode(to sector: Int) throws(DirectoryTreeError) {
    let last = self.sectorCount - 1
    let node = try self.node(last)
    let hash: UInt64? =
      switch node {
      case .leaf(let leaf): leaf.slots.first?.hash
      case .inner(let children): children.first?.start
      }
    guard let hash else { throw .malformed }
    var parent = 0
    for _ in 0..<Self.depthMax {
      guard case .inner(var children) = try self.node(parent) else { throw .malformed }
      let child = Self.child(for: hash, in: children)
      guard children[child].sector == last else {
        parent = children[child].sector
        continue
      }
      children[child].sector = sector
      self.set(parent, .inner(children))
      self.nodes[last] = nil
      self.changedSectors.remove(last)
      self.set(sector, node)
      self.sectorCount = last
      return
    }
    throw .malformed
  }

  /// Removes up to `countMax` spare sectors by moving the last nodes into them.
  package mutating func removeSpareSectors(countMax: Int) throws(DirectoryTreeError) {
    guard self.header.spareCount > 0, self.header.unsortedStart == nil else { return }
    var tree = self
    for _ in 0..<countMax where tree.header.spareCount > 0 {
      let spare = tree.header.spareCount
      if tree.sectorCount - 1 == spare {
        tree.sectorCount = spare
      } else {
        try tree.moveLastNode(to: spare)
      }
      tree.header.spareCount = spare - 1
      tree.changedSectors.insert(0)
    }
    self = tree
  }
}
