// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import DomainSimulation

@Suite("The ledger of a quiet directory")
struct QuietLedgerTests {
  private final class Script {
    var ledger = QuietLedger()

    func accepts(_ outcome: QuietLedger.Outcome, _ path: String..., by role: Role = .resident, since: Int? = nil)
      -> Bool
    {
      self.ledger.note(outcome, of: .stat(path), by: role, since: since ?? self.ledger.oldestIndex(for: role)) == nil
    }

    func make(_ change: QuietTree.Change) {
      self.ledger.begin(change, inMountOf: nil)
      self.ledger.acknowledge()
    }
  }

  private let script = Script()

  @Test("A read shows a change that was acknowledged before it began")
  func acknowledgedChange() {
    self.script.make(.rename("a", to: "c"))
    #expect(!self.script.accepts(.size(1), "a"))
    #expect(!self.script.accepts(.missing, "c"))
    #expect(self.script.accepts(.size(1), "c"))
    #expect(self.script.accepts(.size(1), "a", since: 0))
  }

  @Test("After a read has shown an unfinished change, only the changing mount may show the former state")
  func unfinishedChange() {
    self.script.ledger.begin(.rename("a", to: "c"), inMountOf: .owner)
    #expect(self.script.accepts(.size(1), "a"))
    #expect(self.script.accepts(.missing, "a"))
    #expect(!self.script.accepts(.size(1), "a"))
    #expect(self.script.accepts(.size(1), "a", by: .owner))
    self.script.ledger.acknowledge()
    #expect(!self.script.accepts(.size(1), "a", by: .owner))
  }

  @Test("Only the owner can look into a closed subdirectory")
  func closedSubdirectory() {
    self.script.make(.toggleAccess)
    self.script.make(.renameSubdirectory)
    #expect(!self.script.accepts(.size(3), "e", "a"))
    #expect(self.script.accepts(.denied, "e", "a"))
    #expect(self.script.accepts(.size(3), "e", "a", by: .owner))
    #expect(!self.script.accepts(.size(3), "d", "a", by: .owner))
  }
}
