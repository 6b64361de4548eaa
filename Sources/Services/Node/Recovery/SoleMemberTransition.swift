// SPDX-License-Identifier: Apache-2.0

internal import Backups
internal import BlocktreeClient
internal import Filesystem
internal import Inodes
internal import SectorStore
internal import Sectors
internal import Support
internal import Trust

/// Begins a new history in a restored or reattached store, with one node as the only member.
enum SoleMemberTransition {
  /// Added to the term of the backup. The terms of the former members cannot have grown by this much since then.
  private static let termGap: UInt64 = 1 << 32
  private static let termMax: UInt64 = 1 << 60

  /// The term with which a new history begins. Raft takes entries with the same index and term for the same entry. So a
  /// random term keeps two restores of one backup apart.
  static func firstTerm(after former: UInt64, of path: String) throws(NodeError) -> UInt64 {
    guard former <= Self.termMax - 2 * Self.termGap else { throw .restoreFailed("\(path) has a term that is too high") }
    return former + Self.termGap + .random(in: 0..<Self.termGap)
  }

  /// - Parameter tree: for the paths of directories. Without it, they are named by their ids.
  static func warnings(_ report: RestoredKeys.Report, tree: BackupTree?) async -> [String] {
    var warnings: [String] = []
    for directory in report.closedDirectories {
      var name: String = "\(directory.id)"
      if let tree { name = await ClosedDirectories.name(of: BlocktreeClient.FileID(directory.id), in: tree) }
      let holders: String = directory.holders.map(\.description).joined(separator: ", ")
      warnings.append(
        "the key-isolated directory \(name) stays closed; restore again with --key-from and the former "
          + "profile or directory of one of these: \(holders)")
    }
    if report.dependentCount > 0 {
      warnings.append(
        "only the parent cluster has the names and keys of \(report.dependentCount) of the files at the top level; "
          + "'btrpc doctor' will tell whether they still fit")
    }
    return warnings
  }

