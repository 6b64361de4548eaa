// SPDX-License-Identifier: Apache-2.0

/// Finds how far a run of stored sectors, or of holes, extends from a given sector.
///
/// It does no I/O. While `sectorsToLoad` is not nil, the caller loads the nodes above these sectors and calls
/// `advance(in:)`. Each search has a limit, so a long run takes several searches.
package struct HoleBoundaryScan: Sendable {
  /// Whether the first sector is a hole; false before the first call to `advance(in:)`.
  package private(set) var isHole = false
  /// The end of the run so far, exclusive.
  package private(set) var end: UInt64
  /// Whether the run is known to end at `end`.
  package private(set) var isEndKnown = false
  private let startSector: UInt64
  private let sectorCount: UInt64
  private var stepsLeft = Self.stepsMax

  /// The number of stored sectors whose nodes are loaded at once.
  private static let sectorsPerLoad = 64 * UInt64(TreeShape.leavesPerNode)
  private static let stepsMax = 8

  /// - Parameter sector: a sector of the file.
  package init(from sector: UInt64, in tree: IntegrityTree) {
    (self.startSector, self.end, self.sectorCount) = (sector, sector, tree.sectorCount)
  }

  /// The sectors whose nodes the next `advance(in:)` needs; nil when the search is over.
  package var sectorsToLoad: Range<UInt64>? {
    guard !self.isEndKnown, self.stepsLeft > 0, self.end < self.sectorCount else { return nil }
    // Stored sectors are usually followed by more of them. Large holes have no nodes to load.
    let goesAhead = self.end > self.startSector && !self.isHole
    return self.end..<min(self.end + (goesAhead ? Self.sectorsPerLoad : 1), self.sectorCount)
  }

  /// Extends the run as far as nodes are loaded.
  package mutating func advance(in tree: IntegrityTree) throws(IntegrityError) {
    self.stepsLeft -= 1
    let first = self.end
    while self.end < self.sectorCount {
      let isHole: Bool
      do throws(IntegrityError) { isHole = try tree.leaf(at: self.end).isHole } catch {
        if case .nodeMissing = error, self.end > first { return }
        throw error
      }
      if self.end == self.startSector { self.isHole = isHole }
      guard isHole == self.isHole else { break }
      self.end = isHole ? tree.endOfEmptySubtree(from: self.end) ?? self.end + 1 : self.end + 1
    }
    self.isEndKnown = true
  }
}
