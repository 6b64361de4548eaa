// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
private import Support
package import Transport
package import Trust

private import struct Synchronization.Atomic

/// The proofs and statements that a client or node knows. ``NodeProofCheck`` applies them to each connection.
///
/// They are saved in `trust.json` in the profile, if that is writable. A connection that has carried private calls is
/// closed as soon as a statement makes its node void, so that running streams end, too.
package final class KnownTrust: Sendable {
  private struct WeakCheck: Sendable { weak var check: NodeProofCheck? }

  private struct State: Sendable {
    var trust: NodeTrust
    var log: NewsLog
    /// The `changeCount` of the incarnations whose warrants `trust` has.
    var followedChangeCount: Int
    /// The checks that have accepted a private call.
    var checks: [WeakCheck] = []
    var isChanged: Bool = false
    /// Set when the running save has ended.
    var saving: Latch?
  }

  /// The profile may be in a mounted folder that needs this client.
  private static let saveTimeout: Duration = .seconds(2)

  /// Empty if nothing is saved.
  private let directory: String
  private let incarnations: KnownIncarnations
  private let state: Mutex<State>
  private let changes: Atomic<Int> = Atomic(0)

  /// - Parameter directory: the profile's directory; empty to keep everything in memory.
  package init(of directory: String, root: RootCertificate, incarnations: KnownIncarnations) {
    let changeCount: Int = incarnations.changeCount
    let file: TrustFile = TrustFile(in: directory, root: root, warrants: incarnations.warrants)
    self.directory = !directory.isEmpty && MemberFile.isWritable(in: directory) ? directory : ""
    self.incarnations = incarnations
    self.state = Mutex(State(trust: file.trust, log: file.log, followedChangeCount: changeCount))
  }

  /// Milliseconds since 1970.
  static var now: UInt64 { UInt64(clamping: Timestamp.now.nanoseconds / 1_000_000) }

  /// Whether later programs get what this one learns.
  var isSaved: Bool { !self.directory.isEmpty }

  /// Changes whenever a verdict may have changed.
  var version: Int { self.changes.load(ordering: .acquiring) &+ self.incarnations.changeCount }

  package var current: NodeTrust {
    let changeCount: Int = self.incarnations.changeCount
    if self.state.withLock({ $0.followedChangeCount != changeCount }) { self.change { _ in } }
    var trust: NodeTrust = self.state.withLock { $0.trust }
    trust.now = Self.now
    return trust
  }

  var log: NewsLog { self.state.withLock { $0.log } }

  // MARK: Learning

  /// - Parameter adoptsWarrants: false for saved news, whose warrants may have been given up since.
  package func learn(_ news: NodeTrust.News, adoptsWarrants: Bool = true) {
    self.change { _ = $0.trust.learn(news, adoptsWarrants: adoptsWarrants) }
  }

  package func learn(_ statements: [TrustStatement]) { self.change { $0.trust.learn(statements) } }

  package func learn(_ warrant: RecoveryWarrant) { self.change { $0.trust.learn(warrant) } }

  /// Takes a node's answer. Returns false if its credential is not the peer's; the news counts nevertheless.
  func learn(_ proof: Blocktree_V1_GetNodeProofResponse, from peer: VerifiedCredential) -> Bool {
    var isValid: Bool = false
    self.change { state in
      do {
        try state.trust.learnProof(
          credential: [UInt8](proof.credential), generation: proof.generation, news: NodeTrust.News(proof.news),
          from: peer.path, keyID: peer.keyID)
        isValid = true
        if !state.trust.isVoid(peer) { state.log.noteAnswer(of: peer.path, at: Self.now) }
      } catch {
        isValid = false
      }
    }
    return isValid
  }

  /// Call this before learning a proof. If its node is outdated, the user may have given up the restore.
  func giveUpDeletedWarrants(before proof: Blocktree_V1_GetNodeProofResponse) async {
    guard let warrant = self.current.warrants[proof.generation],
      !NodeTrust.News(proof.news).warrants.contains(warrant.bytes)
    else { return }
    await self.incarnations.giveUpDeletedWarrants()
  }

  func noteCheck(of directory: TreePath) {
    self.state.withLock { state in
      state.log.noteCheck(of: directory, at: Self.now)
      state.isChanged = true
    }
  }

  /// Counts a redirect as an answer for the directory, if a proven node above has sent it.
  func noteRedirect(to directory: TreePath, by node: TreePath) {
    guard node.parent?.isAncestor(of: directory) == true else { return }
    let now: UInt64 = Self.now
    self.state.withLock { state in
      // Do not make each command write the file.
      let last: UInt64? = state.log.answers[NewsLog.Source(directory: directory, node: directory)]
      if let last, last <= now, now - last < NewsLog.checkIntervalMilliseconds { return }
      guard state.trust.hasValidNode(at: node) else { return }
      state.log.noteRedirect(to: directory, at: now)
      state.isChanged = true
    }
  }

  private func change(_ body: (inout State) -> Void) {
    let changeCount: Int = self.incarnations.changeCount
    let warrants: [RecoveryWarrant] = self.incarnations.warrants
    let givenUp: Set<Digest32> = self.incarnations.givenUpWarrantIDs
    let (trust, checks): (NodeTrust, [WeakCheck]) = self.state.withLock { state in
      var changed: State = state
      changed.trust.now = Self.now
      for warrant in state.trust.warrants.values where givenUp.contains(warrant.id) {
        changed.trust.giveUpWarrant(of: warrant.generation)
      }
      for warrant in warrants where !givenUp.contains(warrant.id) { changed.trust.learn(warrant) }
      changed.followedChangeCount = changeCount
      body(&changed)
      for node in changed.trust.nodes where changed.trust.voidness(of: node) != nil {
        if !changed.trust.hasValidNode(at: node.path) { changed.log.forgetAnswer(of: node.path) }
      }
      changed.isChanged = true
      state = changed
      self.changes.add(1, ordering: .releasing)
      return (changed.trust, changed.checks)
    }
    for check in checks.compactMap(\.check) where trust.isVoid(check.peer) { check.closeIfUsedPrivately() }
  }

  // MARK: Connections

  /// Asks a node for its proof, and takes its news.
  ///
  /// - Throws: `RPCError` if the node gives no valid proof; `CancellationError`.
  package func refresh(over connection: NodeConnection) async throws {
    try await self.check(of: connection).fetchProof()
  }

  /// Returns if the node may receive such a call. Asks for its proof if necessary.
  ///
  /// - Throws: `RPCError`, with the reason `NODE_REFUSED` unless the node could not be asked; `CancellationError`.
  package func require(_ privacy: CallPrivacy, at connection: NodeConnection) async throws {
    try await self.check(of: connection).require(privacy)
  }

  func check(of connection: NodeConnection) -> NodeProofCheck {
    for case let check as NodeProofCheck in connection.interceptors { return check }
    let check: NodeProofCheck = NodeProofCheck(trust: self, peer: connection.peer)
    check.attach(to: connection)
    return check
  }

  /// The open connections that have carried private calls.
  var privateConnections: [NodeConnection] {
    self.state.withLock { $0.checks }.compactMap { $0.check?.connection }.filter(\.isUsable)
  }

  func watch(_ check: NodeProofCheck) {
    self.state.withLock { state in
      state.checks.removeAll { $0.check == nil }
      state.checks.append(WeakCheck(check: check))
    }
  }

  // MARK: The file

  /// Saves the changes since the last call, and takes the statements that other programs have saved. Ignores errors.
  package func save() async {
    guard self.isSaved else { return }
    // Wait even after cancellation: if the program ended now, it would leave a temporary file.
    await Task {
      _ = try? await withTimeout(Self.saveTimeout) {
        await self.state.withLock { $0.saving }?.wait()
        await self.beginSaving()?.wait()
      }
    }.value
  }

  /// Returns a latch for the end of the running save; nil if there is none, and nothing has changed.
  private func beginSaving() -> Latch? {
    let end: Latch = Latch()
    let (running, content): (Latch?, (NodeTrust, NewsLog)?) = self.state.withLock { state in
      guard state.saving == nil, state.isChanged else { return (state.saving, nil) }
      (state.saving, state.isChanged) = (end, false)
      return (end, (state.trust, state.log))
    }
    guard let content else { return running }
    // Write in a separate task, because a write cannot be cancelled.
    Task {
      let file: TrustFile? = try? await LocalFile.onThread {
        try TrustFile.saveMerged(content.0, content.1, into: self.directory)
      }
      if let file, !Set(file.trust.statements).isSubset(of: content.0.statements) {
        var merged: NodeTrust = content.0
        merged.learn(file.trust.news, adoptsWarrants: false)
        if merged.statements != content.0.statements { self.learn(file.trust.news, adoptsWarrants: false) }
      }
      self.state.withLock { $0.saving = nil }
      end.set()
    }
    return running
  }
}

extension NodeTrust {
  /// Whether the peer has shown a credential that is revoked or retired.
  func isVoid(_ peer: VerifiedCredential) -> Bool {
    self.node(at: peer.path, keyID: peer.keyID).flatMap { self.voidness(of: $0) } != nil
  }

  func hasValidNode(at path: TreePath) -> Bool {
    self.nodes.contains { $0.path == path && self.voidness(of: $0) == nil }
  }

  /// Whether a statement has ended the node at a path, and no successor is known.
  func hasEndedNode(at path: TreePath) -> Bool {
    !self.hasValidNode(at: path) && (self.revokedSerials[path] != nil || self.nodes.contains { $0.path == path })
  }
}
