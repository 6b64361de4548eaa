// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import SectorStore

@Suite("The table of sessions")
struct SessionHeaderTableTests {
  @Test("stays small, and evicts the least recently used session", arguments: [false, true], [false, true])
  func manySessions(isLimitedByOwner: Bool, hasOperations: Bool) {
    var table = SessionHeaderTable(countMax: isLimitedByOwner ? 100 : 8, ownerCountMax: isLimitedByOwner ? 8 : 100)
    let sessions = (0..<UInt64(5_000)).map { SessionID(high: 0, low: $0) }
    var evicted: [SessionID] = []
    var useCountMax = 0
    for session in sessions {
      let index = LogIndex(session.low + 1)
      evicted += table.openEvictingOldest(Change.SessionOpening(session: session, owner: [1], openedAt: 0), at: index)
      if hasOperations { table.apply(Change.Operation(session: session, sequence: 1, result: []), at: index) }
      useCountMax = max(useCountMax, table.useLog.count)
    }
    #expect(evicted.elementsEqual(sessions.dropLast(8)))
    #expect(useCountMax <= 2 * 8 + 1_024)
  }
}
