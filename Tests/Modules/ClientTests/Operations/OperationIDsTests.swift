// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import Synchronization
import Testing

@Suite("Operation ids")
struct OperationIDsTests {
  private struct Refused: Error {}

  private final class Counter: Sendable {
    let count = Atomic(0)
  }

  @Test("Concurrent callers get different numbers of one session")
  func concurrent() async throws {
    let ids = OperationIDs()
    let opened = Counter()
    let all = try await withThrowingTaskGroup(of: Blocktree_V1_OperationId.self) { group in
      for _ in 0..<100 {
        group.addTask {
          try await ids.next {
            opened.count.add(1, ordering: .relaxed)
            await Task.yield()
            return Data(repeating: 7, count: 16)
          }
        }
      }
      return try await group.reduce(into: []) { $0.append($1) }
    }
    #expect(opened.count.load(ordering: .relaxed) == 1)
    #expect(Set(all.map(\.sequence)) == Set(1...100))
  }

  @Test("A new session replaces a forgotten one")
  func forgetting() async throws {
    let ids = OperationIDs()
    let first = try await ids.next { Data(repeating: 1, count: 16) }
    ids.forgetSession(first)
    let second = try await ids.next { Data(repeating: 2, count: 16) }
    #expect(second.session == Data(repeating: 2, count: 16) && second.sequence == 1)
    // This report is about a session that was already replaced.
    ids.forgetSession(first)
    let third = try await ids.next { throw Refused() }
    #expect(third.session == second.session && third.sequence == 2)
  }

  @Test("A new session is used after a long pause, because the process may have forgotten the old one")
  func disuse() async throws {
    let ids = OperationIDs()
    let now = ContinuousClock.now
    let first = try await ids.next(now: now) { Data(repeating: 1, count: 16) }
    let soon = now + OperationIDs.sessionIdleMax
    #expect(try await ids.next(now: soon) { throw Refused() }.session == first.session)
    let late = soon + OperationIDs.sessionIdleMax + .seconds(1)
    let next = try await ids.next(now: late) { Data(repeating: 2, count: 16) }
    #expect(next.session == Data(repeating: 2, count: 16) && next.sequence == 1)
  }

  @Test("After a failure to open a session, the next caller tries again")
  func failing() async throws {
    let ids = OperationIDs()
    await #expect(throws: Refused.self) { try await ids.next { throw Refused() } }
    #expect(try await ids.next { Data(repeating: 1, count: 16) }.sequence == 1)
  }
}
