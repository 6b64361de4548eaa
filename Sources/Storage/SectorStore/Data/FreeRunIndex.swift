// SPDX-License-Identifier: Apache-2.0

/// Lets a ``SlotPool`` skip the regions of its bitmap in which no run of free slots is long enough.
///
/// Each region has an upper bound for the length of the runs that begin in it. A tree of maxima finds the next region
/// with a high enough bound.
struct FreeRunIndex: Sendable {
  /// The bounds of the regions, then the maximum of each group of those, and so on, up to a single group.
  private var levels: [[UInt8]] = [[]]
  /// The cost of all searches so far. A group has the size of one word.
  private(set) var examinedGroupCount: Int = 0

  private static let groupSize: Int = 8

  /// Adds regions without free slots.
  mutating func grow(to regionCount: Int) {
    var (level, count): (Int, Int) = (0, regionCount)
    while true {
      if level == self.levels.count { self.levels.append([self.maximum(ofGroup: 0, level: level - 1)]) }
      self.levels[level].append(contentsOf: repeatElement(0, count: count - self.levels[level].count))
      if count <= Self.groupSize { return }
      (level, count) = (level + 1, (count + Self.groupSize - 1) / Self.groupSize)
    }
  }

  mutating func setBound(_ length: Int, ofRegion region: Int) {
    var (position, bound): (Int, UInt8) = (region, UInt8(clamping: length))
    for level in self.levels.indices {
      if exchange(&self.levels[level][position], with: bound) == bound { return }
      position /= Self.groupSize
      bound = self.maximum(ofGroup: position, level: level)
    }
  }

  private func maximum(ofGroup group: Int, level: Int) -> UInt8 {
    self.levels[level].dropFirst(group * Self.groupSize).prefix(Self.groupSize).max() ?? 0
  }

  /// The nearest region from `start` on that may have a run of this length.
  ///
  /// - Parameter step: 1 to search upwards, -1 to search downwards.
  mutating func region(withRunOf length: Int, from start: Int, step: Int = 1) -> Int? {
    var (level, position): (Int, Int) = (0, start)
    while level < self.levels.count, self.levels[level].indices.contains(position) {
      self.examinedGroupCount += 1
      let group: Int = position / Self.groupSize
      let members: Range<Int> = self.members(ofGroup: group, level: level)
      while members.contains(position), self.levels[level][position] < length { position += step }
      if !members.contains(position) {
        (level, position) = (level + 1, group + step)
      } else if level == 0 {
        return position
      } else {
        let children: Range<Int> = self.members(ofGroup: position, level: level - 1)
        (level, position) = (level - 1, step > 0 ? children.lowerBound : children.upperBound - 1)
      }
    }
    return nil
  }

  private func members(ofGroup group: Int, level: Int) -> Range<Int> {
    group * Self.groupSize..<min((group + 1) * Self.groupSize, self.levels[level].count)
  }
}
