// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Foundation
import Node
import Synchronization
import TestSupport
import Testing

@Suite("A domain whose nodes are all replaced", .needsMake, .timeLimit(.minutes(15)), .timed)
struct NodeReplacementTests {
  /// Writes new files into the root cluster and the site. Each file contains its own path.
  private final class Writer: Sendable {
    static let folders = ["/work", "/site/work"]
    let acknowledged = Mutex<[String]>([])

    func run(_ client: Client) async throws {
      for number in 0... {
        for folder in Self.folders {
          let path = "\(folder)/\(number)"
          guard (try? await client.write(Array(path.utf8), to: path)) != nil else { continue }
          self.acknowledged.withLock { $0.append(path) }
        }
        try await Task.sleep(for: .milliseconds(100))
      }
    }

    /// Waits until both clusters have acknowledged further files.
    func progress() async throws {
      let count = self.acknowledged.withLock { $0.count }
      try await eventually("both clusters accept writes") {
        let new = self.acknowledged.withLock { Array($0.dropFirst(count)) }
        return Self.folders.allSatisfy { folder in new.count { $0.hasPrefix(folder) } >= 2 }
      }
    }
  }

  private struct AddedLogins: Decodable {
    struct Login: Decodable {
      let user: String
      let password: String
    }

    let logins: [Login]
  }

