// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import EmbeddedClusters
import TestSupport
import Testing

extension EverydayWork {
  func snapshots() async throws {
    let left = try await self.put("left", "left")
    try await self.put("right", "right")
    let files = try await self.bob.readFiles(["left", "middle", "right"], in: self.folder.path).files
    #expect(files.map(\.bytes) == [Array("left".utf8), Array("right".utf8)])
    #expect(files.first?.token == left.contentToken)
  }

  func transactions() async throws {
    try await self.put("10", "debit")
    try await self.ann.transact(in: self.folder.path) { books in
      let amount = try await books.read("debit").bytes
      books.remove("debit")
      books.write(amount, to: "credit")
    }
    #expect(try await self.text("credit") == "10")
    #expect(try await self.trashItems("debit").count == 1)
  }

  /// Each kind of check and step. The base directory is a link from outside the folder.
  func transactionsInSubfolder() async throws {
    let link = "\(WorkingFolder.outside)/ledger"
    try await self.ann.makeDirectory(self.path("ledger/sub"), makesParents: true)
    try await self.ann.makeSymbolicLink(link, to: self.path("ledger"))
    for name in ["edited", "moved", "removed", "lock"] { try await self.put(name, "ledger/\(name)") }
    try await self.ann.withLockedFile(self.path("ledger/lock"), .exclusive) { token in
      let before = try await self.bob.readFiles(in: link)
      let names = try #require(before.directoryToken)
      var change = self.ann.transaction(in: link)
      change.requireUnchanged("edited", token: try #require(before["edited"]).token)
      change.requireUnchanged(".", token: names)
      change.requireExists("sub")
      change.requireAbsent("made")
      change.requireLock("lock", token: token)
      change.write(Array("new".utf8), to: "edited")
      change.rename("moved", to: "sub/moved")
      change.remove("removed")
      change.makeDirectory("made")
      let failures: [String: (inout FileTransaction) -> Void] = [
        "FILE_CHANGED": { $0.requireUnchanged("lock", token: names) },
        "NOT_FOUND": { $0.requireExists("nothing") }, "ALREADY_EXISTS": { $0.requireAbsent("sub") },
        "FENCED": { $0.requireLock("moved", token: token) },
      ]
      for (reason, addCheck) in failures {
        var failing = change
        addCheck(&failing)
        let error = await #expect(throws: BlocktreeError.self) { try await failing.commit() }
        #expect(error?.reason?.rawValue == reason && error?.metadata["check"] == "5", "\(reason)")
      }
      let tokens = try await change.commit()
      let after = try await self.bob.readFiles(["edited", "moved", "sub/moved", "removed", "made"], in: link).files
      #expect(after.map(\.path) == ["edited", "sub/moved", "made"])
      #expect(after.map(\.bytes) == [Array("new".utf8), Array("moved".utf8), []])
      #expect(after.map(\.token) == tokens.filter { !$0.isEmpty })
    }
  }
}
