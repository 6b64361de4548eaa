// SPDX-License-Identifier: Apache-2.0

internal import Support

/// Runs a few jobs at a time. Callers take turns, so a caller with many jobs delays another one by one job.
package final class FairQueue: Sendable {
  private struct Ticket: Equatable, Sendable {
    let caller: String
    let round: UInt64
  }

  private struct State: StateWithWaiters {
    /// The running jobs, and then the waiting jobs in the order of their rounds.
    var tickets: [Ticket] = []
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    var lastWaiterID: UInt64 = 0
  }

  private let width: Int
  private let state: Mutex<State> = Mutex(State())

  /// - Parameter width: the number of jobs that run at once. Callers must limit the number of waiting jobs.
  package init(width: Int) { self.width = width }

  /// The number of running and waiting jobs.
  package var count: Int { self.state.withLock { $0.tickets.count } }

  package func run<Value: Sendable>(for caller: String, _ job: @Sendable () async throws -> Value) async throws -> Value
  {
    let ticket: Ticket = self.enqueue(caller)
    defer { self.remove(ticket) }
    let mayRun: @Sendable (State) -> Bool = { $0.tickets.prefix(self.width).contains(ticket) }
    while !self.state.withLock({ mayRun($0) }) {
      try Task.checkCancellation()
      await self.state.wait(unless: mayRun)
    }
    return try await job()
  }

  private func enqueue(_ caller: String) -> Ticket {
    self.state.withLock { state in
      let earlier: [Ticket] = state.tickets.prefix(self.width) + state.tickets.filter { $0.caller == caller }
      let ticket: Ticket = Ticket(caller: caller, round: (earlier.map(\.round).max() ?? 0) + 1)
      state.tickets.insert(ticket, at: state.tickets.firstIndex { $0.round > ticket.round } ?? state.tickets.count)
      return ticket
    }
  }

  private func remove(_ ticket: Ticket) {
    let waiters: [CheckedContinuation<Void, Never>] = self.state.withLock { state in
      state.tickets.removeAll { $0 == ticket }
      defer { state.waiters = [:] }
      return Array(state.waiters.values)
    }
    for waiter in waiters { waiter.resume() }
  }
}