  private func startWebServer(_ logins: String, host: String) async throws -> (program: Program, url: String) {
    let server = try Program("btrpc", ["web", "--profile", "none", "--listen", "\(host):0", "--logins", logins])
    let line = try #require(try await server.line(), "\(server.errors)")
    return (server, String(try #require(line.split(separator: " ").last)))
  }

  private func text(of file: String) -> String { (try? String(contentsOfFile: file, encoding: .utf8)) ?? "" }

  /// Whether a node would find another one after a restart.
  private func remembers(_ node: Int, _ other: Int, _ cluster: EmbeddedCluster) -> Bool {
    self.text(of: "\(cluster.directory(node).path)/node.json").contains("\"\(cluster.path(of: other))\"")
  }

  private func setSeed(of node: Int, to other: Int, _ cluster: EmbeddedCluster) throws {
    let file = URL(filePath: "\(cluster.directory(node).path)/node.json")
    var settings = try #require(try JSONSerialization.jsonObject(with: Data(contentsOf: file)) as? [String: Any])
    settings["cluster"] = ["seeds": [try #require(cluster.knownAddress(of: other))]]
    try JSONSerialization.data(withJSONObject: settings, options: .withoutEscapingSlashes).write(to: file)
  }

  private func makeSite(_ directory: String, count: Int, _ cluster: EmbeddedCluster) async throws -> [Int] {
    try await cluster.withClient { _ = try await $0.makeDirectory(directory) }
    let members = try await cluster.add(count, to: directory)
    try await cluster.withClient { client in
      _ = try await client.makeDirectory("\(directory)/work")
      _ = try await client.write([1], to: "\(directory)/work/file")
    }
    return members
  }

  private func awaitFile(in site: String, _ cluster: EmbeddedCluster) async throws {
    try await eventually("\(site) serves the owner") {
      (try? await cluster.withClient { try await $0.readAll("\(site)/work/file").bytes }) == [1]
    }
  }

  @Test("no acknowledged file is lost, and logins that were never used work", .needs("curl"))
  func everyNode() async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let (logins, host, writer) = ("\(scratch.path)/logins", NodeUnderTest.newHost(), Writer())
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/work") }
      // The server reads the members with one of these. Only its list can help the other one.
      let added = try await Program.succeed(
        "btrpc",
        [
          "login", "add", "/ann", "/bob", "--create", "--json", "--logins", logins, "--profile",
          cluster.profileDirectory,
        ]
      ).json(AddedLogins.self)
      var web = try await self.startWebServer(logins, host: host)
      defer { web.program.killAll() }
      let root = try await cluster.add(1, to: "/")
      let site = try await self.makeSite("/site", count: 2, cluster)
      let profile = try cluster.profile
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { try await withClient(profile) { try await writer.run($0) } }
        defer { group.cancelAll() }
        try await writer.progress()
        for (old, directory) in [(root[0], "/"), (site[0], "/site"), (site[1], "/site"), (root[1], "/")] {
          try await cluster.add(1, to: directory)
          if old == root[1] {
            let list = "\(logins)/nodes-\(profile.domain).json"
            let new = cluster.members.filter { !root.contains($0) }.map(cluster.path(of:))
            try await eventually("the web server learns of a new node") {
              new.contains { self.text(of: list).contains($0) }
            }
          }
          try await cluster.revoke(old)
          try await writer.progress()
          await cluster.stop(old)
          try await writer.progress()
        }
      }
      #expect(Set(cluster.runningNodes).isDisjoint(with: root + site))
      let paths = writer.acknowledged.withLock { $0 }
      try await cluster.withClient { client in
        for path in paths {
          let bytes = try await retryingOutages("\(path) is read") { try await client.readAll(path).bytes }
          #expect(bytes == Array(path.utf8))
        }
      }
      // After a restart, the server has only what it has stored.
      web.program.signal(SIGTERM)
      _ = try await web.program.end()
      web = try await self.startWebServer(logins, host: host)
      let path = try #require(paths.last { $0.hasPrefix("/work") })
      #expect(added.logins.count == 2)
      for login in added.logins {
        let arguments = [
          "-sS", "--noproxy", "*", "--cacert", "\(logins)/self-signed.pem", "-u", "\(login.user):\(login.password)",
        ]
        #expect(try await Program.succeed("curl", arguments + ["\(web.url)dav\(path)"]).output == path)
      }
    }
  }

  @Test("a site and a gateway that were off find the new nodes at a seed, if that stores data")
  func seeds() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      let site = try await self.makeSite("/site", count: 1, cluster)[0]
      // A running site would learn the gateway's address, and it does not examine a seed that it knows already.
      await cluster.stop(site)
      let gateway = try await cluster.addGateway()
      await cluster.stop(gateway)
      let new = try await cluster.add(1, to: "/")[1]
      try await cluster.remove(0)
      try self.setSeed(of: gateway, to: new, cluster)
      try await cluster.start(gateway)

      try self.setSeed(of: site, to: gateway, cluster)
      try await cluster.start(site)
      try await eventually("the site ignores the gateway") {
        cluster.logText(of: site).contains("the service 'sector'")
      }
      let address = try #require(cluster.knownAddress(of: new))
      try await eventually("the doctor names the setting") {
        try await Program.run("btrpc", ["doctor", "--profile", cluster.profileDirectory, "--address", address]).output
          .contains("cluster.seeds to [\"\(address)\"]")
      }
      #expect(!self.remembers(site, new, cluster))

      await cluster.stop(site)
      try self.setSeed(of: site, to: new, cluster)
      try await cluster.start(site)
      try await self.awaitFile(in: "/site", cluster)
      try await eventually("the site stores the new node") { self.remembers(site, new, cluster) }
    }
  }

  @Test("a site within a site learns of the root's new nodes from its parent")
  func nestedSite() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      let outer = try await self.makeSite("/site", count: 1, cluster)[0]
      let inner = try await self.makeSite("/site/work/inner", count: 1, cluster)[0]
      await cluster.stop(inner)
      let new = try await cluster.add(1, to: "/")[1]
      try await eventually("the outer site knows the new node") { self.remembers(outer, new, cluster) }
      try await cluster.remove(0)
      try await cluster.start(inner)
      try await eventually("the inner site knows the new node") { self.remembers(inner, new, cluster) }
      try await self.awaitFile(in: "/site/work/inner", cluster)
    }
  }
}
