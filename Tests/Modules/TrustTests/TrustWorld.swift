// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestDomains
import TestSupport
import Testing
import Trust

/// A root cluster, a site, and their clients, with real signatures. The world signs what the commands would sign, with
/// clocks that are up to a month wrong. Clients keep only `trust.json` and the warrants of `lives.json`.
struct TrustWorld {
  struct Cluster {
    let directory: TreePath
    let generation: UInt64
    var knowledge: NodeTrust
    var nodes: [TestPrincipal] = []
  }

  /// A node with the news that it passes on. A former node keeps those of its last day.
  struct Peer {
    let node: TestPrincipal
    let generation: UInt64
    let news: NodeTrust.News
    /// Whether a client that has met both clusters must refuse it.
    var isVoid = false
  }

  struct Client {
    let wakingPercent: Int
    var lives: [UInt64: RecoveryWarrant] = [:]
    var file: [UInt8] = []
  }

  private static let month = 30 * 86_400_000

  private var random: SeededRandom
  private let rootAuthority: CertificateAuthority
  private var authority: CertificateAuthority
  /// The root cluster, which stores all credentials and statements, and the site.
  private var clusters: [Cluster]
  private var backup: (cluster: Cluster, authority: CertificateAuthority)?
  private var images: [Peer] = []
  private var clients = [50, 15, 4].map { Client(wakingPercent: $0) }
  private var highestSerial: UInt64 = 0
  private var history: [String] = []

  init(seed: UInt64) throws {
    let domain = try TestDomain()
    self.random = SeededRandom(seed: seed)
    self.rootAuthority = domain.authority
    self.authority = try domain.authority.makeAuthority(for: "/", validity: day)
    self.clusters = [
      Cluster(directory: .root, generation: 1, knowledge: NodeTrust(root: domain.root)),
      Cluster(directory: path("/site"), generation: 2, knowledge: NodeTrust(root: domain.root)),
    ]
    for index in [0, 0, 1, 1] { try self.addNode(to: index) }
    self.backup = (self.clusters[0], self.authority)
  }

  mutating func step() throws {
    let index = self.random.number(0...1)
    switch self.random.number(0...11) {
    case 0, 1, 2: try self.addNode(to: index)
    case 3: try self.replaceNode(in: index)
    case 4, 5: try self.removeNode(from: index)
    case 6: try self.recover(index)
    case 7:
      self.history.append("backup")
      self.backup = (self.clusters[0], self.authority)
    case 8: try self.restore()
    case 9: try self.recoverOwner()
    case 10: try self.tryOutRestore()
    default: self.useUplink()
    }
    for client in self.clients.indices {
      guard self.random.chance(self.clients[client].wakingPercent) else { continue }
      let choices: [[Int]] = [[0], [1], [0, 1], [1, 0]]
      let visited = choices[self.random.number(0...3)]
      try self.wake(client, visiting: visited)
    }
  }

  mutating func wakeAllClients() throws {
    for client in self.clients.indices { try self.wake(client, visiting: [1, 0]) }
  }

  // MARK: Operators

  private mutating func addNode(to index: Int) throws {
    let prefix = index == 0 ? "/node" : "/site/node"
    let taken = self.clusters[index].nodes.map(\.path)
    guard let free = (1...3).map({ path("\(prefix)\($0)") }).first(where: { !taken.contains($0) }) else { return }
    self.history.append("add \(free)")
    let isKeyless = !taken.isEmpty && self.random.chance(25)
    let node = try self.issue(free, isKeyless: isKeyless, by: self.authority)
    self.clusters[index].nodes.append(node)
    // A join package has the news of the parent.
    if index == 1 { self.useUplink() }
  }

  private mutating func replaceNode(in index: Int) throws {
    let former = self.clusters[index].nodes.removeFirst()
    self.history.append("replace \(former.path)")
    self.keepImage(of: former, in: index, isVoid: true)
    try self.revoke(former, by: self.authority)
    let node = try self.issue(former.path, by: self.authority)
    self.clusters[index].nodes.append(node)
    if index == 1 { self.useUplink() }
  }

  private mutating func removeNode(from index: Int) throws {
    let count = self.clusters[index].nodes.count
    guard count > 1 else { return }
    let position = self.random.number(0...(count - 1))
    let former = self.clusters[index].nodes.remove(at: position)
    let hasAuthority = self.random.chance(80)
    self.history.append("remove \(former.path), signed: \(hasAuthority)")
    self.keepImage(of: former, in: index, isVoid: hasAuthority)
    if hasAuthority { try self.revoke(former, by: self.authority) }
  }

