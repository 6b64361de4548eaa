// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import BlocktreeClient

@Suite("Calls that wait for an exposed server")
struct ServiceOutageTests {
  /// Takes the second and the outcome of each search, and returns whether calls wait after each failure.
  private func waits(_ searches: KeyValuePairs<Int, ServiceOutage.Cause?>) -> [Bool] {
    var outage = ServiceOutage()
    let start = ContinuousClock.now
    return searches.compactMap { second, cause in
      if cause == nil { outage.end() }
      return cause.map { outage.letsCallsWait(after: $0, at: start + .seconds(second)) }
    }
  }

  @Test("Calls do not wait for a service that was never there, or that refuses them")
  func hopeless() {
    #expect(self.waits([0: .notExposed, 1: .notExposed, 2: nil, 3: .refused]) == [false, false, false])
  }

  @Test("In each outage, calls wait ten seconds for a server, and thirty for a lost process")
  func restart() {
    let waits = self.waits([0: nil, 5: .notExposed, 14: .notExposed, 15: .notExposed, 16: nil, 17: .full])
    #expect(waits == [true, true, false, true])
    #expect(self.waits([0: nil, 5: .notExposed, 34: .unreachable, 35: .unreachable]) == [true, true, false])
    #expect(self.waits([0: .unreachable, 10: .unreachable]) == [true, false])
  }

  @Test("Calls wait again when the domain comes back before its server")
  func domainReturns() {
    let waits = self.waits([0: .unreachable, 60: .unreachable, 61: .notExposed, 71: .notExposed])
    #expect(waits == [true, false, true, false])
  }
}
