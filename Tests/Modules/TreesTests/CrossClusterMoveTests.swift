// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Synchronization
import TestSupport
import Testing

@testable import Trees

@Suite("Moving many files at a time", .timeLimit(.minutes(5)))
struct CrossClusterMoveTests {
  private func withSite(_ body: (EmbeddedCluster, Client) async throws -> Void) async throws {
    try await EmbeddedCluster.with(metrics: true) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      try await cluster.add(to: "/site")
      try await cluster.withClient { try await body(cluster, $0) }
    }
  }

  /// Makes directories with eight files each, and returns the files' paths below the top. A file contains that path.
  private func makeTree(_ top: String, directories: [String], _ client: Client) async throws -> [String] {
    for directory in directories { try await client.makeDirectory(top + directory, mode: 0o750) }
    let files = directories.flatMap { directory in (0..<8).map { "\(directory)/f\($0)" } }
    for result in await files.concurrentResults({ try await client.write(Array($0.utf8), to: top + $0) }) {
      _ = try result.get()
    }
    return files
  }

  private func expect(_ files: [String], in top: String, _ client: Client) async throws {
    for file in files { #expect(try await client.readAll(top + file).bytes == Array(file.utf8)) }
  }

  @discardableResult
  private func move(_ source: String, to destination: String, _ client: Client) async throws -> FileInfo {
    try await CrossClusterMove(client: client, replaces: false) { _ in }
      .run(RemotePath(text: source), to: RemotePath(text: destination), acceptsReaders: true).info
  }

  @Test("The files of a moved tree share commits in both clusters")
  func commits() async throws {
    try await self.withSite { cluster, client in
      let directories = [""] + (0..<4).flatMap { ["/\($0)", "/\($0)/a", "/\($0)/b", "/\($0)/b/c"] }
      let files = try await self.makeTree("/site/d", directories: directories, client)
      for link in ["/site/d/second", "/site/d/3/b/third"] { try await client.makeLink(link, to: "/site/d/f0") }
      try await client.makeSymbolicLink("/site/d/link", to: "f1")
      let modified = try await client.stat("/site/d/2/b").modified
      func commitCount(of member: Int) async throws -> Int {
        Int(try await cluster.metric("blocktree_cluster_commit_index", of: member))
      }
      let before = [try await commitCount(of: 0), try await commitCount(of: 1)]
      let top = try await self.move("/site/d", to: "/d", client)
      for member in 0...1 {
        let count = try await commitCount(of: member) - before[member]
        #expect((1...files.count / 2).contains(count), "member \(member)")
      }
      try await self.expect(files, in: "/d", client)
      for link in ["/d/second", "/d/3/b/third"] { #expect(try await client.readAll(link).bytes == Array("/f0".utf8)) }
      #expect(try await client.readSymbolicLink("/d/link") == "f1")
      let (stored, inner) = (try await client.stat("/d"), try await client.stat("/d/2/b"))
      #expect(top.id == stored.id && top.mode == 0o750 && inner.mode == 0o750 && inner.modified == modified)
      #expect(try await !client.exists("/site/d"))
    }
  }

  @Test("Each file that has changed since its copy stays with all of its names, and is named")
  func changedFiles() async throws {
    try await self.withSite { _, client in
      let files = try await self.makeTree("/site/d", directories: ["", "/a"], client)
      try await client.makeLink("/site/d/second", to: "/site/d/f1")
      let notes = Mutex<[String]>([])
      let steps = MoveSteps(copier: EntryCopier(client: client, isMove: true), replaces: false, copiesEntries: true) {
        note in notes.withLock { $0.append(note) }
      }
      let (source, destination) = (RemotePath(text: "/site/d"), RemotePath(text: "/d"))
      let shares = try await CopiedShares(client, isMove: true, to: destination)
      _ = try await steps.copy(.init(source: source, destination: destination, isDirectory: true, shares: shares))
      let changed = ["/site/d/a/f5", "/site/d/f1"]
      for path in changed { try await client.write([0], to: path, .at(offset: 0)) }
      let error = await #expect(throws: CommandFailure.self) { try await steps.removeOriginals(steps.takeCopied()) }
      let reports = [try #require(error).message] + notes.withLock { $0 }
      #expect(reports.map { $0.prefix { $0 != ":" }.description } == changed)
      for path in changed + ["/site/d/second"] { #expect(try await client.readAll(path).bytes.first == 0) }
      try await self.expect(files, in: "/d", client)
    }
  }

  @Test("A read-only file keeps its extended attributes and its mode")
  func readOnly() async throws {
    try await self.withSite { cluster, owner in
      for directory in ["/site/open", "/open"] { try await owner.makeDirectory(directory, mode: 0o777) }
      try await withClient(cluster.addUser("/bob")) { bob in
        _ = try await self.makeTree("/open/d", directories: [""], bob)
        _ = try await bob.changeExtendedAttribute("user.k", of: "/open/d/f0", .set([1]), followsLink: false)
        try await bob.setAttributes("/open/d/f0", AttributeChanges(mode: 0o444))
        try await self.move("/open/d", to: "/site/open/d", bob)
        #expect(try await bob.extendedAttributes("/site/open/d/f0", followsLink: false) == ["user.k": [1]])
        #expect(try await bob.stat("/site/open/d/f0").mode == 0o444)
      }
    }
  }

  @Test("A move that fails at one file discards the copies that were in flight, and can be repeated")
  func repeated() async throws {
    try await self.withSite { cluster, owner in
      for directory in ["/site/open", "/open"] { try await owner.makeDirectory(directory, mode: 0o777) }
      try await withClient(cluster.addUser("/bob")) { bob in
        let files = try await self.makeTree("/open/d", directories: [""] + (0..<9).map { "/\($0)" }, bob)
        try await bob.setAttributes("/open/d/2/f3", AttributeChanges(mode: 0o200))
        let error = await #expect(throws: PathFailure.self) { try await self.move("/open/d", to: "/site/open/d", bob) }
        #expect(error?.path == "/open/d/2/f3")
        #expect(try await !owner.exists("/site/open/d"))
        try await bob.setAttributes("/open/d/2/f3", AttributeChanges(mode: 0o600))
        try await self.move("/open/d", to: "/site/open/d", bob)
        try await self.expect(files, in: "/site/open/d", bob)
        #expect(try await !owner.exists("/open/d"))
      }
    }
  }
}
