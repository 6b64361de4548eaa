// SPDX-License-Identifier: Apache-2.0

/// Decides which node may receive which call, from the statements, warrants and credentials that it has been given.
///
/// Statements belong to the latest known incarnation of the cluster that stores them. A later warrant gives them up,
/// and the nodes of the new incarnation pass on those that it has kept. So a restore never leaves a client with a
/// statement that the restored cluster knows nothing of, and a restore that is given up leaves none behind.
package struct NodeTrust: Sendable {
  /// Unverified statements, and the latest warrants that their sender knows.
  package struct News: Hashable, Sendable {
    package var statements: [[UInt8]]
    package var warrants: [[UInt8]]

    package init(statements: [[UInt8]] = [], warrants: [[UInt8]] = []) {
      (self.statements, self.warrants) = (statements, warrants)
    }
  }

  /// The raw values are those of the test vectors.
  package enum Verdict: String, Hashable, Sendable {
    case accepted
    /// Ask the node for its proof first.
    case unproven
    case revoked
    /// Only a retired authority has certified the node, and the reset does not list it, or its time is over.
    case retired
    /// The node belongs to an incarnation that has ended.
    case outdated
    /// The credential lacks the service `filesystem`.
    case keyless
    /// A path of the call is outside the node's directory. Ask further up.
    case foreign
  }

  package static let statementCountMax: Int = 1_024
  /// The limit of all statements together, so that a proof fits into one message.
  package static let statementByteCountMax: Int = 2 << 20
  package static let warrantCountMax: Int = 1_024
  package static let nodeCountMax: Int = 256

  package let root: RootCertificate
  /// The time of the verdicts, in milliseconds since 1970. It only decides whether a node in the reset has ended.
  package var now: UInt64 = 0
  /// By generation.
  package private(set) var warrants: [UInt64: RecoveryWarrant] = [:]
  /// The most important first.
  package private(set) var statements: [TrustStatement] = []
  /// The latest proof last.
  package private(set) var nodes: [ProvenNode] = []
  /// The reset with the highest serial.
  package private(set) var reset: AuthorityReset?
  /// The highest void serial of each path, by the revocations that count.
  package private(set) var revokedSerials: [TreePath: UInt64] = [:]

  package init(root: RootCertificate, warrants: [RecoveryWarrant] = []) {
    self.root = root
    for warrant in warrants { self.learn(warrant) }
  }

  /// Everything to pass on.
  package var news: News {
    News(
      statements: self.statements.map(\.bytes), warrants: self.warrants.sorted { $0.key < $1.key }.map(\.value.bytes))
  }

  /// The latest known incarnation of a cluster.
  package func incarnation(of generation: UInt64) -> IncarnationID {
    IncarnationID(generation: generation, warrant: self.warrants[generation])
  }

  // MARK: Deciding

  /// - Parameters:
  ///   - path: the path in the certificate of the TLS peer.
  ///   - keyID: the key in that certificate.
  package func verdict(for privacy: CallPrivacy, at path: TreePath, keyID: Digest32) -> Verdict {
    if privacy == .unrestricted { return .accepted }
    guard let node = self.node(at: path, keyID: keyID) else {
      return privacy == .operational && self.reset == nil && self.revokedSerials[path] == nil ? .accepted : .unproven
    }
    if let void = self.voidness(of: node) { return void }
    guard case .confidential(let paths) = privacy else { return .accepted }
    if let warrant = self.warrants[node.generation], warrant.id != node.warrant { return .outdated }
    guard node.claims.services.contains(.filesystem) else { return .keyless }
    let directory: TreePath = node.directory
    return paths.allSatisfy { directory.isSameOrAncestor(of: $0) } ? .accepted : .foreign
  }

  package func node(at path: TreePath, keyID: Digest32) -> ProvenNode? {
    self.nodes.last { $0.claims.keyID == keyID && $0.path == path }
  }

  /// `revoked` or `retired` if a statement makes the credential void.
  package func voidness(of node: ProvenNode) -> Verdict? {
    if let serial = self.revokedSerials[node.path], node.claims.serial <= serial { return .revoked }
    return self.reset?.admits(node, at: self.now) == false ? .retired : nil
  }

  // MARK: Learning

  /// Takes the answer of `GetNodeProof`. The news counts even if this throws, because each part verifies itself.
  ///
  /// - Parameters:
  ///   - path: the path in the certificate of the TLS peer.
  ///   - keyID: the key in that certificate.
  /// - Throws: why the credential is not the peer's.
  package mutating func learnProof(
    credential: [UInt8], generation: UInt64, news: News, from path: TreePath, keyID: Digest32
  ) throws(TrustError) {
    let shown: [UInt64: RecoveryWarrant] = self.learn(news)
    let node: ProvenNode = try ProvenNode(
      credential: credential, generation: generation, warrant: shown[generation]?.id ?? .zero, root: self.root)
    guard node.claims.keyID == keyID else { throw .wrongKey }
    guard node.path == path else { throw .wrongPath }
    self.learn(node)
  }

  /// Remembers a node. If its key has shown a higher serial in the same incarnation, that credential stays, unless a
  /// reset has made it void.
  package mutating func learn(_ node: ProvenNode) {
    if let known = self.node(at: node.path, keyID: node.claims.keyID) {
      let isSameIncarnation: Bool = known.warrant == node.warrant
      if isSameIncarnation, known.claims.serial > node.claims.serial, self.voidness(of: known) != .retired { return }
      self.nodes.removeAll { $0 == known }
    }
    self.nodes = self.nodes.suffix(Self.nodeCountMax - 1) + [node]
  }

  /// Takes a warrant if it is later than the known one, and then gives up the statements of its cluster.
  package mutating func learn(_ warrant: RecoveryWarrant) {
    let known: RecoveryWarrant? = self.warrants[warrant.generation]
    guard warrant.domain == self.root.domain, warrant.supersedes(known),
      known != nil || self.warrants.count < Self.warrantCountMax
    else { return }
    self.warrants[warrant.generation] = warrant
    self.keep(self.statements.filter { $0.incarnation.generation != warrant.generation })
  }

  /// Forgets a cluster's warrant, with its statements and the proofs of its nodes.
  package mutating func giveUpWarrant(of generation: UInt64) {
    self.warrants[generation] = nil
    self.nodes.removeAll { $0.generation == generation }
    self.keep(self.statements.filter { $0.incarnation.generation != generation })
  }

  /// Takes the statements of those clusters whose latest incarnation the sender knows. Skips whatever does not verify.
  ///
  /// - Parameter adoptsWarrants: false for saved news, whose warrants may have been given up since.
  /// - Returns: the sender's warrants, by generation.
  @discardableResult
  package mutating func learn(_ news: News, adoptsWarrants: Bool = true) -> [UInt64: RecoveryWarrant] {
    var shown: [UInt64: RecoveryWarrant] = [:]
    for bytes in news.warrants.prefix(Self.warrantCountMax) {
      guard let warrant = try? RecoveryWarrant(verifying: bytes, root: self.root),
        warrant.supersedes(shown[warrant.generation])
      else { continue }
      shown[warrant.generation] = warrant
      if adoptsWarrants { self.learn(warrant) }
    }
    let known: Set<[UInt8]> = Set(self.statements.map(\.bytes))
    let root: RootCertificate = self.root
    let new: [TrustStatement] = news.statements.prefix(Self.statementCountMax).filter { !known.contains($0) }
      .compactMap { try? TrustStatement(verifying: $0, root: root) }
    self.learn(new.filter { shown[$0.incarnation.generation] == self.warrants[$0.incarnation.generation] })
    return shown
  }

  /// Takes statements that the latest known incarnation of their cluster stores.
  package mutating func learn(_ statements: [TrustStatement]) {
    var all: [TrustStatement] = self.statements
    for statement in statements where statement.signer.domain == self.root.domain {
      guard statement.incarnation.leads(to: self.incarnation(of: statement.incarnation.generation)),
        !all.contains(where: { $0.covers(statement) })
      else { continue }
      all.removeAll(where: statement.covers)
      all.append(statement)
    }
    if all != self.statements { self.keep(all) }
  }

  /// Applies the limits. A site's authority or a retired one cannot displace the statements of those above.
  private mutating func keep(_ all: [TrustStatement]) {
    let reset: AuthorityReset? = all.compactMap(\.reset).max { $0.serial < $1.serial }
    func counts(_ statement: TrustStatement) -> Bool {
      statement.revocation.map { reset?.retires(statement.signer.keyIDs, for: $0.path) != true } ?? true
    }
    func rank(_ statement: TrustStatement) -> (Int, UInt64, Digest32) {
      (statement.reset == nil ? statement.signer.path.depth : -1, ~statement.serial, statement.id)
    }
    var byteCount: Int = 0
    (self.reset, self.statements, self.revokedSerials) = (reset, [], [:])
    for statement in all.filter(counts).sorted(by: { rank($0) < rank($1) }).prefix(Self.statementCountMax) {
      byteCount += statement.bytes.count
      guard byteCount <= Self.statementByteCountMax else { break }
      self.statements.append(statement)
      guard let revocation = statement.revocation else { continue }
      self.revokedSerials[revocation.path] = max(revocation.serial, self.revokedSerials[revocation.path] ?? 0)
    }
  }
}
