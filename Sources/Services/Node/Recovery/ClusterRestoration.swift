// SPDX-License-Identifier: Apache-2.0

internal import Backups
package import BlocktreeClient
internal import BlocktreeSchema
internal import Filesystem
package import FoundationEssentials
internal import Inodes
internal import SectorStore
internal import Sectors
internal import Support
package import Transport
package import Trust

/// Makes the store of a node from a backup or from a damaged store, as the only member of its cluster.
///
/// The root principal's key issues whatever the node's directory lacks. The store gets its final name when it is
/// complete and verified, so a failure leaves the directory as it was, except for an ``UnfinishedRestore``. The
/// ``RestoreJournal`` covers the last steps. Root works with the rights of the directory's owner.
///
/// The restored store lacks all changes after the backup, which other members may still have. So a restore is refused
/// while one of them answers, and needs the root principal's key if there are any. With that key, the store begins
/// another incarnation of the cluster. The other members stop serving when they meet it, and keep their stores.
///
/// In the backup, credentials that were removed or replaced later are still valid. The node's directory and
/// ``LaterBackups`` record removals, which are applied, so that these credentials stay invalid. The operator must
/// decide about removals that neither records.
package struct ClusterRestoration: Sendable {
  let directory: NodeDirectory
  /// The root principal's key file; nil to stay in the incarnation of the backup.
  let rootKeyPath: String?
  let credentialValidityChoices: CredentialValidityChoices
  /// The settings for a process that is recreated.
  let processSettings: RecreatedProcessSettings
  /// Whether to restore the intact files of a damaged source, instead of failing.
  package var skipsDamage: Bool = false
  /// Whether to rename a store that is in the node's directory, instead of failing.
  package var setsStoreAside: Bool = false
  /// Whether to go on although other members answer.
  package var isForced: Bool = false
  /// Profiles and directories of processes, whose keys may open cut-off directories.
  package var keyDirectories: [String] = []
  /// The profile that `btrpc` uses by default. It may know members that joined after the backup.
  package var defaultProfile: String?
  /// The environment, for the settings of seeds and DNS.
  package var environment: [String: String] = [:]
  package var progress: (any WorkProgress)?
  /// Makes the bytes that the journal keeps for the caller. If this is set, the caller must end the journal.
  package var makeReport: (@Sendable (Result) throws -> Data)?
  /// The owner of the node's directory.
  let user: ActingUser
  /// Empty until the restore runs.
  private(set) var supplied: SuppliedKeys = SuppliedKeys()

  /// The settings of a process that is recreated.
  package struct RecreatedProcessSettings: Sendable {
    /// The address to listen on; nil for the former setting.
    package var listen: ListenAddress?
    /// The address that other processes dial; nil for the former setting.
    package var advertise: NetworkAddress?
    /// The profile of the domain's owner, if it was not lost; nil for the one next to the root key, where `init` makes
    /// it.
    package var ownerProfile: String?

    package init() {}
  }

  /// A process that has got a new credential.
  package struct RecreatedProcess: Sendable {
    package let listen: ListenAddress
    package let address: NetworkAddress
  }

  /// The owner of the root directory, whose profile is in the node's directory.
  package struct RecreatedOwner: Sendable {
    package let path: TreePath
    /// If not, new keys were made, and the owner's old profiles are refused.
    package let hasFormerKeys: Bool
  }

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
    /// Nil unless the principal is a login of a web server.
    package let login: DeviceClaim?
    /// Whether the principal is a node that stores the cluster of its directory.
    package let storesData: Bool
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
    /// Never a target.
    package let source: RestoreSource
    package let backup: BackupSummary
    /// The cluster's only member after the restore. Former members that still exist can join again.
    package let process: TreePath
    /// Whether the node's directory still had the list of removed and replaced credentials. If not, it is unknown which
    /// credentials were removed after the backup.
    package let hasFormerCredentialList: Bool
    /// The id of the later backup whose removals were applied.
    package var laterBackup: String?
    /// Sorted by path.
    package var principals: [PrincipalInBackup] = []
    /// The incarnation that the cluster begins; nil when it stays in that of the backup.
    package var incarnation: UInt64? { self.warrant?.incarnation }
    var warrant: RecoveryWarrant?
    package var recreatedProcess: RecreatedProcess?
    package var recreatedOwner: RecreatedOwner?
    /// Nil unless damage was to be skipped.
    package var losses: RestoreLosses?
    /// For people: the losses of a salvaged store that cannot be named by file.
    package var storeWarnings: [String] = []
    /// For people: unfinished work, such as keys that the process did not get, and the remedies.
    package var warnings: [String] = []
    /// The former members that still run.
    package var answeringMembers: [TreePath] = []
    /// The new path of the store that was in the node's directory.
    package var storeSetAside: String?
  }

  /// - Parameter rootKey: the root principal's key file; nil to stay in the incarnation of the backup.
  package init(
    _ directory: NodeDirectory, rootKey: String? = nil, choice: CredentialValidityChoices = CredentialValidityChoices(),
    place: RecreatedProcessSettings = RecreatedProcessSettings()
  ) {
    self.directory = directory
    self.rootKeyPath = rootKey
    self.credentialValidityChoices = choice
    self.processSettings = place
    self.user = ActingUser(owning: directory.path)
  }

  /// The node that is restored, as far as its directory tells.
  private struct Destination {
    let directory: NodeDirectory
    let root: RootCertificate
    let rootKeys: PrincipalKeys?
    /// Nil if the credential is missing or damaged.
    let identity: NodeDirectory.Identity?
    var generation: UInt64 = Generation.root.rawValue
    var home: ClusterHome = .root

    var incarnations: IncarnationRecord { .init(self.directory, root: self.root, generation: self.generation) }
  }

  /// Call ``RestoreJournal/resume()`` first, in case an earlier restore was killed in its last steps.
  package func run(from source: RestoreSource) async throws -> Result {
    guard self.skipsDamage || !source.isStore else {
      throw NodeError.restoreFailed("\(source.path) is a store; to salvage its intact files, add --accept-loss")
    }
    var restoration: ClusterRestoration = self
    restoration.supplied = try await SuppliedKeys(for: self)
    let result: Result = try await self.user.perform { try await restoration.runAsOwner(source) }
    if self.makeReport == nil { try await RestoreJournal(self.directory).end() }
    return result
  }

  private func runAsOwner(_ source: RestoreSource) async throws -> Result {
    try self.user.requireAccess(to: self.directory.path)
    var inNewDirectory: Result?
    if !OwnerOnlyFiles.exists(self.directory.credential) {
      guard self.rootKeyPath != nil else {
        throw NodeError.restoreFailed(
          "\(self.directory.path) has no credential of a node; to issue one, \(RootKeyFile.optionAdvice)")
      }
      if try OwnerOnlyFiles.list(self.directory.path).map(InPlaceDirectoryCreation.isVacant) ?? true {
        // The next step reports a failure.
        try? FileManager.default.createDirectory(
          atPath: OwnerOnlyFiles.split(self.directory.path).parent, withIntermediateDirectories: true)
        inNewDirectory = try await OwnerOnlyFiles.createDirectoryAtomically(
          self.directory.path, keeping: UnfinishedRestore.nameInNewDirectory
        ) { temporary in
          try await self.restore(source, in: NodeDirectory(temporary))
        }
      } else if !OwnerOnlyFiles.exists(self.directory.key) || !OwnerOnlyFiles.exists(self.directory.stateFile) {
        throw NodeError.directoryInUse(self.directory.path)
      }
    }
    try OwnerOnlyFiles.requirePrivate(directory: self.directory.path)
    let lock = try OwnerOnlyFiles.lock(directory: self.directory.path)
    defer { OwnerOnlyFiles.unlock(lock) }
    var result: Result
    do {
      result = if let inNewDirectory { inNewDirectory } else { try await self.restore(source, in: self.directory) }
    } catch let error as NodeError where self.isLossOfNodeFile(error) {
      throw NodeError.restoreFailed("\(error); repair this file, or restore into an empty directory with --root-key")
    }
    guard let installed = try RestoreJournal(self.directory).installStore() else {
      throw NodeError.restoreFailed(
        "the restored store has disappeared from \(self.directory.path); repeat the command")
    }
    result.storeSetAside = installed.storeSetAside
    return result
  }

  /// Reads a backup with the caller's rights. A store is read with those of the directory's owner.
  private func reading<Value>(_ source: RestoreSource, _ body: () async throws -> Value) async throws -> Value {
    source.isStore ? try await body() : try await self.user.performAsCaller(body)
  }

  /// Whether the node's directory has lost a file that a restore creates only in a new directory.
  private func isLossOfNodeFile(_ error: NodeError) -> Bool {
    switch error {
    case .missing(let path), .malformed(let path, _), .keyFile(let path, .notFound), .keyFile(let path, .malformed):
      return [self.directory.key, self.directory.stateFile, self.directory.rootCertificate].contains(path)
    default: return false
    }
  }

  /// Builds the store beside its final place, writes the node's files, and begins the journal.
  private func restore(_ given: RestoreSource, in directory: NodeDirectory) async throws -> Result {
    var node: Destination = try self.destination(directory)
    var source: RestoreSource = given
    do { source = try await self.resolve(given, for: &node) } catch {
      throw Self.userFacingError(error, given.path, given.path)
    }
    let location: StoreLocation = StoreLocation(directory.store(generation: node.generation), files: HostFiles())
    try location.requireReachable()
    if let taken = location.occupiedPaths.first, !self.setsStoreAside, !location.isAt(source.path) {
      throw NodeError.restoreFailed("\(taken) exists; to keep it under another name, add --set-aside")
    }
    // Ask now, too, so that a refusal does not come after hours.
    _ = try await self.answeringMembers(among: MemberListFile.read(directory), source, node)
    let temporary: String = location.restoringStorePath
    do {
      let (result, reissued): (Result, CredentialReissue.Outcome?) = try await self.build(source, at: temporary, node)
      try reissued?.write(to: directory, sectorSize: result.backup.sectorSize)
      try Self.saveGenerationNumber(node.generation, in: directory)
      try node.incarnations.note(result.warrant)
      // The new profile can then explain why former members refuse it.
      if let warrant = result.warrant, result.recreatedOwner?.hasFormerKeys == false {
        try KnownIncarnations.saveMerged([.root: warrant], into: directory.profile, node.root)
      }
      let report: Data? = try await self.user.performAsCaller { try self.makeReport?(result) }
      try RestoreJournal(directory).begin(generation: node.generation, report: report ?? Data())
      return result
    } catch {
      let failure: any Error = Self.userFacingError(error, source.path, location.path)
      let unfinished: UnfinishedRestore = UnfinishedRestore(path: temporary)
      if UnfinishedRestore.isDoubtful(after: error) { unfinished.remove() }
      guard unfinished.keepIfWorthwhile() else { throw failure }
      throw NodeError.restoreFailed(
        "\(failure); the copied data stays in \(temporary) for the next attempt; delete it to start again")
    }
  }

  private func destination(_ directory: NodeDirectory) throws -> Destination {
    let rootKeys: PrincipalKeys? = self.supplied.root
    var identity: NodeDirectory.Identity?
    do throws(NodeError) {
      if OwnerOnlyFiles.exists(directory.credential) { identity = try directory.identity(at: WallClock.date()) }
    } catch {
      switch error {
      case .untrusted(_, .expired), .untrusted(_, .notYetValid): throw error
      case .malformed(directory.credential, _), .untrusted(directory.credential, _):
        // Only the parent cluster can issue the credential of a site's node.
        let generation: UInt64? = try StoredNodeState(readingFrom: directory.stateFile).generation
        guard generation ?? 1 == Generation.root.rawValue else { throw error }
        if rootKeys == nil { throw NodeError.restoreFailed("\(error); to replace it, \(RootKeyFile.optionAdvice)") }
      default: throw error
      }
    }
    // A new certificate for the same key is valid as the same root.
    let root: RootCertificate =
      if let rootKeys, !OwnerOnlyFiles.exists(directory.credential) {
        try CertificateAuthority(newRoot: rootKeys.signing, at: WallClock.date()).root
      } else {
        try directory.root()
      }
    guard rootKeys?.signing.verifyingKey ?? root.verifyingKey == root.verifyingKey else {
      throw NodeError.restoreFailed("the key is not the domain's root key")
    }
    return Destination(directory: directory, root: root, rootKeys: rootKeys, identity: identity)
  }

  /// Chooses a backup in a target, and finds the node's generation. A node of a site that never ran does not know it,
  /// and uses that of the source.
  private func resolve(_ given: RestoreSource, for node: inout Destination) async throws -> RestoreSource {
    var known: UInt64? = Generation.root.rawValue
    if let identity = node.identity {
      let state: StoredNodeState = try StoredNodeState(readingFrom: node.directory.stateFile)
      let home: DelegatedHome? = try DelegatedHome(state, of: identity.credential.path)
      known = state.ownGeneration(in: home)?.rawValue ?? (home == nil ? known : nil)
      node.home = home?.clusterHome ?? .root
    }
    let homePath: TreePath = node.home.path
    let source: RestoreSource = try await self.reading(given) {
      try await given.resolved(domain: node.root.domain) { backup in
        known.map { $0 == backup.generation } ?? ((try? TreePath(parsing: backup.process))?.parent == homePath)
      }
    }
    let found: UInt64? = known == nil || node.identity == nil ? try await self.reading(source, source.generation) : nil
    if node.identity == nil, let found, found != Generation.root.rawValue {
      let process: String =
        source.isStore ? "PATH" : try await self.reading(source) { try BackupFileReader(source.path).header.process }
      throw NodeError.restoreFailed(
        "\(source.path) is a \(source.noun) of the cluster of a directory below the root: the parent cluster gives its "
          + "node new keys. Run 'btnode request', 'btrpc node add \(process) --replace' and 'btnode join', then "
          + "restore in that directory")
    }
    guard let generation = known ?? found else {
      throw NodeError.restoreFailed("this node does not know its generation yet; give the backup as a file")
    }
    guard known != nil || generation > Generation.root.rawValue else {
      throw NodeError.restoreFailed(
        "\(source.path) is a \(source.noun) of the root directory's cluster, which this node does not belong to")
    }
    node.generation = generation
    return source
  }

  /// Makes the complete store. Returns the result, and the credentials that the node's directory must get.
  private func build(
    _ source: RestoreSource, at place: String, _ node: Destination
  ) async throws -> (Result, CredentialReissue.Outcome?) {
    let holders: [AgreementPrivateKey] = self.supplied.holders
    let list = FormerCredentialListFile(path: node.directory.formerCredentials(generation: node.generation))
    let hasList: Bool = OwnerOnlyFiles.exists(list.path)
    var former: FormerCredentials = try list.read()
    let copy: RestoreImport = RestoreImport(
      source: source, directory: place, generation: node.generation, domain: node.root.domain,
      skipsDamage: self.skipsDamage, progress: self.progress, user: self.user)
    let imported: RestoreImport.Outcome
    do { imported = try await LocalFile.onThread { try copy.run() } } catch NodeError.malformed(let path, let why) {
      let other: String? = try? await self.reading(source, source.completeAlternative)
      throw NodeError.malformed(
        path, why: why + (other.map { "; or restore the earlier backup \($0), which has all its files" } ?? ""))
    }
    self.progress?.begin("preparing the restored store", total: 0)
    let review: ImportedStoreReview = try await .run(at: place, imported, home: node.home.path)
    let later: LaterBackups = try await self.reading(source) {
      await LaterBackups(than: source, imported.summary, home: node.home.path, root: node.root)
    }
    let answering: [TreePath] = try await self.answeringMembers(
      among: review.members + later.members + MemberListFile.read(node.directory), source, node)
    if node.rootKeys == nil { try self.requireSingleHistory(review, node) }
    former.merge(later.removals)
    let ownerWarnings: [String] = self.readmitNamedOwner(review.owner, in: &former)
    var incarnations: IncarnationRecord = node.incarnations
    incarnations.laterWarrant = later.warrant
    incarnations.seenByProfiles = try await self.user.performAsCaller {
      self.supplied.directories.map { KnownIncarnations(of: $0, root: node.root).incarnation(of: node.generation) }
        .max() ?? 1
    }
    var (reissued, hasNewKeys): (CredentialReissue.Outcome?, Bool) = (nil, false)
    if let rootKeys = node.rootKeys, node.generation == Generation.root.rawValue {
      let reissue: CredentialReissue = try CredentialReissue(
        in: node.directory, present: node.identity, rootKeys: rootKeys, self)
      reissued = try await reissue.run(in: place, imported, &former)
      hasNewKeys = reissued?.process != nil
    } else if node.rootKeys != nil {
      hasNewKeys = try await SoleMemberTransition.copyCredential(of: node.directory, to: place, term: imported.term)
    }
    guard let identity = reissued?.identity ?? node.identity else { throw NodeError.missing(node.directory.credential) }
    let keys: RestoredKeys = RestoredKeys(
      process: identity.file, keys: identity.keys, holders: holders, home: node.home, isOnNewMachine: hasNewKeys)
    let made: (warrant: RecoveryWarrant?, principals: [PrincipalInBackup], keys: RestoredKeys.Report) =
      try await SoleMemberTransition.run(
        place, identity, term: imported.term, known: incarnations, key: node.rootKeys?.signing, &former,
        self.credentialValidityChoices, keys)
    // Do not begin a list in an old directory: the next restore would take it for complete.
    if hasList || !OwnerOnlyFiles.exists(node.directory.credential) { try list.write(former) }
    let reader: BackupReaderKeys = .init(root: node.root, agreement: (node.rootKeys ?? identity.keys).agreement)
    let keyWarnings: [String] = try await self.reading(source) {
      let tree: BackupTree? = made.keys.closedDirectories.isEmpty ? nil : try? await source.tree(reader)
      return await SoleMemberTransition.warnings(made.keys, tree: tree)
    }
    var result: Result = Result(
      source: source, backup: imported.summary, process: identity.credential.path, hasFormerCredentialList: hasList,
      laterBackup: later.id, principals: made.principals, warrant: made.warrant, storeWarnings: imported.storeWarnings,
      warnings: keyWarnings + review.warnings + later.warnings + ownerWarnings, answeringMembers: answering)
    let hasAddresses: Bool = self.processSettings.listen != nil || self.processSettings.advertise != nil
    if hasAddresses, OwnerOnlyFiles.exists(node.directory.credential) {
      result.warnings.append(
        "--listen and --advertise apply only to a new directory; set the addresses in \(node.directory.stateFile)")
    }
    result.recreatedProcess = reissued?.process.map {
      .init(listen: $0.addresses.listen, address: $0.addresses.advertised)
    }
    result.recreatedOwner = reissued?.owner.map { RecreatedOwner(path: $0.path, hasFormerKeys: $0.hasFormerKeys) }
    result.losses = try await imported.salvage?.losses(of: imported.summary, reader, store: imported.storeLosses)
    return (result, reissued)
  }

  /// Keeps the owner's credential valid if the operator has named its profile, and returns a warning if it was not.
  private func readmitNamedOwner(_ owner: CredentialClaims?, in former: inout FormerCredentials) -> [String] {
    guard let owner, former.contains(owner), let profile = try? self.supplied.namedProfile?.get(),
      profile.caller?.credential.keyID == owner.keyID,
      !self.credentialValidityChoices.invalidated.contains(owner.domainPath.path)
    else { return [] }
    let path: TreePath = owner.domainPath.path
    let event: String = former[path]?.isReplaced == true ? "replaced" : "removed"
    former.forget(path)
    return [
      "the profile of \(path) was \(event) after the backup, and works again because --profile names it; if it was "
        + "stolen, run 'btrpc profile recover' as soon as the node runs"
    ]
  }

  /// Refuses a restore in the same incarnation if other nodes may know a newer state. Only a new incarnation stops
  /// them, and that takes the root key.
  private func requireSingleHistory(_ review: ImportedStoreReview, _ node: Destination) throws {
    // Nodes that an earlier restore has left behind keep their credentials, but are not members.
    if MemberListFile.listsNoOtherMember(node.directory), review.hasOneMember { return }
    let members: [KnownProcess] = review.members + MemberListFile.read(node.directory)
    if let other = members.first(where: { $0.path != node.identity?.credential.path }) {
      throw NodeError.restoreFailed(
        "\(other.path) is a member, too, and may have newer data; start the other nodes, and run 'btnode rejoin' here; "
          + "if they are all lost, \(RootKeyFile.optionAdvice)")
    }
  }

  /// Returns the members that answer, and throws if the restore would stop them.
  private func answeringMembers(
    among members: [KnownProcess], _ source: RestoreSource, _ node: Destination
  ) async throws -> [TreePath] {
    let hints: [NetworkAddress] = try await self.memberHints(node).resolved()
    if members.isEmpty, hints.isEmpty { return [] }
    let answering: [TreePath] = try await FormerMemberSearch.answering(
      among: members, or: hints, in: node.home.path, root: node.root)
    var paths: Set<TreePath> = Set(members.map(\.path) + answering)
    if let own = node.identity?.credential.path { paths.insert(own) }
    // The copy of an only member calls no other node, so the original keeps serving.
    guard let first = answering.first, !self.isForced, source.isStore || paths.count > 1 else { return answering }
    let remedy: String =
      node.identity == nil
      ? "add this machine as a new node with 'btrpc node invite', or run 'btnode rejoin' if it still has its directory"
      : "run 'btnode rejoin' here"
    throw NodeError.restoreFailed(
      "\(first) still answers, and may have newer data; to copy the data from the cluster instead, \(remedy); if the "
        + "cluster has no quorum, see 'btrpc doctor'; to roll the cluster back on purpose, add --force")
  }

  private func memberHints(_ node: Destination) async throws -> MemberHints {
    var hints: MemberHints = MemberHints(node.directory, environment: self.environment, root: node.root)
    let profiles: [String] = self.supplied.directories + (self.defaultProfile.map { [$0] } ?? [])
    try await self.user.performAsCaller {
      for profile in profiles { hints.addProfile(at: profile, root: node.root) }
    }
    return hints
  }

  /// Stores the generation in `node.json`. After a crash just before, the node gets the generation from the parent
  /// cluster.
  static func saveGenerationNumber(_ generation: UInt64, in directory: NodeDirectory) throws {
    try StoredNodeState.update(in: directory) { storedState in
      guard storedState.generation != generation, generation != 1 else { return }
      (storedState.generation, storedState.claimedGeneration) = (generation, nil)
    }
  }

  static func userFacingError(_ error: any Error, _ path: String, _ place: String) -> any Error {
    switch error {
    case let error as BlocktreeError where error.reason == .backupDamaged:
      NodeError.malformed(
        path, why: BackupFault.sentence(of: error))
    case let error as BlocktreeError: NodeError.restoreFailed(error.message)
    case SnapshotImportError.store(.noSpace):
      NodeError.restoreFailed(
        "the disk of \(place) is too full for the restored data; make room, and repeat the command")
    case SnapshotImportError.store(let error): NodeError.store(place, error)
    case SnapshotImportError.invalid(let fault): NodeError.malformed(path, why: fault.rawValue)
    case let error as StoreError: NodeError.store(place, error)
    default: error
    }
  }
}
