// SPDX-License-Identifier: Apache-2.0

internal import Routes
private import Support
internal import Trust

/// Caches the results of searches for processes, and lets equal searches share one call.
///
/// Follows the rules of `RouteTable`: entries expire after the lifetime in the answer, and at the latest after
/// `AnswerLifetime`. They take at most ``byteCountMax``. Entries with a process that could not be reached are removed.
final class ProcessSearchCache: Sendable {
  /// Memory for all entries, in bytes.
  static let byteCountMax = 1 << 20
  /// The maximum number of shared searches at a time. Further searches are not shared.
  static let concurrentSharedSearchesMax = 256
  /// The maximum number of callers that wait for shared searches. Further callers search themselves.
  static let waiterCountMax = 4096

  /// The result of a search, and the part of it that can be cached.
  struct Answer: Sendable {
    let result: FindResult
    /// Nil if the result must not be cached.
    let learned: (found: MatchingProcesses, top: TreePath)?
  }

  /// Identifies searches that can share their result.
  private struct Key: Hashable, Sendable {
    let query: FindQuery
    /// Searches with different timeouts do not wait for each other.
    let timeout: Duration?
    /// A refresh must not wait for an older search, which may have missed the latest change.
    let isRefresh: Bool
  }

  private enum NextAction: Sendable {
    case remembered(MatchingProcesses)
    case ask
    /// Search without sharing the result, because too many searches are running.
    case askAlone
    case answered(FindResult)
    /// The caller that was searching was cancelled: search again.
    case again
  }

  private typealias Waiter = (id: UInt64, continuation: CheckedContinuation<NextAction, any Error>)

  private struct State {
    var routeTable: RouteTable
    var table = QueryTable<Key, Waiter>(
      queryCountMax: ProcessSearchCache.concurrentSharedSearchesMax, waiterCountMax: ProcessSearchCache.waiterCountMax)
    var lastWaiterID: UInt64 = 0
  }

  private let now: @Sendable () -> RouteTime
  private let state: Mutex<State>

  /// - Parameter now: the current time, on a clock that never goes back.
  init(now: @escaping @Sendable () -> RouteTime) {
    self.now = now
    let limits = RouteLimits(byteCountMax: Self.byteCountMax, lifetimeMax: AnswerLifetime.positive)
    self.state = Mutex(State(routeTable: RouteTable(limits: limits)))
  }

  /// Returns a cached result, waits for an equal search, or starts a new one.
  ///
  /// - Parameters:
  ///   - timeout: the timeout of `ask`.
  ///   - refresh: whether to ignore cached results.
  func findProcesses(
    _ query: FindQuery, timeout: Duration?, refresh: Bool, _ ask: () async throws -> Answer
  ) async throws -> FindResult {
    let key = Key(query: query, timeout: timeout, isRefresh: refresh)
    while true {
      switch try await self.nextAction(key) {
      case .remembered(let found):
        let step = FindStep(
          directory: "\(found.directory ?? query.scope)", process: nil, event: .remembered(lifetime: found.lifetime))
        return FindResult(found: FoundProcesses(found), steps: [step])
      case .answered(let result): return result
      case .again: try Task.checkCancellation()
      case .askAlone:
        let answer = try await ask()
        self.state.withLock { self.learn(answer, of: query, &$0.routeTable) }
        return answer.result
      case .ask:
        do {
          let answer = try await ask()
          self.finish(key, .success(.answered(answer.result)), answer)
          return answer.result
        } catch {
          self.finish(key, Task.isCancelled ? .success(.again) : .failure(error), nil)
          throw error
        }
      }
    }
  }

  /// Removes all results for the directory of a process that could not be reached.
  func drop(process: TreePath) {
    guard let directory = process.parent else { return }
    self.state.withLock { $0.routeTable.trie.dropAll(at: directory) }
  }

  // MARK: Turns

  private func nextAction(_ key: Key) async throws -> NextAction {
    let id = self.state.withLock { state in
      state.lastWaiterID += 1
      return state.lastWaiterID
    }
    return try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { continuation in
        let turn = self.state.withLock { state -> NextAction? in
          // Check under the same lock as `finish`, so that a result that has just arrived is not requested again.
          if !key.isRefresh, let found = state.routeTable.lookUpCache(key.query, now: self.now()) {
            return .remembered(found)
          }
          switch state.table.join(key, as: (id, continuation)) {
          case .lead: return .ask
          case .full: return .askAlone
          case .wait: return nil
          }
        }
        if let turn { continuation.resume(returning: turn) }
        // The task was cancelled before it was waiting, so the handler below has not found it.
        if turn == nil, Task.isCancelled { self.cancelWait(key, id) }
      }
    } onCancel: {
      self.cancelWait(key, id)
    }
  }

  private func cancelWait(_ key: Key, _ id: UInt64) {
    let waiter = self.state.withLock { $0.table.leave(key) { $0.id == id } }
    waiter?.continuation.resume(throwing: CancellationError())
  }

  private func finish(_ key: Key, _ turn: Result<NextAction, any Error>, _ answer: Answer?) {
    let waiters = self.state.withLock { state in
      if let answer { self.learn(answer, of: key.query, &state.routeTable) }
      return state.table.finish(key)
    }
    for waiter in waiters { waiter.continuation.resume(with: turn) }
  }

  private func learn(_ answer: Answer, of query: FindQuery, _ routeTable: inout RouteTable) {
    guard let (found, top) = answer.learned else { return }
    routeTable.cache(found, of: query, upTo: top, now: self.now())
  }
}

// MARK: Conversions

extension FoundProcesses {
  fileprivate init(_ found: MatchingProcesses) {
    self.init(
      directory: found.directory?.description,
      processes: found.processes.map {
        FoundProcess(path: "\($0.path)", services: $0.services.map(\.name), addresses: $0.addresses.map(\.description))
      }, lifetime: found.lifetime, isStale: found.mayBeStale)
  }
}

extension MatchingProcesses {
  /// Nil if a part of the result cannot be cached.
  ///
  /// - Parameter lifetime: an additional limit for the lifetime.
  init?(_ found: FoundProcesses, within lifetime: Duration?) {
    var processes: [KnownProcess] = []
    for process in found.processes {
      guard let path = try? TreePath(parsing: process.path),
        let services = try? process.services.map({ try Service($0) }),
        let addresses = try? process.addresses.map({ try NetworkAddress(parsing: $0) })
      else { return nil }
      processes.append(KnownProcess(path: path, services: services, addresses: addresses))
    }
    let own = found.processes.isEmpty ? min(found.lifetime, AnswerLifetime.negative) : found.lifetime
    self.init(
      directory: found.directory.flatMap { try? TreePath(parsing: $0) }, processes: processes,
      lifetime: min(own, lifetime ?? own), isStale: found.isStale)
  }
}
