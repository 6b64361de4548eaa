// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import DomainSimulation

@Suite("Names of a simulated directory")
struct NameLedgerTests {
  /// A ledger in which name 0 was created with inode 7.
  private func ledger() -> NameLedger {
    var ledger = NameLedger()
    _ = ledger.note(ledger.beginCreation(), inode: 7, since: ledger.now())
    return ledger
  }

  /// The problems of a listing that begins now.
  private func problems(
    _ ledger: inout NameLedger, _ listing: [(name: Int, inode: UInt64)], mayRepeat: Bool = false
  ) -> [String] {
    ledger.note(listing: listing, since: ledger.now(), mayRepeat: mayRepeat)
  }

  @Test("A listing must have each acknowledged name once, with its file, and no other name")
  func listings() {
    var ledger = self.ledger()
    #expect(self.problems(&ledger, [(0, 7)]) == [])
    #expect(self.problems(&ledger, []) == ["name 0 is missing"])
    #expect(self.problems(&ledger, [(0, 8)]) == ["name 0 has inode 8, not 7"])
    #expect(self.problems(&ledger, [(0, 7), (1, 8)]) == ["name 1 was never created"])
    #expect(self.problems(&ledger, [(0, 7), (0, 7)]) == ["name 0 is repeated"])
    #expect(self.problems(&ledger, [(0, 7), (0, 7)], mayRepeat: true) == [])
  }

  @Test("A rename without an answer may take effect later, but is never undone")
  func unknownOutcome() {
    var ledger = self.ledger()
    let (target, mustExist) = (ledger.beginCreation(from: 0), ledger.beginRemoval(of: 0))
    #expect(mustExist)
    #expect(self.problems(&ledger, [(0, 7)]) == [])
    #expect(self.problems(&ledger, [(target, 7)]) == [])
    #expect(self.problems(&ledger, [(0, 7)]) == ["name 0 exists after its removal", "name 1 is missing"])
  }

  @Test("A listing need not show the changes that were acknowledged while it ran")
  func concurrentChanges() {
    var ledger = self.ledger()
    let began = ledger.now()
    _ = ledger.note(ledger.beginCreation(), inode: 8, since: ledger.now())
    _ = ledger.beginRemoval(of: 0)
    ledger.noteRemoval(of: 0)
    let problems = ledger.note(listing: [(0, 7)], since: began, mayRepeat: false)
    #expect(problems == [])
  }
}
