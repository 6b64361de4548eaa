// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Filesystem
internal import FoundationEssentials
private import Glibc
internal import Inodes
internal import SectorStore
internal import Sectors
internal import Support
internal import Trust

/// Issues the credentials that a restored root cluster lacks, and writes them into its store.
///
/// When a machine is lost, so are the keys of its process, and perhaps the owner's profile. A backup has no keys,
/// except for the root directory's key, sealed to the root principal. So the root principal's key can replace both.
struct CredentialReissue {
  struct Owner {
    let path: TreePath
    let keys: PrincipalKeys
    let chain: CertificateChain
    var authority: Profile.Authority?
    let hasFormerKeys: Bool
  }

  struct Outcome {
    let identity: NodeDirectory.Identity
    /// Nil if the node keeps its keys.
    let process: (file: CredentialFile, addresses: ProcessAddresses)?
    /// Nil if the owner needs no new profile.
    let owner: Owner?
    let addresses: ProcessAddresses
  }

  private let directory: NodeDirectory
  private let present: NodeDirectory.Identity?
  private let rootKeys: PrincipalKeys
  private let restoration: ClusterRestoration
  private let root: CertificateAuthority
  private let now: Date = WallClock.date()
  /// Whether the directory has never been a complete node.
  private let isNew: Bool

  init(
    in directory: NodeDirectory, present: NodeDirectory.Identity?, rootKeys: PrincipalKeys,
    _ restoration: ClusterRestoration
  ) throws {
    (self.directory, self.present, self.rootKeys, self.restoration) = (directory, present, rootKeys, restoration)
    self.root = try CertificateAuthority(newRoot: rootKeys.signing, at: self.now)
    self.isNew = !OwnerOnlyFiles.exists(directory.credential)
  }

  /// Always issues the node's credential again, so that no revocation or reset applies to it. Nil for a gateway.
  func run(in place: String, _ source: RestoreImport.Outcome, _ former: inout FormerCredentials) async throws
    -> Outcome?
  {
    let store: SectorStore = try await LocalFile.onThread { try SectorStore.open(at: place) }
    do {
      let outcome: Outcome? = try await self.run(in: store, source, &former)
      try await store.close()
      return outcome
    } catch {
      store.stopWithoutCheckpoint()
      throw error
    }
  }

  private func run(
    in store: SectorStore, _ source: RestoreImport.Outcome, _ former: inout FormerCredentials
  ) async throws -> Outcome? {
    // A gateway cannot take the place of a member.
    if let present, present.credential.directory != .root || !present.file.services.contains(.sector) { return nil }
    let credentials: CredentialIndex = try await store.runOnReaderThread { () throws(StoreError) in
      try UnservedStore.credentials(of: store)
    }
    let top: InodeRecord = try await Self.record(.rootDirectory, in: store)
    var replacements: [(old: CredentialEntry, new: CredentialFile)] = []
    var identity: NodeDirectory.Identity? = self.present.flatMap { credentials.isSectorHost($0.credential) ? $0 : nil }
    let ownerEntry: CredentialEntry? = credentials.entry(top.attributes.part.rules.owner)
    let isOwnerLockedOut: Bool = ownerEntry.map { self.isLockedOut($0, by: former) } ?? false
    let entry: CredentialEntry = try self.process(toReplace: credentials, maker: source.summary.process)
    // The header has the addresses of the node that made the backup.
    let header: Blocktree_V1_BackupHeader =
      entry.path.description == source.summary.process ? source.header : Blocktree_V1_BackupHeader()
    let addresses: ProcessAddresses = try RestoredAddresses.choose(
      self.isNew ? self.restoration.processSettings : .init(), in: self.directory, header, entry.credential)
    let verifier: ChainVerifier = ChainVerifier(root: self.root.root)
    if let kept = identity {
      identity = try await self.renew(kept, entry, above: former, in: store, term: source.term)
    } else {
      let keys: PrincipalKeys = OwnerOnlyFiles.exists(self.directory.key) ? try self.directory.keys() : PrincipalKeys()
      let file: CredentialFile = try self.issue(
        .process, replacing: entry, keys, addresses: addresses.published, above: former[entry.path]?.serial ?? 0)
      identity = .init(root: self.root.root, keys: keys, file: try file.verify(with: verifier, at: self.now))
      replacements.append((entry, file))
    }
    guard let identity else { return nil }
    let process: (CredentialFile, ProcessAddresses)? = replacements.first.map { ($0.new, addresses) }
    var (owner, newAuthority): (Owner?, Digest32?) = (nil, nil)
    if let ownerEntry, isOwnerLockedOut, let (keys, authority) = self.successor(of: ownerEntry) {
      replacements.append((ownerEntry, try self.issue(.user, replacing: ownerEntry, keys, addresses: [])))
      newAuthority = authority?.keys.signing.verifyingKey.keyID
    } else if let ownerEntry, ownerEntry.path != entry.path, self.isNew || isOwnerLockedOut {
      owner = isOwnerLockedOut ? nil : try self.ownerFromProfile(ownerEntry)
      if owner == nil {
        let keys: PrincipalKeys = PrincipalKeys()
        let file: CredentialFile = try self.issue(.user, replacing: ownerEntry, keys, addresses: [])
        replacements.append((ownerEntry, file))
        owner = Owner(path: ownerEntry.path, keys: keys, chain: file.chain, authority: nil, hasFormerKeys: false)
      }
    }
    if owner != nil, owner?.authority == nil {
      owner?.authority = try self.makeAuthority()
      newAuthority = owner?.authority?.keys.signing.verifyingKey.keyID
    }
    if !replacements.isEmpty {
      try await self.write(
        replacements, authority: newAuthority, compromised: isOwnerLockedOut ? ownerEntry?.path : nil, top, to: store,
        as: identity, term: source.term)
    }
    for (old, new) in replacements where old.credential.claims.keyID != new.claims.keyID {
      former.note(
        FormerCredential(old.credential, removed: WallClock.nanoseconds(), isReplaced: true, verifier: verifier))
    }
    return Outcome(identity: identity, process: process, owner: owner, addresses: addresses)
  }

