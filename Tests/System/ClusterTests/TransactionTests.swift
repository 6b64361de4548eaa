// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("Snapshots and transactions in the Swift client", .needsMake, .timeLimit(.minutes(15)), .timed)
struct TransactionTests {
  /// Calls `body` with a directory `/d` that has a trash, and the files `a` and `b`.
  private static func withFiles(_ body: (Client) async throws -> Void) async throws {
    try await EmbeddedCluster.with(1, hasDefaults: true) { cluster in
      try await cluster.withClient { client in
        try await client.makeDirectory("/d")
        try await client.write([1], to: "/d/a")
        try await client.write([2], to: "/d/b")
        try await body(client)
      }
    }
  }

  private static func contents(_ client: Client) async throws -> [String] {
    try await client.readFiles(in: "/d").files.map { "\($0.path)\($0.bytes)" }
  }

  @Test("a snapshot has the named files that exist, or all, and tells Unicode forms apart")
  func snapshots() async throws {
    try await Self.withFiles { client in
      #expect(try await Self.contents(client) == ["a[1]", "b[2]"])
      #expect(try await client.readFiles(["b", "none", "a"], in: "/d").files.map(\.path) == ["b", "a"])
      let empty = try await client.readFiles([], in: "/d")
      #expect(empty.files.isEmpty)
      #expect(try await client.stat("/d").contentToken == empty.directoryToken)

      try await client.write([3], to: "/d/\u{e9}")
      let forms = try await client.readFiles(["e\u{301}", "\u{e9}"], in: "/d")
      #expect(forms["e\u{301}"] == nil && forms["\u{e9}"]?.bytes == [3])

      try await client.makeSymbolicLink("/d/link", to: "a")
      let error = await #expect(throws: BlocktreeError.self) { try await client.readFiles(["a", "link"], in: "/d") }
      #expect(error?.reason == .wrongType && error?.metadata["path"] == "1")
      #expect(error?.message.hasPrefix("/d/link: ") == true)
    }
  }

  @Test("a transaction uses the trash unless it is permanent, and takes the largest content")
  func trash() async throws {
    try await Self.withFiles { client in
      let large = [UInt8](repeating: 7, count: 1 << 20)
      try await client.permanent.transact(in: "/d") { files in
        files.write(large, to: "a")
        files.write([], to: "private", mode: 0o600)
      }
      #expect(try await client.trash(of: "/d").isEmpty)
      let files = try await client.readFiles(in: "/d")
      let isIntact = files["a"]?.bytes == large
      #expect(isIntact && files["private"]?.info.mode == 0o600)
      try await client.transact(in: "/d") { files in
        files.write([3], to: "a")
        files.remove("b")
      }
      #expect(try await client.trash(of: "/d").compactMap { $0.trash?.originalName }.sorted() == ["a", "b"])
    }
  }

  @Test("a client that keeps no replaced files still keeps those that a transaction removes")
  func replacedFiles() async throws {
    try await Self.withFiles { client in
      try await withClient(client.profile, configuration: ClientConfiguration(keepsReplacedFiles: false)) { other in
        try await other.transact(in: "/d") { $0.write([3], to: "a") }
        try await other.transact(in: "/d") { $0.remove("b") }
      }
      #expect(try await client.trash(of: "/d").compactMap { $0.trash?.originalName } == ["b"])
    }
  }

  @Test("the function runs again after each kind of conflict, and sees only one moment")
  func conflicts() async throws {
    try await Self.withFiles { (client: Client) async throws in
      typealias Work = (inout FileTransaction) async throws -> Void
      /// Runs `interference` once between the two halves of a transaction, and counts the attempts.
      func attemptCount(_ first: Work, interference: () async throws -> Void, _ second: Work) async throws -> Int {
        var count = 0
        return try await client.transact(in: "/d") { files in
          count += 1
          try await first(&files)
          if count == 1 { try await interference() }
          try await second(&files)
          return count
        }
      }
      let write: Work = { $0.write([0], to: "out") }
      let readA: Work = { _ = try await $0.readFiles(["a"]) }
      let readAll: Work = { _ = try await $0.readFiles() }
      func append() async throws { try await client.write([1], to: "/d/a", .append) }
      func create() async throws { try await client.write([], to: "/d/new") }

      #expect(try await attemptCount(readA, interference: append, write) == 2)
      #expect(try await attemptCount(readA, interference: create, write) == 1)
      #expect(try await attemptCount(readAll, interference: append, write) == 2)
      #expect(try await attemptCount(readAll, interference: { try await client.remove("/d/new") }, write) == 2)
      #expect(try await attemptCount({ _ = try await $0.readFiles(["new"]) }, interference: create, write) == 2)
      // These transactions only read, and one of them ignores the error.
      #expect(try await attemptCount(readA, interference: append, { _ = try? await $0.read("b") }) == 2)
      #expect(try await attemptCount(readA, interference: append, readAll) == 2)
      let take: Work = { if try await $0.readFiles(["b"])["b"] != nil { $0.remove("b") } }
      #expect(try await attemptCount(take, interference: { try await client.remove("/d/b") }, { _ in }) == 2)
    }
  }

