// SPDX-License-Identifier: Apache-2.0

internal import SectorStore
internal import Trust

/// The bytes that must be freed before a write fits.
struct Shortage: Hashable, Sendable {
  enum Space: Hashable, Sendable {
    case disk
    case quota(QuotaScope)

    var isOwnerQuota: Bool { if case .quota(.owner) = self { true } else { false } }
  }

  /// Contains no zeros.
  private(set) var missing: [Space: UInt64] = [:]

  var isEmpty: Bool { self.missing.isEmpty }

  /// Sets the missing bytes of a space. A count below 1 means that the write fits there.
  mutating func set(_ space: Space, missing byteCount: Int128) {
    self.missing[space] = byteCount > 0 ? UInt64(clamping: byteCount) : nil
  }

  func isReduced(by freed: [Space: UInt64]) -> Bool { freed.contains { $0.value > 0 && self.missing[$0.key] != nil } }

  mutating func subtract(_ freed: [Space: UInt64]) {
    for (space, count) in freed { self.set(space, missing: Int128(self.missing[space] ?? 0) - Int128(count)) }
  }

  func isAtLeast(_ other: Shortage) -> Bool { other.missing.allSatisfy { self.missing[$0.key] ?? 0 >= $0.value } }

  /// Whether files of an owner can count towards a space that is short.
  func concerns(owner: TreePath) -> Bool {
    self.missing.keys.contains { if case .quota(.owner(let limited)) = $0 { limited == owner.bytes } else { true } }
  }
}

extension Shortage {
  init(_ space: Space, missing byteCount: UInt64) { self.set(space, missing: Int128(byteCount)) }
}
