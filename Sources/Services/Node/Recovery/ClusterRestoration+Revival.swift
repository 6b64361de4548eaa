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
package import Transport
package import Trust

// When a machine is lost, so are the keys and the credential of its process, and perhaps the owner's profile. The
// backup has no keys, except for the root directory's key, sealed to the root principal. So with the root principal's
// key, the process and the owner get new certificates. They are written into the restored store before it serves any
// caller.
extension ClusterRestoration {
  /// The settings of a process that is recreated.
  package struct RecreatedProcessSettings: Sendable {
    /// The address to listen on; nil for the former address. If this machine does not have it, the process listens on
    /// all addresses, at the former port.
    package var listen: ListenAddress?
    /// The address that other processes dial; nil for the address where the process listens.
    package var advertise: NetworkAddress?
    /// The profile of the domain's owner, if it was not lost; nil for the one next to the root key, where `init` makes
    /// it.
    package var ownerProfile: String?
    /// The id of the user who runs this with `sudo`. The file with the root principal's key may belong to this user.
    package var sudoUserID: UInt32?

    package init() {}
  }

  /// The parts that were made in addition to the store.
  package struct RecreatedProcess: Sendable {
    package let listen: ListenAddress
    package let address: NetworkAddress
    /// The owner of the root directory, whose profile is in the node's directory; nil when the backup does not have
    /// that user.
    package let owner: TreePath?
    /// Whether the owner of the root directory keeps the former keys. If not, new ones were made, and the owner's old
    /// profiles are refused.
    package let hasFormerKeys: Bool
  }

  /// Makes a complete node where none exists, or from the result of `request`.
  func recreateProcess(backup path: String) async throws -> Result {
    guard let rootKeys = try self.rootKeys() else {
      throw NodeError.restoreFailed(
        "\(self.directory.path) has no credential of a process; to issue one, name the root principal's key with "
          + "--root-key FILE"
      )
    }
    if try OwnerOnlyFiles.list(self.directory.path).map(InPlaceDirectoryCreation.isVacant) ?? true {
      return try await OwnerOnlyFiles.createDirectoryAtomically(self.directory.path) { temporary in
        try await self.recreateProcess(path, rootKeys, in: NodeDirectory(temporary))
      }
    }
    guard OwnerOnlyFiles.exists(self.directory.key), OwnerOnlyFiles.exists(self.directory.stateFile) else {
      throw NodeError.directoryInUse(self.directory.path)
    }
    try OwnerOnlyFiles.requirePrivate(directory: self.directory.path)
    let lock = try OwnerOnlyFiles.lock(directory: self.directory.path)
    defer { close(lock) }
    return try await self.recreateProcess(path, rootKeys, in: self.directory)
  }

  private func recreateProcess(_ path: String, _ rootKeys: PrincipalKeys, in directory: NodeDirectory) async throws
    -> Result
  {
    let now = WallClock.date()
    // A new certificate for the same key is valid as the same root.
    let root = try CertificateAuthority(newRoot: rootKeys.signing, at: now)
    let generation = Generation.root.rawValue
    let place = directory.store(generation: generation)
    for taken in [place, directory.profile] where OwnerOnlyFiles.exists(taken) {
      throw NodeError.restoreFailed("\(taken) exists; move it away first")
    }
    let holders: [AgreementPrivateKey] = try self.suppliedKeys(besides: rootKeys)
    let temporary = place + ".restoring"
    OwnerOnlyFiles.removeTree(temporary)
    do {
      if path != "-" { try await Self.requireRootGeneration(path) }
      let (backup, term, salvage) = try await LocalFile.onThread {
        try self.importBackup(path, into: temporary, generation: generation, domain: root.domain)
      }
      let losses: RestoreLosses? = try await salvage?.losses(
        of: backup, BackupReaderKeys(root: root.root, agreement: rootKeys.agreement))
      var former = FormerCredentials()
      let made = try await self.reissueLostCredentials(
        temporary, of: backup, by: root, rootKeys, in: directory, term: term, &former, at: now)
      let keys = RestoredKeys(
        process: made.identity.file, keys: made.identity.keys, holders: holders, home: .root, isOnNewMachine: true)
      let (warrant, principals, keyWarnings) = try await Self.makeSoleMember(
        temporary, made.identity, term: term, known: nil, key: rootKeys.signing, &former,
        self.credentialValidityChoices, keys)
      try FormerCredentialListFile(path: directory.formerCredentials(generation: generation)).write(former)
      try Self.install(temporary, at: place) {
        try self.writeNodeFiles(made, backup, root, in: directory)
      }
      return Result(
        backup: backup, principals: principals, hasFormerCredentialList: false, process: made.identity.credential.path,
        incarnation: warrant?.incarnation,
        recreatedProcess: RecreatedProcess(
          listen: made.addresses.listen, address: made.addresses.advertised, owner: made.owner?.path,
          hasFormerKeys: made.owner?.hasFormerKeys ?? false), losses: losses, keyWarnings: keyWarnings)
    } catch {
      OwnerOnlyFiles.removeTree(temporary)
      throw Self.userFacingError(error, path, place)
    }
  }