  @Test("other failures are not retried, change nothing, and name their check or step")
  func failures() async throws {
    try await Self.withFiles { (client: Client) async throws in
      func failure(_ body: (inout FileTransaction) async throws -> Void) async -> String {
        var count = 0
        let error = await #expect(throws: BlocktreeError.self) {
          try await client.transact(in: "/d") { files in
            count += 1
            files.write(try await files.read("b").bytes, to: "a")
            try await body(&files)
          }
        }
        #expect(count == 1)
        let indices = ["check", "step"].compactMap { key in error?.metadata[key].map { "\(key) \($0)" } }
        let path = String(error?.message.prefix { $0 != ":" } ?? "")
        return ([path, error?.reason?.rawValue ?? ""] + indices).joined(separator: " ")
      }
      #expect(await failure { $0.requireAbsent("a") } == "/d/a ALREADY_EXISTS check 1")
      #expect(await failure { $0.requireLock("a", token: 1) } == "/d/a FENCED check 1")
      #expect(await failure { $0.remove("none") } == "/d/none NOT_FOUND step 1")
      #expect(await failure { _ = try await $0.read("none") } == "/d/none NOT_FOUND")
      #expect(await failure { _ = try await $0.read("a") } == "/d/a INVALID_REQUEST")
      await expectError("INVALID_REQUEST") { try await client.transact(in: "/d") { $0.requireExists("a") } }
      #expect(try await Self.contents(client) == ["a[1]", "b[2]"])
    }
  }

  @Test("a transaction cannot read all files of a directory that hides names")
  func hiddenNames() async throws {
    try await EmbeddedCluster.with(1, hasDefaults: true) { cluster in
      let ann = try await cluster.addUser("/ann")
      try await withClient(ann) { client in
        let listed = try await client.readFiles(in: "/")
        #expect(listed.directoryToken == nil)
        var transaction = client.transaction(in: "/")
        await expectError("hides names") { try await transaction.readFiles() }
      }
    }
  }

  @Test("endless conflicts end at the client's timeout")
  func timeout() async throws {
    try await Self.withFiles { client in
      var hurried = client
      hurried.timeout = .milliseconds(500)
      try await eventuallyRefused("the last conflict is thrown", { $0.reason == .fileChanged }) {
        try await hurried.transact(in: "/d") { files in
          files.write(try await files.read("a").bytes, to: "b")
          try await client.write([1], to: "/d/a")
        }
      }
    }
  }

  @Test("both calls go from a follower to the leader, from Swift and from btrpc rpc")
  func leader() async throws {
    try await EmbeddedCluster.with(3, metrics: true) { cluster in
      let (scratch, follower) = (try Scratch(), try #require(cluster.knownAddress(of: 1)))
      let shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      func servers(of method: String, _ body: () async throws -> Void) async throws -> [Int] {
        let call = ["method": "blocktree.v1.FilesystemService/\(method)", "status": "OK"]
        return Array(try await cluster.growth(of: "blocktree_calls_total", call, at: [0, 1, 2], during: body).keys)
      }
      try await cluster.withClient { _ = try await $0.makeDirectory("/d") }
      try await eventually("no election disturbs the calls") {
        try await cluster.transferLeadership(to: 0)
        let term = try await cluster.status(of: 0).term
        let writers = try await servers(of: "Transact") {
          try await shell.succeed(
            """
            btrpc --address \(follower) rpc Transact '{"directory": "/d", "steps": [{"path": "a", "write": "aGk="}]}' |
              grep contentTokens
            """)
        }
        let readers = try await servers(of: "ReadFiles") {
          try await shell.succeed(#"btrpc --address \#(follower) rpc ReadFiles '{"directory": "/d"}' | grep aGk="#)
          try await withClient(cluster.profile(startingFrom: 2)) { _ = try await $0.readFiles(in: "/d") }
        }
        guard try await cluster.status(of: 0).term == term else { return false }
        #expect(writers == [0] && readers == [0])
        return true
      }
      withExtendedLifetime(scratch) {}
    }
  }
}
