// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing
import Trust

struct NodeTrustTests {
  struct Vectors: Decodable {
    struct Proof: Decodable {
      let path, key, credential: String
      let generation: UInt64
      let statements, warrants: [String]
    }

    struct Case: Decodable {
      let name, service, method, peer, key, verdict: String
      let proofs: [Proof]
      let paths: [String]
      let lives: [String]?
    }

    struct Wait: Decodable {
      let name, node: String
      let known, failed: [String]
      let answers: [String: UInt64]
      let redirect: UInt64?
      let waited, now, wait: UInt64
    }

    let root: Data
    let bytes: [String: Data]
    let cases: [Case]
    let waits: [Wait]
  }

  let vectors: Vectors
  let root: RootCertificate

  init() throws {
    let file = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
      .appendingPathComponent("../../System/Clients/trust-vectors.json")
    self.vectors = try JSONDecoder().decode(Vectors.self, from: Data(contentsOf: file))
    self.root = try RootCertificate(der: Array(self.vectors.root))
  }

  func bytes(_ name: String) throws -> [UInt8] { Array(try #require(self.vectors.bytes[name])) }
  func key(_ name: String) throws -> Digest32 {
    let bytes = try self.bytes(name)
    return try #require(Digest32(bytes: bytes))
  }
  func paths(_ texts: [String]) throws -> [TreePath] { try texts.map { try TreePath(parsing: $0) } }

  @Test func verdictsAreThoseOfTheSharedVectors() throws {
    for item in self.vectors.cases {
      var trust = NodeTrust(root: self.root)
      for proof in item.proofs {
        let news = try NodeTrust.News(
          statements: proof.statements.map(self.bytes), warrants: proof.warrants.map(self.bytes))
        let (credential, key) = try (self.bytes(proof.credential), self.key(proof.key))
        let path = try TreePath(parsing: proof.path)
        try? trust.learnProof(credential: credential, generation: proof.generation, news: news, from: path, keyID: key)
      }
      if let lives = item.lives {
        var file = TrustFile(bytes: [], root: self.root, warrants: Array(trust.warrants.values))
        file.merge(trust, NewsLog(), at: 0)
        let warrants = try lives.map { try RecoveryWarrant(verifying: self.bytes($0), root: self.root) }
        trust = TrustFile(bytes: try file.encoded(), root: self.root, warrants: warrants).trust
      }
      trust.now = 1_800_000_000_000
      let peer = try TreePath(parsing: item.peer)
      let privacy = CallPrivacy(
        service: item.service, method: item.method, paths: try self.paths(item.paths), atNodeIn: peer.parent ?? .root)
      let verdict = trust.verdict(for: privacy, at: peer, keyID: try self.key(item.key))
      #expect(verdict.rawValue == item.verdict, "\(item.name)")
    }
  }

  @Test func waitsAreThoseOfTheSharedVectors() throws {
    for item in self.vectors.waits {
      let node = try TreePath(parsing: item.node)
      var log = NewsLog()
      for (path, time) in item.answers { log.noteAnswer(of: try TreePath(parsing: path), at: time) }
      if let time = item.redirect { log.noteRedirect(to: node.parent ?? .root, at: time) }
      let wait = try log.wait(
        beforeCalling: node, known: Set(self.paths(item.known)), failed: Set(self.paths(item.failed)),
        waited: item.waited, at: item.now)
      #expect(wait == item.wait, "\(item.name)")
    }
  }

  @Test func aResetWithAnUnlistedSiteIsIncomplete() throws {
    let sites = try self.paths(["/s"])
    let complete = AuthorityReset(serial: 1, authority: .zero, nodes: [], unlistedSites: [])
    #expect(complete.leavesOnly(.zero) && !complete.leavesOnly(Digest32(sha256: [1] as [UInt8])))
    #expect(!AuthorityReset(serial: 1, authority: .zero, nodes: [], unlistedSites: sites).leavesOnly(.zero))
  }

  @Test func signedStatementsKeepTheirContentAndRefuseEveryChangedByte() throws {
    let authority = try CertificateAuthority(newRoot: SigningKey(), at: Date())
    let path = try TreePath(parsing: "/a/n")
    let node = AuthorityReset.Node(path: path, keyID: .zero, services: [.sector], end: 7)
    let contents: [TrustStatement.Content] = [
      .revocation(.init(path: path, serial: 5)),
      .reset(.init(serial: 6, authority: .zero, nodes: [node], unlistedSites: [path])),
    ]
    for content in contents {
      let statement = try TrustStatement(content, in: .init(generation: 1, warrant: nil), signedBy: authority)
      #expect(statement.content == content)
      for index in statement.bytes.indices {
        var changed = statement.bytes
        changed[index] ^= 0x41
        let decoded = try? TrustStatement(verifying: changed, root: authority.root)
        #expect(decoded == nil)
      }
    }
  }
}