  private static func requireRootGeneration(_ path: String) async throws {
    let header = try await LocalFile.onThread { try BackupFileReader(path).header }
    guard header.generation != Generation.root.rawValue else { return }
    throw NodeError.restoreFailed(
      "\(path) is a backup of the cluster of a directory below the root, made by \(header.process): the parent cluster gives "
        + "its process new keys. Run 'btnode request', 'btrpc process add \(header.process) --replace' and 'btnode join', "
        + "then restore in that directory")
  }

  // MARK: Lost keys

  private struct Owner {
    let path: TreePath
    let keys: PrincipalKeys
    let chain: CertificateChain
    var authority: Profile.Authority?
    let hasFormerKeys: Bool
  }

  private struct ReissuedCredentials {
    let identity: NodeDirectory.Identity
    let file: CredentialFile
    let addresses: ProcessAddresses
    let owner: Owner?
  }

  /// Adds new credentials to the restored store: for the process that made the backup, and for the owner of the root
  /// directory if that user's profile was lost.
  private func reissueLostCredentials(
    _ place: String, of backup: BackupSummary, by root: CertificateAuthority, _ rootKeys: PrincipalKeys,
    in directory: NodeDirectory, term: UInt64, _ former: inout FormerCredentials, at now: Date
  ) async throws -> ReissuedCredentials {
    let store = try await LocalFile.onThread { try SectorStore.open(at: place) }
    do {
      let credentials = try await store.runOnReaderThread { () throws(StoreError) in
        try UnservedStore.credentials(of: store)
      }
      let maker = (try? TreePath(parsing: backup.process)).flatMap { credentials.entry($0) }
      guard let process = maker ?? credentials.processes(in: .root).first else {
        throw NodeError.restoreFailed("the backup has no process in the root directory")
      }
      let own: ProcessAddresses = try self.chooseAddresses(process.credential, in: directory)
      let keys = OwnerOnlyFiles.exists(directory.key) ? try directory.keys() : PrincipalKeys()
      let file = try Self.issueReplacementCredential(
        .process, process, keys, by: root, addresses: [own.advertised], at: now)
      let verifier = ChainVerifier(root: root.root)
      let identity = NodeDirectory.Identity(root: root.root, keys: keys, file: try file.verify(with: verifier, at: now))

      func record(_ file: Inodes.FileID) async throws -> InodeRecord {
        let found = try await store.runOnReaderThread { () throws(StoreError) in
          try UnservedStore.record(file, in: store)
        }
        guard let found else { throw NodeError.restoreFailed("the backup lacks the record \(file)") }
        return found
      }
      let top = try await record(.rootDirectory)
      let revival = RootClusterRecovery(
        root: rootKeys, process: identity.credential, key: keys.signing, time: WallClock.nanoseconds())
      var records = [revival.replacing(try await record(process.fileID), by: file)]
      var (admitted, replaced) = ([file], [process.credential])
      var owner: Owner?
      if let entry = credentials.entry(top.attributes.part.rules.owner), entry.path != process.path {
        owner = try self.ownerFromProfile(entry, root)
        if owner == nil {
          let keys = PrincipalKeys()
          let file = try Self.issueReplacementCredential(.user, entry, keys, by: root, addresses: [], at: now)
          records.append(revival.replacing(try await record(entry.fileID), by: file))
          admitted.append(file)
          replaced.append(entry.credential)
          owner = Owner(path: entry.path, keys: keys, chain: file.chain, authority: nil, hasFormerKeys: false)
        }
      }
      var newAuthority: Digest32?
      if owner?.authority == nil {
        owner?.authority = try Self.makeAuthority(by: root, at: now)
        newAuthority = owner?.authority?.keys.signing.verifyingKey.keyID
      }
      records.append(try revival.addingReadcaps(admitted, to: top, authority: newAuthority))
      try await UnservedStore.replaceRecords(
        records, in: store, acceptedBy: .init(credential: identity.credential, key: keys.signing), term: term,
        time: WallClock.nanoseconds())
      try await store.close()
      for file in replaced {
        former.note(
          FormerCredential(file, removed: WallClock.nanoseconds(), isReplaced: true, verifier: verifier))
      }
      return ReissuedCredentials(identity: identity, file: file, addresses: own, owner: owner)
    } catch {
      store.stopWithoutCheckpoint()
      throw error
    }
  }