  /// Adds a credential that the node got after the backup to the store of a delegated directory's cluster.
  ///
  /// - Returns: whether the store knew the process with other keys.
  static func copyCredential(of directory: NodeDirectory, to place: String, term: UInt64) async throws -> Bool {
    let credential: CredentialFile = try CredentialFile(bytes: try OwnerOnlyFiles.read(directory.credential))
    let store: SectorStore = try await LocalFile.onThread { try SectorStore.open(at: place) }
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

  /// - Parameters:
  ///   - known: the latest recovery that this process knows of.
  ///   - key: the root principal's key, if available.
  ///   - former: the credentials that are no longer valid. Changed by the decisions in `choice`.
  /// - Returns: the warrant of the next incarnation, nil without the key, as the incarnation then stays the same; and
  ///   the principals of the backup.
  static func run(
    _ directory: String, _ identity: NodeDirectory.Identity, term: UInt64, known: IncarnationRecord, key: SigningKey?,
    _ former: inout FormerCredentials, _ choice: ClusterRestoration.CredentialValidityChoices, _ keys: RestoredKeys
  ) async throws -> (
    warrant: RecoveryWarrant?, principals: [ClusterRestoration.PrincipalInBackup], keys: RestoredKeys.Report
  ) {
    let credential: VerifiedCredential = identity.credential
    let store: SectorStore = try await LocalFile.onThread { try SectorStore.open(at: directory) }
    do {
      let credentials: CredentialIndex = try await store.runOnReaderThread { () throws(StoreError) in
        try UnservedStore.credentials(of: store)
      }
      guard credentials.isSectorHost(credential) else {
        throw NodeError.restoreFailed(
          "the backup does not have the credential of this node (\(credential.path)); restore it into an empty "
            + "directory, with --root-key")
      }
      // Clients give up a revocation only with a new warrant.
      if key == nil, let revoked = choice.readmitted.first(where: { former.revocations[$0] != nil }) {
        throw NodeError.restoreFailed("clients refuse \(revoked), because it was revoked; \(RootKeyFile.optionAdvice)")
      }
      let principals: [ClusterRestoration.PrincipalInBackup] = try Self.principalsInBackup(
        credentials, identity, &former, choice)
      if let home = try ClusterHome(of: store) {
        // Neither the backup nor `former` has a principal that was both added and removed after the backup. So no
        // credential that was issued before now can be added any more.
        former.note(FormerCredentials.DirectoryMinimumNewSerial(directory: home.path, serial: WallClock.milliseconds()))
      }
      let present: ClusterIncarnation = try ClusterIncarnation(of: store, root: identity.root)
      var warrant: RecoveryWarrant?
      if let key {
        let incarnation = try known.next(after: present)
        do {
          warrant = try RecoveryWarrant(
            signedBy: key, root: identity.root, generation: store.configuration.generation, incarnation: incarnation,
            process: credential.path, member: store.configuration.presetMemberID ?? 0,
            issuedAtMilliseconds: WallClock.milliseconds())
        } catch {
          throw NodeError.restoreFailed("the key is not the domain's root key")
        }
      } else {
        try known.requireCurrent(present)
      }
      try await ClusterRecovery.makeStoreSoleMember(
        store, as: credential.path, term: term, warrant: warrant, former: former)
      if let key, let warrant {
        try await RestoredStatements.sign(
          in: store, by: try CertificateAuthority(rootKey: key, root: identity.root), warrant: warrant, term: term,
          former: &former)
      }
      let report: RestoredKeys.Report = try await keys.apply(to: store, term: term, at: WallClock.nanoseconds())
      // A restored parent may have forgotten the site's drain, and a retired site could repair none of its names.
      if key != nil, store.configuration.generation != Generation.root.rawValue {
        try await UnservedStore.thaw(store, term: term)
      }
      try await UnservedStore.skipLostNumbers(in: store, term: term)
      try await store.checkpoint()
      try await RestoredAccess.revoke(in: store, term: term, at: WallClock.nanoseconds())
      try await store.close()
      return (warrant, principals, report)
    } catch {
      store.stopWithoutCheckpoint()
      throw error
    }
  }

  /// The principals of the backup. Marks those that are no longer valid, by the remembered removals and the decisions
  /// of people.
  private static func principalsInBackup(
    _ credentials: CredentialIndex, _ identity: NodeDirectory.Identity, _ former: inout FormerCredentials,
    _ choice: ClusterRestoration.CredentialValidityChoices
  ) throws -> [ClusterRestoration.PrincipalInBackup] {
    for path in choice.readmitted {
      guard credentials.entry(path) != nil else {
        throw NodeError.restoreFailed("the backup has no credential at \(path)")
      }
      former.forget(path)
    }
    let verifier: ChainVerifier = ChainVerifier(root: identity.root)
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
    let principals: [ClusterRestoration.PrincipalInBackup] = credentials.all.map { entry in
      let marks = entry.credential.claims
      let kind: VerifiedCredential.PrincipalKind? = try? entry.credential.verifyAsOfIssue(with: verifier).credential
        .kind
      let login: DeviceClaim? = entry.device?.isLogin == true ? entry.device : nil
      return ClusterRestoration.PrincipalInBackup(
        path: entry.path, kind: kind ?? (marks.services.isEmpty ? .user : .process), issued: marks.issuedAtMilliseconds,
        login: login, storesData: marks.services.contains(.sector),
        invalidation: former.contains(marks)
          ? former[entry.path].map {
            ClusterRestoration.CredentialInvalidationDetails(time: $0.removedAtNanoseconds, isReplaced: $0.isReplaced)
          }
          : nil)
    }
    let own: TreePath = identity.credential.path
    guard principals.allSatisfy({ $0.path != own || $0.invalidation == nil }) else {
      throw NodeError.restoreFailed(
        "this node's credential in the backup (\(own)) was removed or replaced since then; restore at another node, "
          + "or use --readmit \(own)")
    }
    return principals
  }
}
