// SPDX-License-Identifier: Apache-2.0

private import Support

/// Tracks how much of a limited resource each principal uses, shared among them by ``FairShare``.
package final class SharedLimit: Sendable {
  private struct State {
    var used = 0
    /// Use by principal, without those that use nothing.
    var usageByPrincipal: [TreePath: Int] = [:]
  }

  /// The part that one principal was given. It is returned when the last reference to this object is gone.
  package final class Reservation: Sendable {
    private let limit: SharedLimit
    private let principal: TreePath
    private let count: Int

    fileprivate init(_ limit: SharedLimit, _ principal: TreePath, _ count: Int) {
      self.limit = limit
      self.principal = principal
      self.count = count
    }

    deinit { self.limit.release(self.count, of: self.principal) }
  }

  private let share: FairShare
  private let perPrincipalLimit: Int
  private let state = Mutex(State())

  /// - Parameters:
  ///   - limit: the total amount.
  ///   - ownMax: the most that one principal gets, even if more is free.
  package init(_ limit: Int, ownMax: Int = .max) {
    self.share = FairShare(limit: limit)
    self.perPrincipalLimit = ownMax
  }

  package var totalLimit: Int { self.share.limit }

  /// The amount that all principals use together.
  package var used: Int { self.state.withLock { $0.used } }

  /// Takes an amount for a principal; nil if the principal gets no more.
  ///
  /// - Parameter mayUseReserve: as in ``FairShare/allows(own:used:mayUseReserve:)``. If true, the limit for one
  ///   principal does not apply either.
  package func reserve(_ count: Int = 1, for principal: TreePath, mayUseReserve: Bool = false) -> Reservation? {
    guard count > 0, count <= self.share.limit else { return nil }
    let isAllowed = self.state.withLock { state in
      let own = state.usageByPrincipal[principal, default: 0]
      guard mayUseReserve || own <= self.perPrincipalLimit - count,
        self.share.allows(own: own + count - 1, used: state.used + count - 1, mayUseReserve: mayUseReserve)
      else { return false }
      state.usageByPrincipal[principal] = own + count
      state.used += count
      return true
    }
    return isAllowed ? Reservation(self, principal, count) : nil
  }

  private func release(_ count: Int, of principal: TreePath) {
    self.state.withLock { state in
      let rest = state.usageByPrincipal[principal, default: 0] - count
      state.usageByPrincipal[principal] = rest > 0 ? rest : nil
      state.used -= count
    }
  }
}