  private static func issueReplacementCredential(
    _ kind: VerifiedCredential.PrincipalKind, _ former: CredentialEntry, _ keys: PrincipalKeys,
    by root: CertificateAuthority,
    addresses: [NetworkAddress], at now: Date
  ) throws(TrustError) -> CredentialFile {
    let (milliseconds, marks) = (WallClock.milliseconds(), former.credential.claims)
    // No credential can follow one with the highest serial.
    guard marks.serial < .max else { throw .malformed }
    let request = try CredentialRequest(
      keys: keys, addresses: addresses, addressesSerial: milliseconds, issuedAtMilliseconds: milliseconds)
    // This is the only process, so it needs all services of the domain.
    let services = kind == .process ? marks.services + [.sector, .filesystem] : []
    return try root.issueCredentialFile(
      kind, at: former.path, request: request, services: services, validity: root.validity(from: now),
      serial: max(milliseconds, marks.serial + 1), issuedAtMilliseconds: milliseconds)
  }

  /// The owner from a profile that was not lost, if the backup knows that user. A profile that was named explicitly
  /// must match, because its user does not want new keys.
  private func ownerFromProfile(_ entry: CredentialEntry, _ root: CertificateAuthority) throws -> Owner? {
    let named = try self.processSettings.ownerProfile.map { try Profile(contentsOf: $0) }
    guard let profile = named ?? self.profileBesideRootKey.flatMap({ try? Profile(contentsOf: $0) }),
      profile.root.verifyingKey == root.root.verifyingKey, let caller = profile.caller,
      caller.credential.path == entry.path, caller.credential.keyID == entry.credential.claims.keyID
    else {
      if named == nil { return nil }
      throw NodeError.restoreFailed("the profile does not have the keys of \(entry.path) in the backup")
    }
    return Owner(
      path: entry.path, keys: caller.keys, chain: caller.credential.chain, authority: profile.authority,
      hasFormerKeys: true)
  }

  // MARK: The directory

  private func chooseAddresses(
    _ former: CredentialFile, in directory: NodeDirectory
  ) throws -> ProcessAddresses {
    let chosen: NetworkAddress? = self.processSettings.advertise
    if let listen = self.processSettings.listen {
      return try ProcessAddresses(listen: LocalAddress.withChosenPort(listen), chosen: chosen)
    }
    if OwnerOnlyFiles.exists(directory.stateFile) {
      let stored: ProcessAddresses = try ProcessAddresses(StoredNodeState(readingFrom: directory.stateFile))
      return chosen.map { ProcessAddresses(listen: stored.listen, advertised: $0) } ?? stored
    }
    for address in former.addresses?.addresses.addresses ?? [] {
      let listen = ListenAddress(host: address.host, port: address.port)
      if (try? LocalAddress.isFree(listen)) != nil { return try ProcessAddresses(listen: listen, chosen: chosen) }
    }
    // The process is on another machine now, so it listens on all addresses, at the port that people know.
    let port = former.addresses?.addresses.addresses.first?.port ?? 0
    let listen = try LocalAddress.withChosenPort(ListenAddress(host: "0.0.0.0", port: port))
    return try ProcessAddresses(listen: listen, chosen: chosen)
  }

  /// Writes everything except for the store. The credential comes last, because it makes the directory a complete node.
  private func writeNodeFiles(
    _ made: ReissuedCredentials, _ backup: BackupSummary, _ root: CertificateAuthority, in directory: NodeDirectory
  ) throws {
    if !OwnerOnlyFiles.exists(directory.key) { try directory.create(made.identity.keys, at: directory.key) }
    try OwnerOnlyFiles.write(Array(root.root.pemRepresentation.utf8), to: directory.rootCertificate)
    var storedState = made.addresses.storedState
    storedState.generation = Generation.root.rawValue
    storedState.sectorSize = backup.sectorSize
    if OwnerOnlyFiles.exists(directory.stateFile) {
      let former = try StoredNodeState(readingFrom: directory.stateFile)
      (storedState.dns, storedState.settings) = (former.dns, former.settings)
    }
    try storedState.write(to: directory.stateFile)
    if let owner = made.owner {
      try Profile.create(
        at: directory.profile, root: root.root, credential: owner.chain, keys: owner.keys, authority: owner.authority,
        path: owner.path,
        processes: [.init(path: made.identity.credential.path.description, addresses: made.addresses.forLocalProfile)])
    }
    do { try OwnerOnlyFiles.write(made.file.bytes, to: directory.credential) } catch {
      // Another attempt makes other keys, and refuses a directory with a profile.
      for path in [directory.credential, directory.profile] { OwnerOnlyFiles.removeTree(path) }
      throw error
    }
  }

  private static func makeAuthority(
    by root: CertificateAuthority, at now: Date
  ) throws(TrustError) -> Profile.Authority {
    let keys = PrincipalKeys()
    let chain = try root.issueAuthority(
      for: .root, key: keys.signing.verifyingKey, validity: root.validity(from: now))
    return Profile.Authority(chain: chain, keys: keys)
  }
}
