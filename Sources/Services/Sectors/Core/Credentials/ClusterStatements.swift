// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Support
package import Trust

/// Stores a cluster's revocations and its CA reset, and decides which of them its nodes pass on.
///
/// A revocation is passed on only while the cluster remembers its credential as a former one. So it can be stored
/// before a removal, takes effect in the same log entry, and does nothing if the removal is refused or undone.
package final class ClusterStatements: Sendable {
  private struct Cache {
    var revision: UInt64?
    var statements: [TrustStatement] = []
  }

  /// The most statements in one call, and the most unrevoked keys in one status.
  package static let batchCountMax: Int = 256

  private let log: ClusterLog
  private let credentials: CredentialIndex
  private let root: RootCertificate
  private let incarnation: IncarnationID
  private let cache: Mutex<Cache> = Mutex(Cache())

  init(log: ClusterLog, credentials: CredentialIndex, root: RootCertificate, warrant: RecoveryWarrant?) {
    self.log = log
    self.credentials = credentials
    self.root = root
    self.incarnation = IncarnationID(generation: log.generation.rawValue, warrant: warrant)
  }

  /// The statements in effect, by what this member has applied, with the highest serial first. Needs no I/O.
  package var published: [TrustStatement] {
    let cached: Cache = self.cache.withLock { $0 }
    if cached.revision == self.credentials.formerCredentialsRevision { return cached.statements }
    let (former, revision): (FormerCredentials, UInt64) = self.credentials.formerCredentials
    var verified: [[UInt8]: TrustStatement] = [:]
    for statement in cached.statements { verified[statement.bytes] = statement }
    var statements: [TrustStatement] = []
    for bytes in [self.credentials.statementFacts.reset] + former.revocations.values.map(\.statement) {
      guard let statement = verified[bytes] ?? (try? TrustStatement(verifying: bytes, root: self.root)),
        statement.incarnation.leads(to: self.incarnation)
      else { continue }
      statements.append(statement)
    }
    statements.sort { ($0.serial, $0.id) > ($1.serial, $1.id) }
    let fresh: Cache = Cache(revision: revision, statements: statements)
    self.cache.withLock { $0 = fresh }
    return statements
  }

  private var reset: AuthorityReset? { self.published.compactMap(\.reset).first }

  /// Whether the owner was recovered, but no reset retires the previous authorities in all sites. Only the root
  /// cluster stores resets.
  package var lacksReset: Bool {
    guard self.log.generation == .root, let sole = self.credentials.soleAuthority else { return false }
    return self.reset?.leavesOnly(sole) != true
  }

  /// The former keys of nodes that clients would still accept, sorted by path.
  package var unrevoked: [FormerCredential] {
    let reset: AuthorityReset? = self.reset
    var revocations: [TreePath: TrustStatement] = [:]
    for statement in self.published {
      if let path = statement.revocation?.path { revocations[path] = statement }
    }
    let home: TreePath = self.log.home.path
    return self.credentials.formerCredentials.all.all.filter { (former: FormerCredential) -> Bool in
      // The parent cluster stores the revocations of a site's own nodes.
      guard former.needsRevocation, home.isRoot || former.path.parent != home else { return false }
      guard let statement = revocations[former.path], statement.serial >= former.serial else { return true }
      guard self.credentials.isRetired(statement.signer.keyIDs) else { return false }
      // The node left before its authority was retired, so the reset does not list it.
      return reset.map { former.serial > $0.serial } ?? true
    }
  }

  /// Verifies and stores statements. Durable on return. This member must lead.
  ///
  /// - Throws: `invalid`, and then stores none of them; `tooLarge`.
  package func add(_ encoded: [[UInt8]]) async throws(SectorError) {
    guard encoded.count <= Self.batchCountMax else {
      throw .tooLarge("statements", limit: Self.batchCountMax, found: encoded.count)
    }
    let term: UInt64 = try await self.log.requireLeadingTerm()
    try await self.log.waitUntilCurrent()
    var changes: [[Change.Fact]] = []
    for bytes in encoded {
      guard let statement = try? TrustStatement(verifying: bytes, root: self.root),
        statement.incarnation == self.incarnation, !self.credentials.isRetired(statement.signer.keyIDs),
        let facts = self.facts(storing: statement)
      else { throw .invalid(field: "statements") }
      if !facts.isEmpty { changes.append(facts) }
    }
    for facts in changes { try await self.log.write(facts, in: term) }
  }

  /// Nil if the statement must be refused.
  private func facts(storing statement: TrustStatement) -> [Change.Fact]? {
    if self.published.contains(statement) { return [] }
    if let reset = statement.reset {
      guard reset.authority == self.credentials.soleAuthority, reset.serial > self.reset?.serial ?? 0,
        self.credentials.nodes.allSatisfy({ reset.admits($0.credential, root: self.root) })
      else { return nil }
      return StatementFacts.facts(reset: statement.bytes)
    }
    guard let new = StoredRevocation(statement) else { return nil }
    let former: UInt64? = self.credentials.former(new.path)?.serial
    let present: UInt64? = self.credentials.entry(new.path)?.credential.claims.serial
    let home: TreePath = self.log.home.path
    guard new.serial == former || new.serial == present, home.isRoot || new.path.parent != home else { return nil }
    // Keep the revocation that is in effect, and one for the present credential.
    let others: [StoredRevocation] = self.credentials.statementFacts.revocations.values.filter { $0.path == new.path }
    let effective: UInt64? = (others + [new]).map(\.serial).filter { $0 <= former ?? 0 }.max()
    let outdated: [StoredRevocation] = others.filter { $0.serial != effective && $0.serial != present }
    return outdated.map { Change.Fact(key: $0.fact.key, value: []) } + [new.fact]
  }
}

extension AuthorityReset {
  /// Whether a node keeps its right, at least until its end. A credential that does not verify has none to lose.
  func admits(_ file: CredentialFile, root: RootCertificate) -> Bool {
    guard let node = try? ProvenNode(credential: file.bytes, generation: 0, warrant: .zero, root: root) else {
      return true
    }
    return self.admits(node, at: 0)
  }
}