  /// Issues a credential with a higher serial for a node that keeps its keys, services and addresses.
  private func renew(
    _ node: NodeDirectory.Identity, _ entry: CredentialEntry, above former: FormerCredentials, in store: SectorStore,
    term: UInt64
  ) async throws -> NodeDirectory.Identity {
    let issued: CredentialFile = try self.issue(
      .process, replacing: entry, node.keys, addresses: [], services: node.file.services,
      above: max(node.file.claims.serial, former[entry.path]?.serial ?? 0))
    let file: VerifiedCredentialFile = try issued.replacing(addresses: node.file.signed.addresses)
      .verify(with: ChainVerifier(root: node.root), at: self.now)
    let time: Int64 = WallClock.nanoseconds()
    let recovery: RootClusterRecovery = RootClusterRecovery(
      root: self.rootKeys, process: file.credential, key: node.keys.signing, time: time)
    let record: InodeRecord = recovery.replacing(
      try await Self.record(entry.fileID, in: store), by: issued.replacing(addresses: entry.credential.addresses))
    try await UnservedStore.replaceRecords(
      [record], in: store, acceptedBy: .init(credential: file.credential, key: node.keys.signing), term: term,
      time: time)
    return NodeDirectory.Identity(root: node.root, keys: node.keys, file: file)
  }

  /// Whether the user got new keys after the backup, and the operator has not decided otherwise.
  private func isLockedOut(_ entry: CredentialEntry, by former: FormerCredentials) -> Bool {
    let choices: ClusterRestoration.CredentialValidityChoices = self.restoration.credentialValidityChoices
    return former.contains(entry.credential.claims) && former[entry.path]?.isReplaced == true
      && !(choices.invalidated + choices.readmitted).contains(entry.path)
  }

  /// The keys that the owner got after the backup, if the operator has named their profile.
  private func successor(of entry: CredentialEntry) -> (PrincipalKeys, Profile.Authority?)? {
    guard let profile = try? self.restoration.supplied.namedProfile?.get(),
      profile.root.verifyingKey == self.root.root.verifyingKey, let caller = profile.caller,
      caller.credential.path == entry.path, caller.credential.keyID != entry.credential.claims.keyID
    else { return nil }
    return (caller.keys, profile.authority)
  }

  /// The node keeps its name if the backup has it. Otherwise, it takes the place of a member with keys, if possible the
  /// one that made the backup. A storage-only node may have survived, and needs its name to rejoin.
  private func process(toReplace credentials: CredentialIndex, maker: String) throws(NodeError) -> CredentialEntry {
    let all: [CredentialEntry] = credentials.processes(in: .root)
    if let own = all.first(where: { $0.path == self.present?.credential.path }) { return own }
    let withKeys: [CredentialEntry] = all.filter { entry in
      entry.credential.claims.services.contains(.sector) && entry.credential.claims.services.contains(.filesystem)
    }
    let candidates: [CredentialEntry] = withKeys.isEmpty ? all : withKeys
    guard let entry = candidates.first(where: { $0.path.description == maker }) ?? candidates.first else {
      throw .restoreFailed("the backup has no node in the root directory")
    }
    return entry
  }

  private func write(
    _ replacements: [(old: CredentialEntry, new: CredentialFile)], authority: Digest32?, compromised: TreePath?,
    _ top: InodeRecord,
    to store: SectorStore, as identity: NodeDirectory.Identity, term: UInt64
  ) async throws {
    let recovery: RootClusterRecovery = RootClusterRecovery(
      root: self.rootKeys, process: identity.credential, key: identity.keys.signing, time: WallClock.nanoseconds())
    var records: [InodeRecord] = []
    for (old, new) in replacements {
      // The restored node passes the old key's readcaps on when it withdraws them, and so do the sites.
      try await UnservedStore.write(
        KeyLineage.facts(replacing: old.credential, by: new, in: store), to: store, term: term)
      records.append(recovery.replacing(try await Self.record(old.fileID, in: store), by: new))
    }
    records.append(
      try recovery.addingReadcaps(replacements.map(\.new), to: top, authority: authority, compromised: compromised))
    try await UnservedStore.replaceRecords(
      records, in: store, acceptedBy: .init(credential: identity.credential, key: identity.keys.signing), term: term,
      time: WallClock.nanoseconds())
  }

