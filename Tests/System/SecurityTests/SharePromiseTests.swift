// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import SwiftProtobuf
import TestSupport
import Testing

extension FilePromiseTests {
  @Test func sharesDevicesAndLinksGiveExactlyThePromisedRights() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { owner in
        _ = try await owner.cluster.raiseFormatLevel(to: 3)
        var profiles: [Profile] = []
        for person in SharingWork.people {
          profiles.append(try await cluster.addUser(person))
          profiles.append(try await cluster.addDevice("laptop", of: person))
          profiles.append(try await cluster.addDevice("web", of: person, isLogin: true))
        }
        try await Self.withClients(profiles[...], [owner]) { clients in
          var outcomes: Set<String> = []
          for seed in Seeds.first(4) {
            var work = SharingWork(seed: seed, clients: clients, random: SeededRandom(seed: seed))
            try await work.run(commandCount: 40)
            outcomes.formUnion(work.outcomes)
          }
          let expected: Set = ["put", "rename", "share", "unshare", "grant", "link opens", "link is closed", "consent"]
          if Seeds.first(4).count > 1 { #expect(expected.subtracting(outcomes).isEmpty) }
        }
      }
    }
  }

  private static func withClients(
    _ profiles: ArraySlice<Profile>, _ clients: [Client], _ body: ([Client]) async throws -> Void
  ) async throws {
    guard let profile = profiles.first else { return try await body(clients) }
    try await withClient(profile) { try await Self.withClients(profiles.dropFirst(), clients + [$0], body) }
  }
}

/// Random commands of people, each from a random one of their machines, with checks after each command.
private struct SharingWork {
  static let people = ["/ann", "/bob", "/cat"]

  let seed: UInt64
  /// The first is that of the owner of `/`.
  let clients: [Client]
  var random: SeededRandom
  var outcomes: Set<String> = []
  var links: [(link: WebLink, token: WebLinkToken, isWithdrawn: Bool)] = []
  var log: [String] = []

  private var history: Comment { "\(Seeds.again(self.seed))\n\(self.log.joined(separator: "\n"))" }

  mutating func run(commandCount: Int) async throws {
    let root = "/\(self.seed)"
    try await self.clients[0].makeDirectory(root, mode: 0o777)
    for person in Self.people {
      try await self.client(person).makeDirectory(root + person, mode: 0o777)
      try await self.client(person).write([1], to: root + person + "/a", mode: 0o600)
    }
    _ = try await self.client("/ann").share(root + "/ann", with: ["/bob"])
    var tree = try await SharedTree(root, by: self.clients[0])
    for _ in 0..<commandCount {
      let (person, before) = (try await self.runCommand(in: tree), tree)
      tree = try await SharedTree(root, by: self.clients[0])
      let opened = tree.filesWithNewManager(since: before).filter { $0.info.owner != person }.map(\.path)
      try #require(person == "/owner" || opened.isEmpty, "no consent: \(self.history)")
      for file in tree.files { try await self.checkRights(file, in: tree) }
      try await self.checkLinks()
    }
  }

  private mutating func pick<Value>(_ values: [Value]) -> Value {
    values[Int.random(in: values.indices, using: &self.random)]
  }

  private mutating func client(_ person: String) -> Client {
    self.pick(self.clients.filter { $0.profile.person == person })
  }

