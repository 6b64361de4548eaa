// SPDX-License-Identifier: Apache-2.0

internal import SectorStore
package import Trust

/// Stores former credentials, minimum serials and announced removals as facts. A removed credential stays removed. The
/// cluster that stores a credential file records its removal in the same log entry. This is necessary because many
/// clients and processes have valid copies of the file.
package struct CredentialRemovals: Sendable {
  let log: ClusterLog
  let credentials: CredentialIndex

  /// Prefix of facts that store former credentials. The path's digest follows, because a path may be too long for a
  /// key.
  static let formerCredentialFactPrefix = "credential-former."
  /// Prefix of facts that store minimum serials. The digest of the directory's path follows.
  private static let minimumSerialFactPrefix = "credential-floor."

  static func fact(_ former: FormerCredential) -> Change.Fact {
    .init(key: self.formerCredentialFactPrefix + "\(Digest32(sha256: former.path.bytes))", value: former.bytes)
  }

  static func fact(_ floor: FormerCredentials.DirectoryMinimumNewSerial) -> Change.Fact {
    .init(key: self.minimumSerialFactPrefix + "\(Digest32(sha256: floor.directory.bytes))", value: floor.bytes)
  }

  static func factForgettingFormerCredential(_ path: TreePath) -> Change.Fact {
    .init(key: self.formerCredentialFactPrefix + "\(Digest32(sha256: path.bytes))", value: [])
  }

  static func isFormerCredentialFact(_ fact: Change.Fact) -> Bool {
    fact.key.hasPrefix(self.formerCredentialFactPrefix) || fact.key.hasPrefix(self.minimumSerialFactPrefix)
      || fact.key.hasPrefix(StatementFacts.prefix)
  }

  /// Adds a former credential, minimum serial or statement to the index. Ignores values that it cannot decode; the
  /// store detects damage.
  static func noteFormerCredential(_ fact: Change.Fact, in credentials: CredentialIndex) {
    if fact.key.hasPrefix(StatementFacts.prefix) { return credentials.noteStatement(fact) }
    if fact.value.isEmpty { return }
    if fact.key.hasPrefix(self.minimumSerialFactPrefix) {
      if let floor = try? FormerCredentials.DirectoryMinimumNewSerial(bytes: fact.value) { credentials.note(floor) }
    } else if let former = try? FormerCredential(bytes: fact.value) {
      credentials.note(former)
    }
  }

  /// Adds all former credentials, minimum serials and statements of a store to the index.
  static func noteFormerCredentials(of store: SectorStore, in credentials: CredentialIndex) throws(StoreError) {
    for prefix in [self.formerCredentialFactPrefix, self.minimumSerialFactPrefix, StatementFacts.prefix] {
      for (key, value) in try store.facts(prefix: prefix) {
        self.noteFormerCredential(.init(key: key, value: value), in: credentials)
      }
    }
  }

  // MARK: Stores without a record of removals

  /// If this fact is set, the cluster has recorded all removals of credentials since its beginning, or has a minimum
  /// serial for the time before.
  static let removalsAreRecordedFact = Change.Fact(key: "credential-former", value: [1])

  /// Whether the cluster records removals of credentials, by what this member has applied. A store that lacks the
  /// fact may have forgotten some.
  package var recordsCredentialRemovals: Bool { (try? self.log.store.fact(Self.removalsAreRecordedFact.key)) != nil }

  /// Makes such a cluster record removals of credentials from now on. No credential issued before now
  /// can be added any more; those in the tree stay valid. Durable on return. This member must lead.
  package func beginRecordingCredentialRemovals() async throws(SectorError) {
    try await self.log.requireLeadingTerm()
    if self.recordsCredentialRemovals { return }
    let floor = FormerCredentials.DirectoryMinimumNewSerial(
      directory: self.log.home.path, serial: UInt64(clamping: self.log.now() / 1_000_000))
    try await self.log.write([Self.fact(floor)], in: nil)
    try await self.log.write([Self.removalsAreRecordedFact], in: nil)
  }

  // MARK: Former credentials of other clusters

  /// Prefix of facts that announce removals. The path's digest and the serial follow.
  private static let announcedRemovalFactPrefix = "credential-leaving."

  private static func announcedRemovalFactPrefix(of path: TreePath) -> String {
    self.announcedRemovalFactPrefix + "\(Digest32(sha256: path.bytes))."
  }

  /// Announces that a credential whose file another cluster stores is about to be removed or replaced. The removal and
  /// its record here cannot be one commit, and this process may crash between them. The credential
  /// stays valid, because the removal may fail. Durable on return. This member must lead.
  package func announceRemoval(of former: FormerCredential) async throws(SectorError) {
    try await self.log.requireLeadingTerm()
    if let known = try self.announcedRemoval(at: former.path), known.serial >= former.serial { return }
    let key = Self.announcedRemovalFactPrefix(of: former.path) + "\(former.serial)"
    try await self.log.write([.init(key: key, value: former.bytes)], in: nil)
    try await self.dropAnnouncedRemovals(at: former.path) { $0 < former.serial }
  }

  /// The latest credential at a path whose removal was announced but not recorded. If the path has no file, that
  /// credential was removed.
  package func announcedRemoval(at path: TreePath) throws(SectorError) -> FormerCredential? {
    guard let latest = try self.announcedRemovals(at: path).values.max(by: { $0.serial < $1.serial }) else {
      return nil
    }
    if let recorded = self.credentials.former(path), recorded.serial >= latest.serial { return nil }
    return latest
  }

  private func announcedRemovals(at path: TreePath) throws(SectorError) -> [String: FormerCredential] {
    try self.log.facts(prefix: Self.announcedRemovalFactPrefix(of: path)).compactMapValues {
      try? FormerCredential(bytes: $0)
    }
  }

  private func dropAnnouncedRemovals(at path: TreePath, withSerial matches: (UInt64) -> Bool) async throws(SectorError)
  {
    for key in try self.announcedRemovals(at: path).filter({ matches($0.value.serial) }).keys.sorted() {
      try await self.log.write([.init(key: key, value: [])], in: nil)
    }
  }

  /// Records a former credential whose file another cluster stores. Files that existed in a directory before its
  /// delegation may be removed there and recreated here. Durable on return. This member must lead.
  package func remember(_ former: FormerCredential) async throws(SectorError) {
    if self.credentials.former(former.path).map({ $0.serial < former.serial }) ?? true {
      try await self.remember(one: former)
    }
    try await self.dropAnnouncedRemovals(at: former.path) { $0 <= former.serial }
  }

  /// Records former credentials that the store may lack, because it was replaced by an older one. Durable on return.
  /// This member must lead. Skips those that the cluster would refuse anyway, which it has dropped to make room.
  ///
  /// - Returns: how many of them were not recorded here before.
  @discardableResult
  package func remember(_ former: FormerCredentials) async throws(SectorError) -> Int {
    let time = self.log.now() / 1_000_000_000
    let missing = former.all.filter { self.credentials.mustRemember($0, at: time) }
    let present = self.credentials.formerCredentials.all.minimumNewSerials
    for floor in former.minimumNewSerials where !present.contains(where: { $0.covers(floor) }) {
      try await self.log.requireLeadingTerm()
      try await self.log.write([Self.fact(floor)], in: nil)
    }
    for former in missing { try await self.remember(one: former) }
    let stored: FormerCredentials = self.credentials.formerCredentials.all
    for (path, revocation) in former.revocations
    where stored[path] != nil && stored.revocations[path]?.serial ?? 0 < revocation.serial {
      try await self.log.write([revocation.fact], in: nil)
    }
    return missing.count
  }

  private func remember(one former: FormerCredential) async throws(SectorError) {
    try await self.log.requireLeadingTerm()
    let merged = self.credentials.former(former.path).map { $0.merged(with: former) } ?? former
    let room = self.credentials.makeRoom(for: 1, at: self.log.now() / 1_000_000_000)
    // Raise the minimum serial first: it must refuse the dropped credentials even if this is interrupted.
    if let floor = room.floor { try await self.log.write([Self.fact(floor)], in: nil) }
    for path in room.forgotten { try await self.log.write([Self.factForgettingFormerCredential(path)], in: nil) }
    try await self.log.write([Self.fact(merged)], in: nil)
  }
}
