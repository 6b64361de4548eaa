// SPDX-License-Identifier: Apache-2.0

import Synchronization
import Testing
import Trust

@testable import Transport

@Suite("The budget for received bytes")
struct ReceiveBudgetTests {
  @Test("Bytes count for their connection and for all connections together")
  func totals() {
    let total = ReceiveBudget(limit: 1000)
    let connections = [0, 1].map { _ in ReceiveBudget(limit: 600, within: total) }
    #expect(connections[0].charge(600))
    #expect(!connections[1].charge(401), "Together, they have too much.")
    connections[1].release(401)
    #expect(connections[1].charge(0), "What was released is released above, too.")
    #expect(!connections[0].charge(1), "The connection has too much.")
    connections[0].release(601)
    #expect(total.charge(1000))
    #expect(!total.charge(1))
  }

  @Test("Reservations leave most of each budget to calls, and some to other principals")
  func reservations() {
    let total = ReceiveBudget(limit: 800)
    let principals = (0..<3).map { _ in ReceiveBudget(sharing: total) }
    #expect(ReceiveBudget(limit: 120, within: principals[0]).reserve(upTo: 500) == 30)
    #expect(principals.map { $0.reserve(upTo: 500) } == [70, 100, 0])
  }
}

@Suite("Promises")
struct PromiseTests {
  @Test("A promise gets its value once, for all waiting tasks")
  func settled() async throws {
    let eventual = Promise<Int>()
    async let first = eventual.value
    eventual.settle(.success(1))
    eventual.settle(.success(2))
    #expect(try await first == 1)
    #expect(try await eventual.value == 1)
  }

  @Test("A cancelled task stops waiting, also if it was cancelled before")
  func cancelled() async throws {
    let eventual = Promise<Int>()
    for _ in 0..<100 {
      let task = Task { try await eventual.value }
      await Task.yield()
      task.cancel()
      await #expect(throws: CancellationError.self) { try await task.value }
    }
    eventual.settle(.success(1))
    #expect(try await eventual.value == 1)
  }
}

@Suite("Listening addresses")
struct ListenAddressTests {
  @Test("The port can be omitted", arguments: ["127.0.0.1:0", "[::1]:0", "node.example:8080"])
  func texts(_ text: String) throws {
    #expect("\(try ListenAddress(parsing: text))" == text)
  }

  @Test("Addresses are checked", arguments: ["", ":0", "host", "host:", "::1:0", "ho st:0", "host:65536", "host:00"])
  func malformed(_ text: String) {
    #expect(throws: TrustError.self) { try ListenAddress(parsing: text) }
  }
}
