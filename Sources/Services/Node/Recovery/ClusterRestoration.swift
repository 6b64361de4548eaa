// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import BlocktreeSchema
internal import Filesystem
internal import FoundationEssentials
private import Glibc
internal import Inodes
internal import Raft
internal import SectorStore
internal import Sectors
internal import Support
internal import SwiftProtobuf
package import Trust

/// Makes the store of a node from a backup file, as the only member of its cluster.
///
/// The node's directory must have keys and a credential, as made by `init` or `join`. The backup must know that
/// credential, and there must be no store. Without a credential, the root principal's key creates all missing parts.
/// The store gets its final name when it is complete and verified, so after a failure the node has no store.
///
/// All changes after the backup are lost. The other processes of the cluster must not continue with their stores, which
/// belong to another history. With the root principal's key, the restored store begins another incarnation of the
/// cluster, and the other processes give up their stores when they meet it. Without the key, only a jump of the term
/// separates the two histories, so their stores must be moved away first. Without stores they join again by themselves.
///
/// In the backup, credentials that were removed or replaced later are still valid. The node's directory remembers
/// removals, and they are applied, so that these credentials stay invalid. If it does not remember them, people must
/// decide.
package struct ClusterRestoration: Sendable {
  let directory: NodeDirectory
  /// The root principal's key file; nil to stay in the incarnation of the backup.
  let rootKeyPath: String?
  let credentialValidityChoices: CredentialValidityChoices
  /// The settings for a process that is recreated.
  let processSettings: RecreatedProcessSettings
  /// Whether to restore the intact files of a damaged backup, instead of failing.
  package var skipsDamage: Bool = false
  /// Profiles and directories of processes, whose keys may open cut-off directories.
  package var keyDirectories: [String] = []

  /// Decisions of people about credentials in the backup.
  package struct CredentialValidityChoices: Sendable {
    /// The credentials in the backup that people declare invalid, by path.
    package var invalidated: [TreePath] = []
    /// The removed or replaced credentials that people declare valid again, by path.
    package var readmitted: [TreePath] = []

    package init() {}
  }

  /// A principal whose credential is in the backup, and whether the credential is still valid.
  package struct PrincipalInBackup: Sendable {
    package let path: TreePath
    package let kind: VerifiedCredential.PrincipalKind
    /// Milliseconds since 1970 UTC, by the issuer's clock.
    package let issued: UInt64
    /// Why the credential is not valid; nil when it is.
    package let invalidation: CredentialInvalidationDetails?
  }

  /// When and how a credential became invalid.
  package struct CredentialInvalidationDetails: Sendable {
    /// Nanoseconds since 1970 UTC.
    package let time: Int64
    /// Whether its keys were replaced. If not, the credential was removed.
    package let isReplaced: Bool
  }

  package struct Result: Sendable {
    /// The summary that the backup contains.
    package let backup: BackupSummary
    /// Sorted by path.
    package let principals: [PrincipalInBackup]
    /// Whether the node's directory still had the list of removed and replaced credentials. If not, it is unknown which
    /// credentials were removed after the backup.
    package let hasFormerCredentialList: Bool
    /// The cluster's only member after the restore. Former members that still exist can join again.
    package let process: TreePath
    /// The incarnation that the cluster begins; nil when it stays in that of the backup.
    package let incarnation: UInt64?
    /// The other parts of the node that were made; nil when the node had a credential before.
    package let recreatedProcess: RecreatedProcess?
    /// Nil unless damage was to be skipped.
    package let losses: RestoreLosses?
    /// For people: the files whose keys the process did not get, and the remedies.
    package let keyWarnings: [String]
  }

  /// Added to the term of the backup. The terms of the former members cannot have grown by this much since then.
  private static let termGap: UInt64 = 1 << 32
  private static let termMax: UInt64 = 1 << 60

  /// - Parameter rootKey: the root principal's key file; nil to stay in the incarnation of the backup.
  package init(
    _ directory: NodeDirectory, rootKey: String? = nil, choice: CredentialValidityChoices = CredentialValidityChoices(),
    place: RecreatedProcessSettings = RecreatedProcessSettings()
  ) {
    self.directory = directory
    self.rootKeyPath = rootKey
    self.credentialValidityChoices = choice
    self.processSettings = place
  }

  /// - Parameter path: the backup file; `-` for standard input.
  package func run(backup path: String) async throws -> Result {
    guard OwnerOnlyFiles.exists(self.directory.credential) else { return try await self.recreateProcess(backup: path) }
    let identity = try self.directory.identity(at: WallClock.date())
    let generation = try await self.generationToRestore(of: path, identity)
    let place = self.directory.store(generation: generation)
    let lock = try OwnerOnlyFiles.lock(directory: self.directory.path)
    defer { close(lock) }
    for taken in [place, place + ".incoming"] where OwnerOnlyFiles.exists(taken) {
      throw NodeError.restoreFailed("\(taken) exists; stop the node and move it away first")
    }
    let warrants = RecoveryWarrantFile(
      path: self.directory.warrant(generation: generation), root: identity.root, generation: generation)
    let rootKeys = try self.rootKeys()
    let holders: [AgreementPrivateKey] = try self.suppliedKeys(besides: rootKeys)
    let temporary = place + ".restoring"
    OwnerOnlyFiles.removeTree(temporary)
    do {
      let (backup, term, salvage) = try await LocalFile.onThread {
        try self.importBackup(path, into: temporary, generation: generation, domain: identity.credential.domain)
      }
      let losses: RestoreLosses? = try await salvage?.losses(
        of: backup, BackupReaderKeys(root: identity.root, agreement: (rootKeys ?? identity.keys).agreement))
      var hasNewKeys: Bool = false
      if rootKeys != nil, generation != Generation.root.rawValue {
        hasNewKeys = try await Self.copyCredential(of: self.directory, to: temporary, term: term)
      }
      let keys = RestoredKeys(
        process: identity.file, keys: identity.keys, holders: holders, home: try self.home(of: identity),
        isOnNewMachine: hasNewKeys)
      let file = FormerCredentialListFile(path: self.directory.formerCredentials(generation: generation))
      let hasFormerCredentialList = OwnerOnlyFiles.exists(file.path)
      var former = try file.read()
      let (warrant, principals, keyWarnings) = try await Self.makeSoleMember(
        temporary, identity, term: term, known: try warrants.read(), key: rootKeys?.signing, &former,
        self.credentialValidityChoices, keys)
      // Without a list, do not begin one: the next restore would take it for complete. The store has these credentials.
      if hasFormerCredentialList { try file.write(former) }
      try Self.install(temporary, at: place) {
        try OwnerOnlyFiles.synchronize(directory: self.directory.path)
        try Self.saveGenerationNumber(generation, in: self.directory)
      }
      return Result(
        backup: backup, principals: principals, hasFormerCredentialList: hasFormerCredentialList,
        process: identity.credential.path,
        incarnation: warrant?.incarnation, recreatedProcess: nil, losses: losses, keyWarnings: keyWarnings)
    } catch {
      OwnerOnlyFiles.removeTree(temporary)
      throw Self.userFacingError(error, path, place)
    }
  }

  /// Gives a complete store its final name, and then calls `finish`. If that fails, the store gets its temporary name
  /// back: the caller removes it there, so that the restore can be repeated.
  static func install(_ temporary: String, at place: String, then finish: () throws -> Void) throws {
    guard rename(temporary, place) == 0 else { throw NodeError.systemError("rename", place) }
    do { try finish() } catch {
      rename(place, temporary)
      throw error
    }
  }

  /// Adds a credential that the node got after the backup to the store of a delegated directory's cluster.
  ///
  /// - Returns: whether the store knew the process with other keys.
  static func copyCredential(of directory: NodeDirectory, to place: String, term: UInt64) async throws -> Bool {
    let credential = try CredentialFile(bytes: try OwnerOnlyFiles.read(directory.credential))
    let store = try await LocalFile.onThread { try SectorStore.open(at: place) }
    do {
      let known: CredentialEntry? = try await store.runOnReaderThread { () throws(StoreError) in
        try UnservedStore.credentials(of: store).entry(credential.claims.domainPath.path)
      }
      _ = try await UnservedStore.replaceCredentialCopy(of: credential, in: store, term: term)
      try await store.close()
      return known?.credential.claims.keyID != credential.claims.keyID
    } catch {
      store.stopWithoutCheckpoint()
      throw error
    }
  }

  /// The generation that the node belongs to. A process of a delegated directory that never ran does not know it, and
  /// uses the backup's. The backup must then know the process's credential.
  private func generationToRestore(of backup: String, _ identity: NodeDirectory.Identity) async throws -> UInt64 {
    let storedState = try StoredNodeState(readingFrom: self.directory.stateFile)
    let home = try DelegatedHome(storedState, of: identity.credential.path)
    if let generation = storedState.ownGeneration(in: home) { return generation.rawValue }
    guard home != nil else { return 1 }
    // Standard input can be read only once.
    guard backup != "-" else {
      throw NodeError.restoreFailed("this node does not know its generation yet; give the backup as a file")
    }
    let generation = try await LocalFile.onThread { try BackupFileReader(backup).header.generation }
    guard generation > Generation.root.rawValue else {
      throw NodeError.restoreFailed(
        "\(backup) is a backup of the root directory's cluster, which this node does not belong to")
    }
    return generation
  }

  /// Stores the generation in `node.json`. After a crash just before, the node gets the generation from the parent
  /// cluster.
  static func saveGenerationNumber(_ generation: UInt64, in directory: NodeDirectory) throws {
    try StoredNodeState.update(in: directory) { storedState in
      guard storedState.generation != generation, generation != 1 else { return }
      (storedState.generation, storedState.claimedGeneration) = (generation, nil)
    }
  }

  func rootKeys() throws(NodeError) -> PrincipalKeys? {
    guard let rootKeyPath else { return nil }
    do { return try KeyFile.load(from: rootKeyPath, orOf: self.processSettings.sudoUserID) } catch {
      throw .keyFile(rootKeyPath, error)
    }
  }

  /// The root key, the owner's key if its profile is there, and the keys that the operator has named.
  func suppliedKeys(besides rootKeys: PrincipalKeys?) throws -> [AgreementPrivateKey] {
    func keys(in directory: String) throws(NodeError) -> PrincipalKeys {
      let path: String = NodeDirectory(directory).key
      do { return try KeyFile.load(from: path, orOf: self.processSettings.sudoUserID) } catch {
        throw .keyFile(path, error)
      }
    }
    let owner: PrincipalKeys? = (self.processSettings.ownerProfile ?? self.profileBesideRootKey).flatMap {
      try? keys(in: $0)
    }
    let named: [PrincipalKeys] = try self.keyDirectories.map { try keys(in: $0) }
    return ([rootKeys, owner].compactMap(\.self) + named).map(\.agreement)
  }

  var profileBesideRootKey: String? { self.rootKeyPath.map { "\(OwnerOnlyFiles.split($0).parent)/profile" } }

  private func home(of identity: NodeDirectory.Identity) throws -> ClusterHome {
    let state: StoredNodeState = try StoredNodeState(readingFrom: self.directory.stateFile)
    return try DelegatedHome(state, of: identity.credential.path)?.clusterHome ?? .root
  }

  /// The term with which a new history begins. Raft takes entries with the same index and term for the same entry. So a
  /// random term keeps two restores of one backup apart.
  static func firstTerm(after former: UInt64, of path: String) throws(NodeError) -> UInt64 {
    guard former <= Self.termMax - 2 * Self.termGap else { throw .restoreFailed("\(path) has a term that is too high") }
    return former + Self.termGap + .random(in: 0..<Self.termGap)
  }

  private static func warnings(_ report: RestoredKeys.Report) -> [String] {
    var warnings: [String] = report.closedDirectories.map { directory in
      let holders: String = directory.holders.map(\.description).joined(separator: ", ")
      return "the cut-off directory \(directory.id) stays closed; restore again with --key-from and the former profile "
        + "or directory of one of these: \(holders)"
    }
    if report.dependentCount > 0 {
      warnings.append(
        "only the parent cluster has the names and keys of \(report.dependentCount) of the files at the top level; "
          + "'btrpc doctor' will tell whether they still fit")
    }
    return warnings
  }

  /// Imports the whole file. Returns the term with which the new cluster begins.
  func importBackup(
    _ path: String, into directory: String, generation: UInt64, domain: DomainID
  ) throws -> (backup: BackupSummary, term: UInt64, salvage: BackupSalvage?) {
    let reader = try BackupFileReader(path)
    let header = reader.header
    guard Digest32(bytes: header.domain) == domain.digest else {
      throw NodeError.restoreFailed("\(path) is a backup of another domain")
    }
    guard header.generation == generation else {
      throw NodeError.restoreFailed(
        "\(path) is a backup of generation \(header.generation), but this node has generation \(generation)")
    }
    // The header is only checked at the end of the file. If it is damaged, it can contain any term.
    let term: UInt64 = try Self.firstTerm(after: header.term, of: path)
    let configuration = StoreConfiguration(generation: generation, sectorSize: Int(header.sectorSize))
    let snapshot = try StoreFromSnapshotBuilder.beginOrResume(
      at: directory, configuration, index: LogIndex(header.index), term: header.term)
    defer { snapshot.releaseDirectory() }
    var salvage: BackupSalvage? = self.skipsDamage ? BackupSalvage() : nil
    let summary: BackupSummary
    do {
      summary =
        try salvage?.copy(reader, sectorSize: configuration.sectorSize, to: snapshot)
        ?? Self.copy(reader, path, to: snapshot)
    } catch let error as BlocktreeError where error.reason == .backupDamaged {
      throw NodeError.malformed(
        error.metadata["path"] ?? path,
        why: "\(BackupFault.sentence(of: error)); to restore the intact files, add --accept-loss")
    }
    try snapshot.finish(hardState: LogTermAndVote(term: term))
    return (summary, term, salvage)
  }

  private static func copy(
    _ reader: BackupFileReader, _ path: String, to snapshot: StoreFromSnapshotBuilder
  ) throws -> BackupSummary {
    while let encoded = try reader.next() {
      var items: [SnapshotItem] = []
      for bytes in encoded {
        guard let item = SnapshotItem(encoded: bytes) else {
          throw NodeError.malformed(path, why: "an item is damaged")
        }
        items.append(item)
      }
      try snapshot.add(items)
    }
    // Only a file that was read to its end has a summary. Without one, the backup is incomplete.
    guard let summary = reader.summaryAtEnd else { throw NodeError.malformed(path, why: "it is incomplete") }
    return summary
  }

  /// - Parameters:
  ///   - known: the latest recovery that this process knows of.
  ///   - key: the root principal's key, if available.
  ///   - former: the credentials that are no longer valid. Changed by the decisions in `choice`.
  /// - Returns: the warrant of the next incarnation, nil without the key, as the incarnation then stays the same; and
  ///   the principals of the backup.
  static func makeSoleMember(
    _ directory: String, _ identity: NodeDirectory.Identity, term: UInt64, known: RecoveryWarrant?, key: SigningKey?,
    _ former: inout FormerCredentials, _ choice: CredentialValidityChoices, _ keys: RestoredKeys
  ) async throws -> (warrant: RecoveryWarrant?, principals: [PrincipalInBackup], keyWarnings: [String]) {
    let credential = identity.credential
    let store = try await LocalFile.onThread { try SectorStore.open(at: directory) }
    do {
      let credentials = try await store.runOnReaderThread { () throws(StoreError) in
        try UnservedStore.credentials(of: store)
      }
      guard credentials.isSectorHost(credential) else {
        throw NodeError.restoreFailed(
          "the backup does not have the credential of this node (\(credential.path)); restore it at a process that it "
            + "has")
      }
      let principals = try Self.principalsInBackup(credentials, identity, &former, choice)
      if let home = try ClusterHome(of: store) {
        // Neither the backup nor `former` has a principal that was both added and removed after the backup. So no
        // credential that was issued before now can be added any more.
        former.note(FormerCredentials.DirectoryMinimumNewSerial(directory: home.path, serial: WallClock.milliseconds()))
      }
      let present = try ClusterIncarnation(of: store, root: identity.root)
      var warrant: RecoveryWarrant?
      if let key {
        let incarnation = max(present.number.rawValue, known?.incarnation ?? 1) + 1
        do {
          warrant = try RecoveryWarrant(
            signedBy: key, root: identity.root, generation: store.configuration.generation, incarnation: incarnation,
            process: credential.path, member: store.configuration.presetMemberID ?? 0,
            issuedAtMilliseconds: WallClock.milliseconds())
        } catch {
          throw NodeError.restoreFailed("the key is not that of the domain's root principal")
        }
      } else if ClusterIncarnation(known).supersedes(present) {
        throw NodeError.restoreFailed(
          "the backup is older than the last recovery of the cluster; to restore it, name the root principal's key "
            + "with --root-key")
      }
      try await ClusterRecovery.makeStoreSoleMember(
        store, as: credential.path, term: term, warrant: warrant, former: former)
      let report: RestoredKeys.Report = try await keys.apply(to: store, term: term, at: WallClock.nanoseconds())
      try await UnservedStore.skipLostNumbers(in: store, term: term)
      try await store.checkpoint()
      try await RestoredAccess.revoke(in: store, term: term, at: WallClock.nanoseconds())
      try await store.close()
      return (warrant, principals, Self.warnings(report))
    } catch {
      store.stopWithoutCheckpoint()
      throw error
    }
  }

  /// The principals of the backup. Marks those that are no longer valid, by the remembered removals and the decisions
  /// of people.
  private static func principalsInBackup(
    _ credentials: CredentialIndex, _ identity: NodeDirectory.Identity, _ former: inout FormerCredentials,
    _ choice: CredentialValidityChoices
  ) throws -> [PrincipalInBackup] {
    for path in choice.readmitted {
      guard credentials.entry(path) != nil else {
        throw NodeError.restoreFailed("the backup has no credential at \(path)")
      }
      former.forget(path)
    }
    let verifier = ChainVerifier(root: identity.root)
    for path in choice.invalidated {
      guard let entry = credentials.entry(path) else {
        throw NodeError.restoreFailed("the backup has no credential at \(path)")
      }
      former.note(
        FormerCredential(
          entry.credential, removed: WallClock.nanoseconds(), isReplaced: false, verifier: verifier))
    }
    // Devices are locked out with their person.
    for entry in credentials.all where !former.contains(entry.credential.claims) {
      guard let device = entry.device, let person = credentials.entry(device.person),
        let removal = former[device.person],
        !device.belongs(to: person.credential.claims, formerSerial: removal.serial)
      else { continue }
      former.note(
        FormerCredential(entry.credential, removed: removal.removedAtNanoseconds, isReplaced: false, verifier: verifier)
      )
    }
    let principals = credentials.all.map { entry in
      let marks = entry.credential.claims
      let kind = try? entry.credential.verifyAsOfIssue(with: verifier).credential.kind
      return PrincipalInBackup(
        path: entry.path, kind: kind ?? (marks.services.isEmpty ? .user : .process), issued: marks.issuedAtMilliseconds,
        invalidation: former.contains(marks)
          ? former[entry.path].map {
            CredentialInvalidationDetails(time: $0.removedAtNanoseconds, isReplaced: $0.isReplaced)
          }
          : nil)
    }
    let own = identity.credential.path
    guard principals.allSatisfy({ $0.path != own || $0.invalidation == nil }) else {
      throw NodeError.restoreFailed(
        "this node's credential in the backup (\(own)) was removed or replaced since then; restore at another process, "
          + "or use --readmit \(own)")
    }
    return principals
  }

  static func userFacingError(_ error: any Error, _ path: String, _ place: String) -> any Error {
    switch error {
    case let error as BlocktreeError where error.reason == .backupDamaged:
      NodeError.malformed(
        path, why: BackupFault.sentence(of: error))
    case let error as BlocktreeError: NodeError.restoreFailed(error.message)
    case SnapshotImportError.store(let error): NodeError.store(place, error)
    case SnapshotImportError.invalid(let fault): NodeError.malformed(path, why: fault.rawValue)
    case let error as StoreError: NodeError.store(place, error)
    default: error
    }
  }
}