  private mutating func recover(_ index: Int) throws {
    let nodes = self.clusters[index].nodes
    self.history.append("recover \(nodes[0].path)")
    for node in nodes { self.keepImage(of: node, in: index, isVoid: true) }
    let warrant = try self.nextWarrant(of: index, for: nodes[0].path)
    let statements = self.clusters[index].knowledge.statements
    self.clusters[index].nodes = [nodes[0]]
    self.clusters[index].knowledge.learn(warrant)
    self.clusters[index].knowledge.learn(statements)
  }

  /// The restored cluster knows nothing of the statements that were signed after its backup.
  private mutating func restore() throws {
    guard let backup = self.backup else { return }
    let former = backup.cluster.nodes[0]
    self.history.append("restore \(former.path)")
    for node in self.clusters[0].nodes { self.keepImage(of: node, in: 0, isVoid: true) }
    for image in self.images.indices where self.images[image].generation == 2 { self.images[image].isVoid = false }
    let warrant = try self.nextWarrant(of: 0, for: former.path)
    let siteNodes = self.clusters[1].nodes
    self.clusters[0].knowledge.learn(warrant)
    self.clusters[0].knowledge.learn(
      backup.cluster.knowledge.statements.filter { statement in
        guard let revocation = statement.revocation else { return true }
        return !siteNodes.contains { $0.path == revocation.path && $0.file.claims.serial <= revocation.serial }
      })
    try self.revoke(former, by: self.rootAuthority)
    let keys = self.random.bool() ? former.keys : PrincipalKeys()
    let node = try self.issue(former.path, keys: keys, by: self.rootAuthority)
    self.clusters[0].nodes = [node]
    self.authority = backup.authority
    if backup.cluster.knowledge.reset != nil { try self.resetAuthority() }
  }

  /// The thief of the former profile makes a node, which passes on a revocation of a real one.
  private mutating func recoverOwner() throws {
    self.history.append("recover the owner")
    let stolen = self.authority
    let victim = self.clusters[0].nodes[0].path
    var news = self.clusters[0].knowledge.news
    news.statements.append(try self.sign(.revocation(.init(path: victim, serial: .max)), by: stolen).bytes)
    try self.resetAuthority()
    let forged = try self.issue(victim, by: stolen)
    self.images.append(Peer(node: forged, generation: 1, news: news, isVoid: true))
  }

  /// A client names the address of a restored copy, which has revoked a real node. The copy is then given up.
  private mutating func tryOutRestore() throws {
    let client = self.random.number(0...(self.clients.count - 1))
    self.history.append("client \(client) visits a test restore")
    let real = self.clusters[0]
    let warrant = try self.nextWarrant(of: 0, for: real.nodes[0].path)
    self.clusters[0].knowledge.learn(warrant)
    try self.revoke(real.nodes[0], by: self.rootAuthority)
    let node = try self.issue(real.nodes[0].path, by: self.rootAuthority)
    let copy = Peer(node: node, generation: 1, news: self.clusters[0].knowledge.news)
    self.clusters[0] = real

    var trust = self.load(client).trust
    let verdict = try Self.verdict(on: copy, for: .confidential([.root]), &trust)
    #expect(verdict == .accepted, "\(self.story)")
    try self.save(trust, of: client)
  }

  private mutating func useUplink() {
    let news = self.clusters[0].knowledge.news
    self.clusters[1].knowledge.learn(news)
  }

  private mutating func resetAuthority() throws {
    self.authority = try self.rootAuthority.makeAuthority(for: "/", validity: day)
    self.highestSerial += 1
    let nodes = self.clusters.flatMap(\.nodes).map { AuthorityReset.Node($0.file) }
    let reset = AuthorityReset(
      serial: self.highestSerial, authority: self.authority.key.verifyingKey.keyID, nodes: nodes, unlistedSites: [])
    let statement = try self.sign(.reset(reset), by: self.rootAuthority)
    self.clusters[0].knowledge.learn([statement])
  }

  private mutating func revoke(_ node: TestPrincipal, by signer: CertificateAuthority) throws {
    let statement = try self.sign(.revocation(.init(path: node.path, serial: node.file.claims.serial)), by: signer)
    self.clusters[0].knowledge.learn([statement])
  }

