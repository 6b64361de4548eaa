// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The locks of one owner on a file.
struct LockRanges: Hashable, Sendable {
  struct LockedRange: Hashable, Sendable {
    var range: Range<UInt64>
    var kind: FileLockKind
  }

  /// Sorted, without overlaps.
  private(set) var parts: [LockedRange] = []

  var isEmpty: Bool { self.parts.isEmpty }

  /// Sets the owner's lock on a range, replacing earlier ones there.
  ///
  /// - Parameter kind: nil for no lock.
  mutating func set(_ kind: FileLockKind?, _ range: Range<UInt64>) {
    var parts: [LockedRange] = []
    for part in self.parts {
      let (before, after) = (
        part.range.clamped(to: 0..<range.lowerBound), part.range.clamped(to: range.upperBound..<UInt64.max)
      )
      if !before.isEmpty { parts.append(LockedRange(range: before, kind: part.kind)) }
      if !after.isEmpty { parts.append(LockedRange(range: after, kind: part.kind)) }
    }
    if let kind { parts.append(LockedRange(range: range, kind: kind)) }
    self.parts = parts.sorted { $0.range.lowerBound < $1.range.lowerBound }
  }

  /// The owner's locks within a range; the kind is nil for parts without a lock.
  func pieces(of range: Range<UInt64>) -> [(range: Range<UInt64>, kind: FileLockKind?)] {
    var pieces: [(range: Range<UInt64>, kind: FileLockKind?)] = []
    var start = range.lowerBound
    for part in self.parts {
      let common = part.range.clamped(to: range)
      guard !common.isEmpty else { continue }
      if start < common.lowerBound { pieces.append((start..<common.lowerBound, nil)) }
      pieces.append((common, part.kind))
      start = common.upperBound
    }
    if start < range.upperBound { pieces.append((start..<range.upperBound, nil)) }
    return pieces
  }

  /// The first of these locks that would conflict with another owner's lock.
  func conflict(with kind: FileLockKind, _ range: Range<UInt64>) -> LockedRange? {
    self.parts.first { $0.range.overlaps(range) && ($0.kind == .exclusive || kind == .exclusive) }
  }
}
