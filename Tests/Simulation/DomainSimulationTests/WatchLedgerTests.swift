// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing

@testable import DomainSimulation

@Suite("Events of a simulated watch")
struct WatchLedgerTests {
  private static let id = FileID(generation: 0, inode: 7)

  private func event(_ kind: WatchEvent.Kind, _ path: String = "/d/a", version: UInt64 = 2) -> WatchEvent {
    WatchEvent(
      kind, path: path, formerPath: kind == .renamed ? "/d/a" : nil, id: Self.id, type: .file, version: version)
  }

  private func isReported(_ change: WatchLedger.Change?, before: [WatchEvent] = [], after: [WatchEvent]) -> Bool {
    var ledger = WatchLedger()
    ledger.note(before)
    ledger.note(change, of: "/d/a", since: ledger.moment)
    ledger.note(after)
    return ledger.unreportedPaths.isEmpty
  }

  @Test("A change needs an event with its version or a later one, unless its result is unknown")
  func versions() {
    let change = WatchLedger.Change.modified(Self.id, version: 2)
    #expect(self.isReported(change, after: [self.event(.created, version: 3)]))
    #expect(!self.isReported(change, after: [self.event(.changed, version: 1)]))
    #expect(!self.isReported(change, after: [self.event(.changed, "/d/b")]))
    #expect(self.isReported(nil, after: []))
  }

  @Test("`lost` accounts for all earlier changes, and `names` only for changes of names")
  func losses() {
    let change = WatchLedger.Change.modified(Self.id, version: 2)
    #expect(self.isReported(change, after: [self.event(.lost, "/d")]))
    #expect(!self.isReported(change, before: [self.event(.lost, "/d")], after: []))
    #expect(!self.isReported(change, after: [self.event(.names, "/d")]))
    #expect(self.isReported(.named(Self.id, version: 2), after: [self.event(.names, "/d")]))
  }

  @Test("A removal needs an event if the watch has reported the name")
  func removals() {
    #expect(self.isReported(.removed, after: []))
    #expect(!self.isReported(.removed, before: [self.event(.created)], after: []))
    #expect(!self.isReported(.removed, after: [self.event(.names, "/d"), self.event(.created)]))
    for last in [self.event(.removed), self.event(.renamed, "/d/b"), self.event(.names, "/d")] {
      #expect(self.isReported(.removed, before: [self.event(.created)], after: [last]))
    }
  }
}
