// SPDX-License-Identifier: Apache-2.0

internal import DequeModule
private import Support
private import Transport
internal import Trust

/// Combines requests that change the same resource. One task at a time takes the pending requests of the waiting tasks,
/// performs them as a batch, and returns each result to its task. So concurrent writes to a directory share commits,
/// and the queue needs no task of its own.
///
/// Requests that name different users alternate. Otherwise turns are in order of arrival. Cancelling a waiting task
/// does not remove its request.
final class BatchingQueue<Request: Sendable, Response: Sendable>: Sendable {
  /// The result of waiting.
  private enum Turn: Sendable {
    /// This task must perform its own request and a batch of others.
    case lead
    /// Another task has performed the request.
    case done(Response)
  }

  private struct Waiting: Sendable {
    /// Nil for a task that needs exclusive access.
    let request: Request?
    let user: TreePath?
    let weight: Int
    /// Each round has at most one request of a user.
    var round: Int = 0
    let continuation: CheckedContinuation<Turn, Never>
  }

  private struct State {
    var isBusy = false
    var waiting: Deque<Waiting> = []

    mutating func add(_ new: Waiting) {
      var new: Waiting = new
      new.round = self.waiting.last { $0.user == new.user }.map { $0.round + 1 } ?? self.waiting.first?.round ?? 0
      self.waiting.insert(new, at: self.waiting.lastIndex { $0.round <= new.round }.map { $0 + 1 } ?? 0)
    }
  }

  private let state = Mutex(State())
  private let requestsPerBatchMax: Int

  /// - Parameter batchCountMax: the largest number of requests in a batch.
  init(batchCountMax: Int) { self.requestsPerBatchMax = batchCountMax }

  var waitingCount: Int { self.state.withLock { $0.waiting.count } }

  /// Performs a request, in this task or in another one.
  ///
  /// - Parameters:
  ///   - weight: the number of requests that this one counts for in a batch.
  ///   - work: performs a batch and returns one response for each request, in order.
  func submit(
    _ request: Request, of user: TreePath? = nil, weight: Int = 1, work: ([Request]) async -> [Response]
  ) async -> Response {
    switch await self.waitForTurn(request, of: user, weight: weight) {
    case .done(let response): return response
    case .lead: break
    }
    // Requests that arrived together with this one are ready to run. Let them join.
    let start: ContinuousClock.Instant = .now
    var (former, count): (Int, Int) = (-1, 0)
    while count > former, count < self.requestsPerBatchMax - 1 {
      if count > 0, .now < start + .milliseconds(100) {
        // The rest of a long message begins two tasks after the pause. On a slow machine, it would make a long step.
        await LongWork.pauseIfNeeded()
        for _ in 0..<2 { await Task.yield() }
      }
      await Task.yield()
      (former, count) = (count, self.waitingCount)
    }
    let others = self.takeBatch(weighing: self.requestsPerBatchMax - weight)
    let responses = await work([request] + others.compactMap(\.request))
    assert(responses.count == others.count + 1)
    for (waiting, response) in zip(others, responses.dropFirst()) {
      waiting.continuation.resume(returning: .done(response))
    }
    self.resumeNextTask()
    return responses[0]
  }

  /// Runs `work` with exclusive access: no request is performed at the same time.
  func runExclusively<Result, Failure>(_ work: () async throws(Failure) -> Result) async throws(Failure) -> Result {
    _ = await self.waitForTurn(nil)
    defer { self.resumeNextTask() }
    return try await work()
  }

  private func waitForTurn(_ request: Request?, of user: TreePath? = nil, weight: Int = 1) async -> Turn {
    await withCheckedContinuation { continuation in
      let leads = self.state.withLock { state in
        if !state.isBusy {
          state.isBusy = true
          return true
        }
        state.add(Waiting(request: request, user: user, weight: weight, continuation: continuation))
        return false
      }
      if leads { continuation.resume(returning: .lead) }
    }
  }

  private func takeBatch(weighing weightMax: Int) -> [Waiting] {
    self.state.withLock { state in
      var (taken, rest): ([Waiting], Int) = ([], weightMax)
      while let next = state.waiting.first, next.request != nil, next.weight <= rest {
        rest -= next.weight
        taken.append(next)
        state.waiting.removeFirst()
      }
      return taken
    }
  }

  private func resumeNextTask() {
    let next = self.state.withLock { state -> Waiting? in
      if state.waiting.isEmpty { state.isBusy = false }
      return state.waiting.popFirst()
    }
    next?.continuation.resume(returning: .lead)
  }
}