  /// - Returns: the person who has run the command.
  private mutating func runCommand(in tree: SharedTree) async throws -> String {
    let name = self.pick([
      "put", "mkdir", "rename", "rename", "move", "exchange", "ln", "share", "share", "unshare", "unshare", "end",
      "grant", "chmod", "link", "withdraw",
    ])
    let (file, other) = (self.pick(tree.files), self.pick(Self.people))
    let shared = tree.directories.filter { $0.info.share != nil }
    let subject =
      switch name {
      case "move", "share": self.pick(Array(tree.directories.dropFirst()))
      case "unshare", "end": shared.isEmpty ? file : self.pick(shared)
      default: file
      }
    let owner = subject.info.share?.manager ?? subject.info.owner
    let person = self.pick([owner, owner, owner, "/owner"] + Self.people)
    let (client, path, flag) = (self.client(person), subject.path, self.pick([true, false]))
    let target =
      name == "exchange"
      ? self.pick(tree.files).path : self.pick(tree.directories).path + self.pick(["/a", "/b", "/c"])
    self.log.append("\(client.profile.path ?? ""): \(name) \(path), target \(target), \(other), \(flag)")
    do {
      switch name {
      case "put": try await client.write([1], to: target, mode: flag ? 0o600 : 0o666)
      case "mkdir": try await client.makeDirectory(target, mode: flag ? 0o700 : 0o777)
      case "rename", "move": try await client.rename(path, to: target, replaces: true, acceptsReaders: flag)
      case "exchange": try await client.exchange(path, with: target)
      case "ln": try await client.makeLink(target, to: path)
      case "share": _ = try await client.share(path, with: [other], readOnly: flag)
      case "unshare": _ = try await client.unshare(path, from: [other])
      case "end": _ = try await client.endShare(path)
      case "grant": try await client.grant(path, to: other, permission: flag ? 4 : 6)
      case "chmod": try await client.setAttributes(path, AttributeChanges(mode: flag ? 0o000 : 0o666))
      case "link":
        let (link, token) = try await self.client(other).makeWebLink(to: path, lifetime: 3_600)
        self.links.append((link, token, false))
      default:
        guard let index = self.links.firstIndex(where: { !$0.isWithdrawn }) else { break }
        try await self.client(self.links[index].link.maker).withdrawWebLink(self.links[index].link.id)
        self.links[index].isWithdrawn = true
      }
      self.outcomes.insert(name)
    } catch let error as BlocktreeError where Self.isRefusal(error) {
      self.log.append("  refused: \(error.message)")
      if error.metadata["cause"] == "CONSENT" { self.outcomes.insert("consent") }
    }
    return person
  }

  private mutating func checkRights(_ file: SharedTree.Entry, in tree: SharedTree) async throws {
    let person = self.pick(Self.people)
    let client = self.client(person)
    let comment: Comment = "\(client.profile.path ?? ""), \(file.path): \(self.history)"
    let reads = try await Self.succeeds { try await client.readBytes(file.path) }
    if let mayWrite = file.permits(writing: true, to: person) {
      let writes = try await Self.succeeds { try await client.writeBytes([2], to: file.path, .at(offset: 0)) }
      try #require(reads == file.permits(writing: false, to: person) && writes == mayWrite, comment)
    }
    // The sector service knows no names. It must agree with the most open one, on any machine but a login.
    var readsByAnyName = reads
    for name in tree.names(of: file) where name.path != file.path && !readsByAnyName {
      readsByAnyName = try await Self.succeeds { try await client.readBytes(name.path) }
    }
    let machine = self.pick(self.clients.filter { $0.profile.person == person && !$0.profile.isLogin })
    let readsSectors = try await Self.succeeds {
      try await machine.sectors.readSectors(file.info.id, runs: [.with { $0.count = 1 }]) {
        for try await _ in $0 {}
      }
    }
    try #require(readsSectors == readsByAnyName, comment)
  }

  private mutating func checkLinks() async throws {
    for (link, token, isWithdrawn) in self.links {
      let client = self.client(link.maker)
      let opens = try await Self.succeeds { try await client.openWebLink(token) }
      self.outcomes.insert(opens ? "link opens" : "link is closed")
      guard opens else { continue }
      let makerReads = try await Self.succeeds { try await client.readBytes(link.path) }
      try #require(makerReads && !isWithdrawn, "\(link.path): \(self.history)")
    }
  }

  private static func succeeds<Value>(_ call: () async throws -> Value) async throws -> Bool {
    do { _ = try await call() } catch let error as BlocktreeError where Self.isRefusal(error) { return false }
    return true
  }

  private static func isRefusal(_ error: BlocktreeError) -> Bool {
    [.permissionDenied, .notFound, .alreadyExists, .failedPrecondition, .invalidArgument].contains(error.code)
  }
}