  private func sign(_ content: TrustStatement.Content, by signer: CertificateAuthority) throws -> TrustStatement {
    try TrustStatement(content, in: self.clusters[0].knowledge.incarnation(of: 1), signedBy: signer)
  }

  private mutating func issue(
    _ place: TreePath, isKeyless: Bool = false, keys: PrincipalKeys = PrincipalKeys(), by signer: CertificateAuthority
  ) throws -> TestPrincipal {
    let revoked: UInt64 = self.clusters[0].knowledge.revokedSerials[place] ?? 0
    let serial = max(self.readClock(), revoked + 1)
    self.highestSerial = max(self.highestSerial, serial)
    let services: [Service] = isKeyless ? [.sector] : [.filesystem, .sector]
    return try signer.principal(
      .process, place.description, services: services, keys: keys, serial: serial, validity: day)
  }

  private mutating func nextWarrant(of index: Int, for node: TreePath) throws -> RecoveryWarrant {
    let (cluster, time) = (self.clusters[index], self.readClock())
    return try RecoveryWarrant(
      signedBy: self.rootAuthority.key, root: self.rootAuthority.root, generation: cluster.generation,
      incarnation: cluster.knowledge.incarnation(of: cluster.generation).number + 1, process: node, member: 1,
      issuedAtMilliseconds: time)
  }

  private mutating func readClock() -> UInt64 { UInt64(self.random.number(Self.month...(2 * Self.month))) }

  private mutating func keepImage(of node: TestPrincipal, in index: Int, isVoid: Bool) {
    let cluster = self.clusters[index]
    self.images.append(Peer(node: node, generation: cluster.generation, news: cluster.knowledge.news, isVoid: isVoid))
  }

  // MARK: Clients

  /// A client meets former nodes before and after the present ones.
  private mutating func wake(_ client: Int, visiting visited: [Int]) throws {
    self.history.append("client \(client) visits \(visited)")
    var trust = self.load(client).trust
    for image in self.someImages() { _ = try Self.verdict(on: image, for: .operational, &trust) }

    for index in visited {
      let cluster = self.clusters[index]
      for node in cluster.nodes {
        let peer = Peer(node: node, generation: cluster.generation, news: cluster.knowledge.news)
        let verdict = try Self.verdict(on: peer, for: .confidential([cluster.directory]), &trust)
        let expected: NodeTrust.Verdict = node.file.claims.services.contains(.filesystem) ? .accepted : .keyless
        #expect(verdict == expected, "\(node.path): \(self.story)")
        let keyID = node.file.claims.keyID
        let outside = trust.verdict(for: .confidential([path("/office")]), at: node.path, keyID: keyID)
        #expect(index == 0 || outside != .accepted, "\(node.path): \(self.story)")
        let operational = trust.verdict(for: .operational, at: node.path, keyID: keyID)
        #expect(operational == .accepted, "\(node.path): \(self.story)")
      }
      self.clients[client].lives[cluster.generation] = trust.warrants[cluster.generation]
    }
    try self.save(trust, of: client)

    guard visited.count == 2 else { return }
    // The next program knows only what was saved.
    trust = self.load(client).trust
    for image in self.someImages() where image.isVoid {
      let verdict = try Self.verdict(on: image, for: .confidential([image.node.path]), &trust)
      #expect(verdict != .accepted, "the former \(image.node.path): \(self.story)")
    }
    try self.save(trust, of: client)
  }

  private mutating func someImages() -> [Peer] {
    let images = self.images
    return Array(images.shuffled(using: &self.random).prefix(3))
  }

  private static func verdict(
    on peer: Peer, for privacy: CallPrivacy, _ trust: inout NodeTrust
  ) throws -> NodeTrust.Verdict {
    let keyID = peer.node.file.claims.keyID
    try trust.learnProof(
      credential: peer.node.file.bytes, generation: peer.generation, news: peer.news, from: peer.node.path, keyID: keyID
    )
    return trust.verdict(for: privacy, at: peer.node.path, keyID: keyID)
  }

  private func load(_ client: Int) -> TrustFile {
    TrustFile(
      bytes: self.clients[client].file, root: self.rootAuthority.root,
      warrants: Array(self.clients[client].lives.values))
  }

  private mutating func save(_ trust: NodeTrust, of client: Int) throws {
    var file = self.load(client)
    file.merge(trust, NewsLog(), at: 0)
    self.clients[client].file = try file.encoded()
  }

  private var story: String { "seed \(self.random.seed): " + self.history.joined(separator: "; ") }
}
