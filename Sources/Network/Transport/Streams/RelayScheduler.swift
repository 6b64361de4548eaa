// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import Support

/// Shares the capacity of a relay fairly among principals.
///
/// It uses deficit round robin (Shreedhar and Varghese, 1995): each principal has a queue of the tunnels that want to
/// read. In each turn of the event loop the queues are visited in turn, and each may read until it has used up its
/// share. Bytes read beyond the share are deducted from the next shares. All tunnels of a principal use one queue,
/// however many there are.
///
/// Each socket is read on its own event loop. The turns are determined on the event loop of one of the waiting tunnels.
package final class RelayScheduler: Sendable {
  private let state = Mutex(State())

  /// The bytes of one share.
  static let principalQuantum = 256 << 10

  private struct Account {
    /// The bytes that may be read before the next turn. Negative when more was read.
    var credit = RelayScheduler.principalQuantum
    var waiting: [@Sendable () -> Void] = []
    var tunnelCount = 0
  }

  private struct State {
    var accounts: [String: Account] = [:]
    /// Principals with waiting tunnels, in the order of their turns.
    var waitingPrincipals: [String] = []
    var isScheduled = false
  }

  package init() {}

  /// One tunnel's access to the shared capacity.
  package final class TunnelAccess: Sendable {
    private let scheduler: RelayScheduler
    private let principal: String

    fileprivate init(_ pace: RelayScheduler, _ principal: String) {
      self.scheduler = pace
      self.principal = principal
    }

    deinit { self.scheduler.removeTunnel(self.principal) }

    /// Calls `body` on the event loop when it is the principal's turn. Must be called on that event loop.
    func waitForTurn(on eventLoop: any EventLoop, _ body: @escaping () -> Void) {
      // `body` is called on the event loop only.
      let bound = NIOLoopBound(body, eventLoop: eventLoop)
      self.scheduler.waitForTurn(self.principal, on: eventLoop) {
        if eventLoop.inEventLoop { bound.value() } else { eventLoop.execute { bound.value() } }
      }
    }

    func spend(_ byteCount: Int) { self.scheduler.spend(byteCount, by: self.principal) }
  }

  /// Makes the access for another tunnel of a principal.
  package func makeTunnelAccess(for principal: String) -> TunnelAccess {
    self.state.withLock { $0.accounts[principal, default: Account()].tunnelCount += 1 }
    return TunnelAccess(self, principal)
  }

  private func removeTunnel(_ principal: String) {
    self.state.withLock { state in
      guard var account = state.accounts[principal] else { return }
      account.tunnelCount -= 1
      state.accounts[principal] = account.tunnelCount > 0 ? account : nil
      if account.tunnelCount == 0 { state.waitingPrincipals.removeAll { $0 == principal } }
    }
  }

  private func spend(_ byteCount: Int, by principal: String) {
    self.state.withLock { $0.accounts[principal]?.credit -= byteCount }
  }

  private func waitForTurn(_ principal: String, on eventLoop: any EventLoop, _ body: @escaping @Sendable () -> Void) {
    let begins = self.state.withLock { state in
      guard var account = state.accounts[principal] else { return false }
      account.waiting.append(body)
      if account.waiting.count == 1 { state.waitingPrincipals.append(principal) }
      state.accounts[principal] = account
      defer { state.isScheduled = true }
      return !state.isScheduled
    }
    if begins { eventLoop.execute { self.runTurn(on: eventLoop) } }
  }

  /// Lets the tunnels read whose turn it is.
  private func runTurn(on eventLoop: any EventLoop) {
    let (ready, isOver) = self.state.withLock { state -> ([@Sendable () -> Void], Bool) in
      var ready: [@Sendable () -> Void] = []
      var rest: [String] = []
      for principal in state.waitingPrincipals {
        guard var account = state.accounts[principal], !account.waiting.isEmpty else { continue }
        if account.credit <= 0 { account.credit += Self.principalQuantum }
        if account.credit > 0 {
          ready += account.waiting
          account.waiting = []
          account.credit = min(account.credit, Self.principalQuantum)
        } else {
          rest.append(principal)
        }
        state.accounts[principal] = account
      }
      state.waitingPrincipals = rest
      state.isScheduled = !rest.isEmpty
      return (ready, rest.isEmpty)
    }
    for body in ready { body() }
    // In the next turn, the principals that have used up their share get a new one.
    if !isOver { eventLoop.execute { self.runTurn(on: eventLoop) } }
  }
}
