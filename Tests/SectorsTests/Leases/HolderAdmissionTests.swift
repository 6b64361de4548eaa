// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing
import Trust

@testable import Sectors

struct HolderAdmissionTests {
  private static func holder(_ number: Int) throws -> LeaseHolderID {
    try #require(LeaseHolderID(Data(repeating: UInt8(number), count: 16), of: TreePath(parsing: "/anna")))
  }

  /// Lets holders arrive in the order of their numbers, while the first one has the turn. Then ends one turn at a time.
  ///
  /// - Returns: the holders in the order of their admission, and those that were refused.
  private static func admit(
    _ count: Int, urgent: Set<LeaseHolderID> = [], waiterCountMax: Int = 100
  ) async throws -> (admitted: [Int], refused: [Int]) {
    let (turns, beginTurn) = AsyncStream.makeStream(of: CheckedContinuation<Void, Never>.self)
    let admission = HolderAdmission(waiterCountMax: waiterCountMax) {
      await withCheckedContinuation { beginTurn.yield($0) }
    }
    return try await withThrowingTaskGroup(of: (number: Int, isAdmitted: Bool).self) { group in
      var turns = turns.makeAsyncIterator()
      var turn: CheckedContinuation<Void, Never>?
      var (admitted, refused): ([Int], [Int]) = ([], [])
      for number in 0..<count {
        let holder = try Self.holder(number)
        group.addTask { (number, (try? await admission.admit(holder) { urgent }) != nil) }
        if number == 0 {
          turn = await turns.next()
        } else if number <= waiterCountMax {
          while admission.waiterCount < number { await Task.yield() }
        } else if let result = try await group.next(), !result.isAdmitted {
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
    let result = try await Self.admit(5, waiterCountMax: 2)
    #expect(result.admitted == [0, 1, 2])
    #expect(result.refused == [3, 4])
  }
}