  private static func record(_ file: Inodes.FileID, in store: SectorStore) async throws -> InodeRecord {
    let found: InodeRecord? = try await store.runOnReaderThread { () throws(StoreError) in
      try UnservedStore.record(file, in: store)
    }
    guard let found else { throw NodeError.restoreFailed("the backup lacks the record \(file)") }
    return found
  }

  private func issue(
    _ kind: VerifiedCredential.PrincipalKind, replacing former: CredentialEntry, _ keys: PrincipalKeys,
    addresses: [NetworkAddress], services kept: [Service]? = nil, above floor: UInt64 = 0
  ) throws(TrustError) -> CredentialFile {
    let (milliseconds, marks) = (WallClock.milliseconds(), former.credential.claims)
    // No credential can follow one with the highest serial.
    let last: UInt64 = max(marks.serial, floor)
    guard last < .max else { throw .malformed }
    let request: CredentialRequest = try CredentialRequest(
      keys: keys, addresses: addresses, addressesSerial: milliseconds, issuedAtMilliseconds: milliseconds)
    // This is the only process, so it needs all services of the domain.
    let needed: [Service] = kind == .process ? marks.services + [.sector, .filesystem] : []
    return try self.root.issueCredentialFile(
      kind, at: former.path, request: request, services: kept ?? needed,
      validity: self.root.validity(from: self.now), serial: max(milliseconds, last + 1),
      issuedAtMilliseconds: milliseconds)
  }

  /// The owner from a profile that was not lost, if the backup knows that user. A profile that was named explicitly
  /// must match, because its user does not want new keys.
  private func ownerFromProfile(_ entry: CredentialEntry) throws -> Owner? {
    let named: Profile? = try self.restoration.supplied.namedProfile?.get()
    guard let profile = named ?? self.restoration.supplied.profileBesideRootKey,
      profile.root.verifyingKey == self.root.root.verifyingKey, let caller = profile.caller,
      caller.credential.path == entry.path, caller.credential.keyID == entry.credential.claims.keyID
    else {
      if named == nil { return nil }
      throw NodeError.restoreFailed(
        "the profile does not have the keys of \(entry.path) in the backup; to get a new profile, leave out --profile")
    }
    return Owner(
      path: entry.path, keys: caller.keys, chain: caller.credential.chain, authority: profile.authority,
      hasFormerKeys: true)
  }

  private func makeAuthority() throws(TrustError) -> Profile.Authority {
    let keys: PrincipalKeys = PrincipalKeys()
    let chain: CertificateChain = try self.root.issueAuthority(
      for: .root, key: keys.signing.verifyingKey, validity: self.root.validity(from: self.now))
    return Profile.Authority(chain: chain, keys: keys)
  }
}

extension CredentialReissue.Outcome {
  /// Writes everything except for the store. The credential comes last, because it makes the directory a complete node.
  func write(to directory: NodeDirectory, sectorSize: Int) throws {
    if !OwnerOnlyFiles.exists(directory.credential) {
      if !OwnerOnlyFiles.exists(directory.key) { try directory.create(self.identity.keys, at: directory.key) }
      try OwnerOnlyFiles.write(Array(self.identity.root.pemRepresentation.utf8), to: directory.rootCertificate)
      var state: StoredNodeState = self.addresses.storedState
      (state.generation, state.sectorSize) = (Generation.root.rawValue, sectorSize)
      if OwnerOnlyFiles.exists(directory.stateFile) {
        let former: StoredNodeState = try StoredNodeState(readingFrom: directory.stateFile)
        (state.dns, state.settings) = (former.dns, former.settings)
      }
      try state.write(to: directory.stateFile)
    }
    if let owner = self.owner {
      // The former profile may have the only keys of key-isolated directories.
      if OwnerOnlyFiles.exists(directory.profile),
        rename(directory.profile, StoreLocation.unusedPath(directory.profile + ".replaced")) != 0
      {
        throw NodeError.systemError("rename", directory.profile)
      }
      try Profile.create(
        at: directory.profile, root: self.identity.root, credential: owner.chain, keys: owner.keys,
        authority: owner.authority, path: owner.path,
        processes: [.init(path: self.identity.credential.path.description, addresses: self.addresses.forLocalProfile)])
    }
    let isNew: Bool = !OwnerOnlyFiles.exists(directory.credential)
    do { try OwnerOnlyFiles.write(self.identity.file.signed.bytes, to: directory.credential) } catch {
      // Another attempt makes other keys.
      for path in [directory.credential, directory.profile] where isNew { OwnerOnlyFiles.removeTree(path) }
      throw error
    }
  }
}
