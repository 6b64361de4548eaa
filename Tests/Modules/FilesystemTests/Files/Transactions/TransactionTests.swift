// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import Filesystem

private typealias T = Transactor

@Suite("Transactions")
struct TransactionTests: TeamSuite {
  /// `/p/d` has the files `a` and `b`, and the directory `sub` with `c`. `/p` has a trash.
  private func withFiles(_ body: (Transactor, Person, InProcessDomain) async throws -> Void) async throws {
    try await self.with { _, _, owner, domain in
      try await owner.mkdir("/p/d", "/p/d/sub", mode: 0o755)
      let files = T(owner.filesystem, "/p/d")
      try await files.transact(T.write("a", "1") + T.write("b", "2") + T.write("sub/c", "3"))
      try await body(files, owner, domain)
    }
  }

  @Test("All kinds of steps make one commit, and return the tokens that readers then get")
  func steps() async throws {
    try await self.withFiles { files, owner, _ in
      let before = owner.filesystem.group.status().appliedIndex
      let tokens = try await files.transact(
        "permanent: true " + T.write("a", "9") + T.remove("b") + T.rename("sub/c", "c") + T.mkdir("new")
          + "steps { path: 'sub/secret' write: '' mode: 384 }")
      #expect(owner.filesystem.group.status().appliedIndex == before + 1)
      #expect(try await files.read("a", "b", "c", "sub/c", "sub/secret") == ["a": "9", "c": "3", "sub/secret": ""])
      let after = try await files.snapshot(["a", "b", "c", "new", "sub/secret"]).files.map(\.info)
      #expect(tokens == after.map(\.contentToken))
      #expect(after.map(\.mode) == [0o644, 0, 0o644, 0o755, 0o600])
      try await files.transact(T.write("sub/secret") + T.remove("new"))
      #expect(try await owner.attributes("/p/d/sub/secret").rules.mode == Mode(truncating: 0o600))
      #expect(try await owner.filesystem.names("/p/d").sorted() == ["a", "c", "sub"])
    }
  }

  @Test("An append or a new mode reaches the file that has the name, not the one that has just gone to the trash")
  func changesInPlace() async throws {
    try await self.withFiles { files, owner, _ in
      let (filesystem, request) = (owner.filesystem, owner.request)
      for round in 0..<60 {
        let (name, appends) = ("f\(round)", round % 2 == 0)
        try await files.transact(T.write(name, "old"))
        let check = T.check(name, token: try await files.token(name))
        let inPlace = Task {
          try await Task.sleep(for: .microseconds(round * 100))
          if appends { return try await filesystem.write([0x2b], to: path("/p/d/\(name)"), at: nil, request) }
          var change = AttributeChange()
          change.mode = Mode(truncating: 0o600)
          return try await filesystem.setAttributes(path("/p/d/\(name)"), follow: true, change, request)
        }
        let isReplaced = (try? await files.transact(check + T.write(name, "new"))) != nil
        _ = try await inPlace.value
        if appends {
          #expect(try await files.read(name) == [name: isReplaced ? "new+" : "old+"])
        } else {
          #expect(try await owner.attributes("/p/d/\(name)").rules.mode == Mode(truncating: 0o600))
        }
      }
    }
  }

  @Test("A grant or a revocation reaches the file that has the name, and a removal by id spares it")
  func racesWithReplacement() async throws {
    try await self.withFiles { files, owner, _ in
      let (filesystem, request) = (owner.filesystem, owner.request)
      let guest = AccessEntry.Subject.principal(path("/guest"))
      for round in 0..<90 {
        let (name, file) = ("f\(round)", path("/p/d/f\(round)"))
        try await files.transact(T.write(name, "old"))
        let old = try await filesystem.stat(file, follow: false, for: request.caller).fileID
        if round % 3 == 1 { _ = try await filesystem.grantPermission(file, to: guest, .read, withKey: false, request) }
        let other = Task {
          try await Task.sleep(for: .microseconds(round * 60))
          switch round % 3 {
          case 0: _ = try await filesystem.grantPermission(file, to: guest, .read, withKey: false, request)
          case 1: _ = try await filesystem.revoke(file, from: guest, request)
          default: _ = try? await filesystem.remove(FileReference(file, .init(old)), expecting: .any, request)
          }
        }
        try await files.transact(T.write(name, "new"))
        try await other.value
        #expect(try await files.read(name) == [name: "new"])
        let subjects = try await owner.attributes("/p/d/\(name)").rules.entries.map(\.subject)
        #expect(subjects.contains(guest) == (round % 3 == 0))
      }
    }
  }

