// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Node

@Suite("The health of a node")
struct HealthStateTests {
  @Test("An ended node never becomes SERVING again, even if that is reported at the same time")
  func end() async {
    for _ in 0..<1_000 {
      let health = HealthState()
      await withTaskGroup(of: Void.self) { group in
        group.addTask {
          while !Task.isCancelled {
            for _ in 0..<100 { health.set(isServing: true) }
            // The task that ends the node may need this thread.
            await Task.yield()
          }
        }
        while !health.isServing { await Task.yield() }
        health.end()
        group.cancelAll()
      }
      // One detected failure is enough.
      guard !health.isServing else {
        Issue.record("It serves after its end.")
        return
      }
    }
  }

  @Test("A member is SERVING once it answers and has caught up, in any order")
  func member() {
    for answersFirst in [true, false] {
      let health = HealthState()
      health.set(isCatchingUp: true)
      if answersFirst { health.set(isServing: true) } else { health.set(isCatchingUp: false) }
      #expect(!health.isServing)
      if answersFirst { health.set(isCatchingUp: false) } else { health.set(isServing: true) }
      #expect(health.isServing)
      health.end()
      health.set(isCatchingUp: false)
      #expect(!health.isServing)
    }
  }

  @Test("Watchers get all changes in order, the last one when the node ends")
  func watching() async {
    let health = HealthState()
    var changes = health.changes().makeAsyncIterator()
    #expect(await changes.next() == false)
    health.set(isServing: true)
    #expect(await changes.next() == true)
    health.end()
    health.set(isServing: true)
    #expect(await changes.next() == false)
    #expect(await changes.next() == nil)
    var late = health.changes().makeAsyncIterator()
    #expect(await late.next() == false)
    #expect(await late.next() == nil)
  }
}
