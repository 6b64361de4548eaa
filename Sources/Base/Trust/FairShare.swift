// SPDX-License-Identifier: Apache-2.0

/// Shares a limit among principals, so that none of them can take all of it.
///
/// An eighth of the limit is reserved for operators, and for urgent operations such as revoking a key. Of the rest, a
/// principal gets no more once it has as much as is still free. So one greedy principal gets half of it, and two get a
/// third each, which always leaves as much for others as each of them has.
package struct FairShare: Hashable, Sendable {
  package let limit: Int

  package init(limit: Int) { self.limit = limit }

  /// The part that ordinary callers cannot use.
  package var reserve: Int { self.limit / 8 }

  /// Whether a principal may have one more.
  ///
  /// - Parameters:
  ///   - own: the number that it has.
  ///   - used: the number that all principals have together.
  ///   - mayUseReserve: whether it may use the reserve, and is exempt from sharing.
  package func allows(own: Int, used: Int, mayUseReserve: Bool = false) -> Bool {
    if mayUseReserve { return used < self.limit }
    return own < self.limit - self.reserve - used
  }
}
