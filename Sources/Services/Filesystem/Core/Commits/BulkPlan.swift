// SPDX-License-Identifier: Apache-2.0

internal import Pacing
internal import SectorStore
internal import Sectors

/// Decides the size of a large write's pieces and commits, and how many commits overlap.
///
/// Large, overlapping commits are fastest, but a small write waits behind all of them in the log. So a plan limits them
/// by the link and by memory, and further while other clients make small writes.
struct BulkPlan: Sendable {
  static let usualPieceByteCount: Int = 2 << 20
  static let pieceByteCountMax: Int = InjectedLimit.uploadPieceBytes.value ?? BulkPlan.usualPieceByteCount
  private static let commitByteCountMax: Int = min(SectorLimits.largeCommitByteCountMax, 4 * BulkPlan.pieceByteCountMax)
  /// More uploads than this get smaller pieces.
  private static let fullSizeUploadsMax: Int = 8
  /// Up to this many uploads divide the bytes that may be in flight beside small writes.
  private static let yieldingUploadsMax: Int = 4

  let link: LinkEstimate
  /// The bytes that the link, or the disks behind it, allow in flight.
  let linkWindowByteCount: Int
  /// The long uploads at this node.
  let uploadCount: Int
  let hasSmallWrites: Bool

  /// The bytes that one write may have in flight.
  var windowByteCount: Int {
    // On a long link, a smaller window would leave the link idle.
    guard self.hasSmallWrites, !self.link.isLong else { return self.linkWindowByteCount }
    let share: Int = Self.pieceByteCountMax / 2 / min(max(self.uploadCount, 1), Self.yieldingUploadsMax)
    return min(self.linkWindowByteCount, max(share, LinkEstimate.windowByteCountMin))
  }

  /// The most bytes of a commit that joins pieces.
  var commitByteCount: Int { min(Self.commitByteCountMax, self.link.transferByteCount(within: self.windowByteCount)) }

  /// Whether to wait for more pieces although a commit could be sent. That would leave a long link idle.
  var gathersPieces: Bool { !self.link.isLong }

  /// The size of an upload's next piece.
  ///
  /// - Parameter sealedByteCount: the size so far; nil before the first piece.
  func pieceByteCount(after sealedByteCount: UInt64?) -> Int {
    // A file that fits into the link's window takes one commit.
    let limit: Int = sealedByteCount == nil ? self.linkWindowByteCount : self.commitByteCount
    // Four pieces of 15 sixteenths fit into a large commit with their tree nodes.
    let sixteenth: Int = Self.pieceByteCountMax / 16
    let share: Int = 15 * Self.fullSizeUploadsMax / max(self.uploadCount, Self.fullSizeUploadsMax)
    let wanted: Int = min(sixteenth * max(share, 1), limit)
    // The first two pieces have commits of their own.
    let isAlone: Bool = sealedByteCount ?? 0 < 2 * Self.pieceByteCountMax
    return isAlone && wanted >= 15 * sixteenth ? Self.pieceByteCountMax : wanted
  }

  /// Whether pieces of this size may share commits, or overlap.
  func combinesPieces(of byteCount: Int) -> Bool { 2 * byteCount <= self.windowByteCount }

  /// Whether one upload may have this many commits, with this many bytes together, in flight.
  func permitsInFlight(count: Int, byteCount: Int) -> Bool {
    // One commit is validated while the disks write the other. On a long link, one more waits for its answer.
    guard count <= (self.link.isLong ? 3 : 2) else { return false }
    return byteCount <= self.windowByteCount || !self.link.isLong && !self.hasSmallWrites
  }
}
