// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization
import Testing
import Trust

@testable import Sectors

struct HolderAdmissionTests {
  private final class Refusals: Sendable {
    let count = Mutex(0)
  }

  private static func holder(_ number: Int) throws -> LeaseHolderID {
    try #require(LeaseHolderID(Data(repeating: UInt8(number), count: 16), of: TreePath(parsing: "/anna")))
  }

  /// Lets holders arrive in the order of their numbers, while the first one has the turn. Then ends one turn at a time.
  ///
  /// - Parameter others: the holders of a second principal.
  /// - Returns: the holders in the order of their admission, and those that were refused.
  private static func admit(
    _ count: Int, urgent: Set<LeaseHolderID> = [], others: Set<Int> = [], places: SharedLimit = SharedLimit(100)
  ) async throws -> (admitted: [Int], refused: [Int]) {
    let (turns, beginTurn) = AsyncStream.makeStream(of: CheckedContinuation<Void, Never>.self)
    let admission = HolderAdmission(places: places) {
      await withCheckedContinuation { beginTurn.yield($0) }
    }
    let refusals = Refusals()
    return try await withThrowingTaskGroup(of: (number: Int, isAdmitted: Bool).self) { group in
      var turns = turns.makeAsyncIterator()
      var turn: CheckedContinuation<Void, Never>?
      var (admitted, refused): ([Int], [Int]) = ([], [])
      for number in 0..<count {
        let holder = try Self.holder(number)
        let principal = try TreePath(parsing: others.contains(number) ? "/bob" : "/anna")
        group.addTask {
          let isAdmitted = (try? await admission.admit(holder, of: principal) { urgent }) != nil
          if !isAdmitted { refusals.count.withLock { $0 += 1 } }
          return (number, isAdmitted)
        }
        if number == 0 { turn = await turns.next() }
        while admission.waiterCount + refusals.count.withLock({ $0 }) < number { await Task.yield() }
        if refusals.count.withLock({ $0 }) > refused.count, let result = try await group.next() {
          refused.append(result.number)
        }
      }
      while let present = turn {
        let isLast = admission.waiterCount == 0
        present.resume()
        if let result = try await group.next(), result.isAdmitted { admitted.append(result.number) }
        turn = isLast ? nil : await turns.next()
      }
      return (admitted, refused)
    }
  }

  @Test func holdersAreAdmittedOneAtATimeInTheirOrder() async throws {
    #expect(try await Self.admit(5).admitted == [0, 1, 2, 3, 4])
  }

  @Test func holdersThatACommitAwaitsGoFirst() async throws {
    let urgent = Set(try [4, 2].map(Self.holder))
    #expect(try await Self.admit(5, urgent: urgent).admitted == [0, 2, 4, 1, 3])
  }

  @Test func holdersBeyondTheLimitAreRefusedAtOnce() async throws {
    let result = try await Self.admit(5, places: SharedLimit(100, ownMax: 3))
    #expect(result.admitted == [0, 1, 2])
    #expect(result.refused == [3, 4])
  }

  @Test func onePrincipalCannotFillTheQueue() async throws {
    let places = SharedLimit(6)
    let result = try await Self.admit(9, others: [8], places: places)
    #expect(result.admitted == [0, 1, 2, 8])
    #expect(result.refused == [3, 4, 5, 6, 7])
    #expect(places.used == 0)
  }
}