  @Test("A failed check or step is named, and nothing changes")
  func refusals() async throws {
    try await self.withFiles { files, owner, _ in
      try await owner.link("/p/d/a", "/p/d/twin")
      _ = try await owner.filesystem.makeSymbolicLink(path("/p/d/link"), target: Array("sub".utf8), owner.request)
      let (token, first) = (try await files.token("a"), T.write("first"))
      let cases = [
        (T.check("a", token: token) + T.check("b", token: token), "FILE_CHANGED check 1"),
        (T.check("none", token: token), "FILE_CHANGED check 0"),
        (T.check("a", token: ""), "INVALID_REQUEST check 0"),
        (T.check("a", exists: false), "ALREADY_EXISTS check 0"),
        (T.check("none/a", exists: true), "NOT_FOUND check 0"),
        (T.check("a", lock: 7), "FENCED check 0"),
        (T.check("a", exists: true) + T.check("none", lock: 7), "FENCED check 1"),
        (T.remove("none"), "NOT_FOUND step 1"), (T.remove("sub"), "NOT_EMPTY step 1"),
        (T.mkdir("a"), "ALREADY_EXISTS step 1"), (T.write("sub"), "IS_DIRECTORY step 1"),
        (T.rename("sub", "other"), "IS_DIRECTORY step 1"), (T.write("a/x"), "NOT_DIRECTORY step 1"),
        (T.write("link"), "WRONG_TYPE step 1"), (T.write("link/c"), "WRONG_TYPE step 1"),
        (T.mkdir("new") + T.write("new/x"), "NOT_FOUND step 2"),
        (T.remove("first"), "INVALID_REQUEST step 1"), (T.rename("a", "a"), "INVALID_REQUEST step 1"),
        (T.rename("a", "twin"), "INVALID_REQUEST step 1"), (T.remove("a") + T.write("twin"), "INVALID_REQUEST step 2"),
        (T.remove("sub/c") + T.remove("sub"), "INVALID_REQUEST step 2"), (T.remove("."), "INVALID_REQUEST step 1"),
        (T.write("/p/d/a"), "INVALID_REQUEST step 1"), (T.write("../x"), "INVALID_PATH step 1"),
        ("steps { path: 'a' remove: false }", "INVALID_REQUEST step 1"),
        ((0..<32).map { T.write("f\($0)") }.joined(), "TOO_LARGE"),
        (String(repeating: T.check("a", exists: true), count: 65), "TOO_LARGE"),
        (String(repeating: T.check("a", lock: 1), count: 17), "TOO_LARGE"),
        (T.write("big", String(repeating: "x", count: 1 << 20)), "TOO_LARGE"),
      ]
      let before = try await files.snapshot([".", "sub"])
      for (text, expected) in cases { #expect(await files.outcome(first + text) == expected, "\(text.prefix(99))") }
      #expect(await files.outcome(T.check("a", exists: true)) == "INVALID_REQUEST")
      #expect(await T(owner.filesystem, "/").outcome(T.remove("cy")) == "WRONG_TYPE step 0")
      #expect(try await files.snapshot([".", "sub"]) == before)
    }
  }

  @Test("A retry succeeds once, although its checks fail by then, and other data with its id is refused")
  func retries() async throws {
    try await self.withFiles { files, owner, _ in
      let id = (try await owner.filesystem.openSession(owner: path("/owner")), UInt64(1))
      let request = T.check("a", token: try await files.token("a")) + T.write("a", "5") + T.remove("b")
      let first = try await files.transact(request, operation: id)
      try await files.transact(T.write("b", "again"))
      let second = try await files.transact(request, operation: id)
      #expect(second.map(\.isEmpty) == [false, true] && second[0] != first[0])
      #expect(try await files.read("a", "b") == ["a": "5", "b": "again"])
      let other = request.replacing("'5'", with: "'6'")
      #expect(await T.outcome { try await files.transact(other, operation: id) } == "OPERATION_REUSED")
      try await owner.move("/p/d", "/p/moved")
      #expect(try await files.transact(request, operation: id).count == 2)
    }
  }

  @Test("Replaced and removed inodes go to the trash themselves, unless the request is permanent")
  func trash() async throws {
    try await self.withFiles { files, owner, _ in
      try await owner.link("/p/d/a", "/p/twin")
      let inode = try await owner.attributes("/p/d/a").fileID
      try await files.transact(T.write("a", "4") + T.remove("b"))
      let kept = try await owner.kept(in: "/p/d")
      #expect(Set(kept.keys) == Set("12".utf8))
      #expect(try await owner.attributes(#require(kept[UInt8(ascii: "1")])).fileID == inode)
      try await files.transact("permanent: true " + T.write("sub/c", "5") + T.rename("a", "sub/a"))
      #expect(try await owner.kept(in: "/p/d/sub", of: "c").isEmpty)
      #expect(try await owner.kept(in: "/p/d/sub", of: "a").count == 1)
    }
  }

  @Test("A full quota drops the new versions instead of the changes, and refuses too much data as a whole")
  func quota() async throws {
    try await self.withFiles { files, owner, _ in
      let folder = try await owner.attributes("/p/d").fileID
      let group = owner.filesystem.group
      // Each of the four inodes below counts as one sector.
      try await group.quotas.setQuota(below: folder, path: path("/p/d"), limit: 4 * 4_096)
      while group.store.hasUncountedQuotas { try await group.quotas.countNextInodesForQuotas() }
      try await files.transact(T.write("a", "7") + T.write("b", "8"))
      #expect(try await owner.kept(in: "/p/d").isEmpty)
      #expect(await files.outcome(T.write("a", "0") + T.write("more")) == "LIMIT_REACHED")
      #expect(try await files.read() == ["a": "7", "b": "8"])
    }
  }

  @Test("A lock's token counts only while that exclusive lock is held on the file with the name")
  func locks() async throws {
    try await self.withFiles { files, owner, _ in
      let (file, holder) = (try await owner.attributes("/p/d/a").fileID, LockHolder.random())
      func lock(_ kind: LockKind?) async throws -> UInt64 {
        let request = LockRequest(holder: holder, kind: kind, range: 0..<UInt64.max, owner: path("/owner"))
        return try await owner.filesystem.changeLock(request, on: file).token
      }
      func outcome(_ token: UInt64) async -> String { await files.outcome(T.check("a", lock: token) + T.write("b")) }
      #expect(await outcome(try await lock(.shared)) == "FENCED check 0")
      let former = try await lock(.exclusive)
      #expect(await outcome(former) == "OK")
      _ = try await lock(nil)
      let token = try await lock(.exclusive)
      #expect(await [outcome(former), outcome(token)] == ["FENCED check 0", "OK"])
      try await files.transact(T.write("a"))
      #expect(await outcome(token) == "FENCED check 0")
    }
  }

  @Test("Concurrent transactions share commits, and only one of those with the same condition succeeds")
  func batches() async throws {
    try await self.withFiles { files, owner, _ in
      func successCount(_ text: @escaping @Sendable (Int) -> String) async -> Int {
        await withTaskGroup { group in
          for number in 0..<40 { group.addTask { await files.outcome("permanent: true " + text(number)) } }
          return await group.reduce(0) { $0 + ($1 == "OK" ? 1 : 0) }
        }
      }
      let before = owner.filesystem.group.status().appliedIndex
      #expect(await successCount { T.write("f\($0)") + T.write("sub/f\($0)") } == 40)
      #expect(owner.filesystem.group.status().appliedIndex - before <= 20)
      #expect(await successCount { T.write("a", "\($0)") + T.write("sub/c", "\($0)") } == 40)
      #expect(Set(try await files.read("a", "sub/c").values).count == 1)
      #expect(await successCount { T.check("once", exists: false) + T.write("once", "\($0)") } == 1)
      for checked in ["b", ".", "sub"] {
        let token = try await files.token(checked)
        let changed = { @Sendable (number: Int) in ["b": "b", ".": "g\(number)"][checked] ?? "sub/g\(number)" }
        #expect(await successCount { T.check(checked, token: token) + T.write(changed($0)) } == 1)
      }
    }
  }

  @Test("A change at another node fails each condition that it breaks, at any moment before the commit")
  func anyMoment() async throws {
    try await self.withFiles { rival, owner, domain in
      let (gate, member) = (Gate(), owner.filesystem)
      let gateway = T(try await self.gateway(to: member, gate, domain), "/p/d")
      try await owner.mkdir("/p/d/out")
      let rivals: [(check: () async throws -> String, change: @Sendable () async throws -> Void)] = [
        (
          { T.check("a", token: try await rival.token("a")) },
          { _ = try await member.write([7], to: path("/p/d/a"), at: nil, member.asOwner) }
        ),
        ({ T.check("sub", token: try await rival.token("sub")) }, { try await rival.transact(T.write("sub/c")) }),
        (
          {
            if try await !rival.read("sub/flag").isEmpty { try await rival.transact(T.remove("sub/flag")) }
            return T.check("sub/flag", exists: false)
          }, { try await rival.transact(T.write("sub/flag")) }
        ),
        (
          {
            try? await owner.move("/p/d/away", "/p/d/sub")
            return T.check("sub/c", exists: true)
          }, { try await owner.move("/p/d/sub", "/p/d/away") }
        ),
      ]
      for (number, (check, change)) in rivals.enumerated() {
        for moment in 0... {
          let (name, condition) = ("out/\(number)-\(moment)", try await check())
          gate.interrupt(after: moment) {
            try? await change()
          }
          let outcome = await gateway.outcome("permanent: true " + condition + T.write(name))
          let wasInterrupted = gate.endInterruption()
          #expect(try await rival.read(name).isEmpty == wasInterrupted, "\(name): \(outcome)")
          #expect(outcome.hasSuffix(wasInterrupted ? "check 0" : "OK"), "\(name): \(outcome)")
          if !wasInterrupted { break }
        }
      }
    }
  }

  @Test("Each step needs the rights of its call, before any condition counts, and stays in its share")
  func rights() async throws {
    try await self.withFiles { _, owner, _ in
      let ann = T(owner.filesystem, "/p", as: "/ann")
      for step in [T.write("d/a"), T.write("d/new"), T.remove("d/a"), T.rename("d/a", "d/z"), T.mkdir("d/new")] {
        #expect(await ann.outcome(T.check("d/a", exists: false) + T.write("own") + step) == "PERMISSION_DENIED step 1")
      }
      #expect(await ann.outcome(T.check("d/a", exists: true) + T.write("own") + T.write("team/x")) == "OK")
      #expect(await ann.outcome(T.rename("own", "team/own")) == "INVALID_REQUEST step 0")
      #expect(await T(owner.filesystem, "/p/team", as: "/bob").outcome(T.rename("x", "y")) == "OK")
      #expect(await T(owner.filesystem, "/p", as: "/cy").outcome(T.write("team/y")) == "PERMISSION_DENIED step 0")
    }
  }

  @Test("Both calls work below a site's top directory, and nowhere across its edge")
  func sites() async throws {
    try await DelegatedSite.with { site in
      try await site.siteFilesystem.makeDirectory("/site/d")
      let below = T(site.siteFilesystem, "/site/d")
      try await below.transact(T.write("a", "1") + T.write("b", "2"))
      #expect(try await below.read() == ["a": "1", "b": "2"])
      let (top, above) = (T(site.siteFilesystem, "/site"), T(site.rootFilesystem, "/"))
      #expect(
        await [top.outcome(T.write("a")), top.outcome(reading: "d/a")] == ["CROSS_GENERATION", "CROSS_GENERATION"])
      #expect(await above.outcome(T.write("a") + T.write("site/d/a")) == "CROSS_GENERATION step 1")
      _ = try await site.rootFilesystem.makeSymbolicLink(
        path("/link"), target: Array("site/d".utf8), site.rootFilesystem.asOwner)
      let error = await #expect(throws: FilesystemError.self) { try await T(site.rootFilesystem, "/link").read() }
      guard case .redirected(let redirection)? = error else { throw TestError("not redirected") }
      #expect(redirection.resolvedPath == path("/site/d"))
    }
  }
}
