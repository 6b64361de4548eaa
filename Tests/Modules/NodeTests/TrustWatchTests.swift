// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestDomains
import Testing
import Trust

@testable import Node

@Suite("The revocations that a site or gateway knows")
struct TrustWatchTests {
  private let key = SigningKey()
  private let authority: CertificateAuthority

  init() throws { self.authority = try CertificateAuthority(newRoot: self.key, at: Date()) }

  private func news(revoking node: String, generation: UInt64 = 1, warrant: RecoveryWarrant? = nil) throws
    -> NodeTrust.News
  {
    let statement = try TrustStatement(
      .revocation(TrustStatement.Revocation(path: path(node), serial: 1)),
      in: IncarnationID(generation: generation, warrant: warrant), signedBy: self.authority)
    return NodeTrust.News(statements: [statement.bytes], warrants: warrant.map { [$0.bytes] } ?? [])
  }

  /// The revoked paths after a start, when other nodes have shown these warrants.
  private func revoked(_ file: SavedTrustNews, shown: [RecoveryWarrant] = []) -> [String] {
    var trust = NodeTrust(root: self.authority.root, warrants: shown)
    trust.learn(file.read(), adoptsWarrants: false)
    return trust.revokedSerials.keys.map(\.description).sorted()
  }

  @Test("Saved statements count only with their warrant, and stay until their own cluster brings news")
  func saving() throws {
    let directory = NodeDirectory(FileManager.default.temporaryDirectory.path + "/trust-\(UUID())")
    try FileManager.default.createDirectory(atPath: directory.path, withIntermediateDirectories: false)
    defer { try? FileManager.default.removeItem(atPath: directory.path) }
    let file = SavedTrustNews(directory, root: self.authority.root)
    try file.add(NodeTrust.News())
    #expect(!FileManager.default.fileExists(atPath: directory.trust))

    try Data("damaged".utf8).write(to: URL(fileURLWithPath: directory.trust))
    try file.add(self.news(revoking: "/n1"))
    try file.add(self.news(revoking: "/n2"))
    #expect(self.revoked(file) == ["/n1", "/n2"])

    let warrant = try RecoveryWarrant(
      signedBy: self.key, root: self.authority.root, generation: 1, incarnation: 2, process: path("/n1"), member: 7,
      issuedAtMilliseconds: 1_000)
    try file.add(self.news(revoking: "/n3", warrant: warrant))
    try file.add(self.news(revoking: "/site/sub/n", generation: 2))
    #expect(self.revoked(file) == ["/site/sub/n"])
    #expect(self.revoked(file, shown: [warrant]) == ["/n3", "/site/sub/n"])

    // The restore was given up.
    try file.add(self.news(revoking: "/n1"))
    #expect(self.revoked(file) == ["/n1", "/site/sub/n"])
  }

  @Test("A list from a revoked node hides no node, and only a statement makes a node forget one")
  func sources() throws {
    let address = try NetworkAddress(host: "127.0.0.1", port: 1)
    let nodes = ["/n1", "/n2", "/n3"].map { KnownProcess(path: path($0), addresses: [address]) }
    var sources = NewsSources()
    sources.setListed(nodes + [KnownProcess(path: path("/program"), addresses: [])])
    sources.setListed([nodes[0]])
    #expect(sources.nodes == nodes)

    var missed = sources.record([nodes[0]: .answered, nodes[1]: .answered, nodes[2]: .failed], revoked: [])
    #expect(missed.isEmpty)
    #expect(sources.nodes == nodes)

    missed = sources.record([nodes[0]: .void, nodes[1]: .answered, nodes[2]: .failed], revoked: [nodes[2].path])
    #expect(missed == [nodes[1]])
    sources.setListed([nodes[1]])
    _ = sources.record([nodes[0]: .void, nodes[1]: .answered], revoked: [nodes[0].path])
    #expect(sources.nodes == [nodes[1]])
  }
}
