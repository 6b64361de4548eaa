// SPDX-License-Identifier: Apache-2.0

internal import SnapshotItems
internal import Trust

/// Compares each record in a snapshot with its blocks. A store takes a missing block for a hole, so only the record and
/// its integrity tree tell that one is lost.
package struct BlockCensus: Sendable {
  /// The files that lack blocks, in ascending order.
  package private(set) var incompleteInodes: [UInt64] = []
  /// The files that can be judged only by tree nodes whose bytes were not given.
  package private(set) var undecidedInodes: [UInt64] = []
  /// The files whose blocks have not ended yet.
  private var pending: ArraySlice<ExpectedBlocks> = []
  private var found: FoundBlocks = FoundBlocks()

  package init() {}

  /// Adds the next encoded item. An item of blocks may lack their bytes.
  package mutating func add(_ encoded: [UInt8]) {
    guard let item = EncodedItem(encoded), let body = item.body else { return }
    switch item.head {
    case .record(let inode):
      guard let record = RecordSummary(serialized: Array(body.value)), let expected = ExpectedBlocks(record, inode)
      else { return }
      self.pending.append(expected)
    case .blocks(let inode, let level, let group, _, let mask, let part):
      self.finishFiles(before: inode)
      guard self.pending.first?.inode == inode else { return }
      self.found.add(TreeNodePosition(level: Int(level), index: group), mask: mask, part: part, bytes: body.blocks)
    default: self.finishFiles(before: .max)
    }
  }

  /// Judges the files with lower numbers, because no more of their blocks will follow.
  package mutating func finishFiles(before inode: UInt64) {
    while let file = self.pending.first, file.inode < inode {
      self.pending.removeFirst()
      switch exchange(&self.found, with: FoundBlocks()).includes(file) {
      case true?: break
      case false?: self.incompleteInodes.append(file.inode)
      case nil: self.undecidedInodes.append(file.inode)
      }
    }
  }
}

private struct ExpectedBlocks: Sendable {
  let inode: UInt64
  /// Too high if the record does not know all holes.
  let sectorCount: UInt64
  let treeLevels: UInt8
  /// Without a tree: one bit for each sector that is not a hole.
  let sectorMask: UInt8

  /// Nil if the record needs no blocks.
  init?(_ record: RecordSummary, _ inode: UInt64) {
    // A file without a name is being uploaded or removed.
    guard record.linkCount > 0 || record.type == .directory else { return nil }
    guard record.content.sectorMask != 0 || record.content.hasTreeNodes else { return nil }
    self.inode = inode
    self.sectorCount = record.content.storedSectorCount
    self.treeLevels = UInt8(clamping: record.content.treeLevels)
    self.sectorMask = record.content.sectorMask
  }
}

/// The blocks of one file.
private struct FoundBlocks: Sendable {
  /// One bit for each block, by level and group. A group of sectors has the index of the tree node above it.
  private var masks: [TreeNodePosition: UInt64] = [:]
  /// For each tree node whose bytes are known: one bit for each child that is not a hole.
  private var children: [TreeNodePosition: UInt128] = [:]

  mutating func add(_ group: TreeNodePosition, mask: UInt64, part: Range<Int>, bytes: ArraySlice<UInt8>) {
    self.masks[group] = mask
    guard group.level > 0, bytes.count == part.count * TreeShape.nodeByteCount else { return }
    let indexes: [UInt64] = (0..<64).filter { mask >> $0 & 1 == 1 }.map { group.index << 6 | $0 }
    let size: Int = group.level == 1 ? Leaf.byteCount : Digest32.byteCount
    for (number, index) in indexes[part].enumerated() {
      let start: Int = bytes.startIndex + number * TreeShape.nodeByteCount
      self.children[TreeNodePosition(level: group.level, index: index)] =
        stride(from: start, to: start + TreeShape.nodeByteCount, by: size).reversed().reduce(0) { bits, offset in
          bits << 1 | (bytes[offset..<offset + size].contains { $0 != 0 } ? 1 : 0)
        }
    }
  }

  /// Nil if that depends on the bytes of tree nodes.
  func includes(_ file: ExpectedBlocks) -> Bool? {
    guard file.treeLevels > 0 else { return self.hasSectors(UInt64(file.sectorMask), inGroup: 0) }
    if let exact = self.hasAll(from: TreeNodePosition(level: Int(file.treeLevels), index: 0)) { return exact }
    var count: UInt64 = 0
    for (group, mask) in self.masks where group.level == 0 {
      count += UInt64(mask.nonzeroBitCount)
      let path: UnfoldFirstSequence<TreeNodePosition> = sequence(first: TreeNodePosition(level: 1, index: group.index))
      { $0.parent.key }
      guard path.prefix(Int(file.treeLevels)).allSatisfy(self.has) else { return nil }
    }
    return count == file.sectorCount ? true : nil
  }

  private func has(_ node: TreeNodePosition) -> Bool {
    (self.masks[TreeNodePosition(level: node.level, index: node.index >> 6)] ?? 0) >> (node.index & 63) & 1 == 1
  }

  private func hasSectors(_ mask: UInt64, inGroup group: UInt64) -> Bool {
    mask & ~(self.masks[TreeNodePosition(level: 0, index: group)] ?? 0) == 0
  }

  /// Follows the tree from the top, because a store can keep blocks that nothing refers to any more.
  private func hasAll(from node: TreeNodePosition) -> Bool? {
    guard self.has(node) else { return false }
    guard let children = self.children[node] else { return nil }
    if node.level == 1 { return self.hasSectors(UInt64(truncatingIfNeeded: children), inGroup: node.index) }
    let fanOut: UInt64 = TreeShape.childrenPerNode(level: node.level)
    let results: [Bool?] = (0..<fanOut).filter { children >> $0 & 1 == 1 }.map {
      self.hasAll(from: TreeNodePosition(level: node.level - 1, index: node.index &* fanOut &+ $0))
    }
    return results.contains(false) ? false : results.contains(nil) ? nil : true
  }
}
