// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Filesystem
internal import FoundationEssentials
internal import Inodes
internal import SectorStore
internal import Sectors
internal import Support
package import Transport
package import Trust

/// Makes a new domain with its first process and its first user, for `btnode init` and `btnode setup`.
package struct DomainCreation: Sendable {
  package var listen: ListenAddress
  /// The address that other processes dial; nil for the address where the process listens.
  package var advertise: NetworkAddress?
  /// Set if `advertise` follows the machine.
  var detected: DetectedAddress?
  package var processName: String
  package var userName: String
  package var sectorSize: Int
  /// The domain's name in DNS, for the user's profile.
  package var dns: String?
  /// Whether others may read and enter `/`. That includes callers without a credential.
  package var isPublic: Bool
  /// How many days to keep removed and replaced files; 0 to delete them at once. Owners can change this later.
  package var trashDays: Int

  package static let defaultTrashDays: Int = 30
  /// The longest time that ``trashDays`` accepts.
  package static let trashDaysMax = Int(TrashName.keptSecondsMax) / 86_400

  package init(
    listen: ListenAddress, advertise: NetworkAddress? = nil, processName: String = "node1", userName: String = "owner",
    sectorSize: Int = 4_096, dns: String? = nil, isPublic: Bool = false,
    trashDays: Int = DomainCreation.defaultTrashDays
  ) {
    self.trashDays = trashDays
    self.isPublic = isPublic
    self.listen = listen
    self.advertise = advertise
    self.processName = processName
    self.userName = userName
    self.sectorSize = sectorSize
    self.dns = dns
  }

  /// How the user receives the root key. The node's directory never has it.
  package enum RootKeyDelivery: Sendable {
    /// In a new file at this path.
    case file(String)
    /// As a code. The domain is created only if the function returns, which must mean that the user has saved the code.
    case recoveryCode(@Sendable (RecoveryCode) throws -> Void)
  }

  private struct RehearsalEnd: Error {}

  package struct Result: Sendable {
    package let domain: DomainID
    package let process: TreePath
    package let user: TreePath
    package let address: NetworkAddress
    /// The name by which ordinary TLS stacks check the process's certificate.
    package let tlsName: String
  }

  private struct NewPrincipal {
    let path: TreePath
    let keys: PrincipalKeys
    let file: CredentialFile
  }

  /// Makes everything in this directory. The result is complete and durable, or nothing remains.
  package func run(at directory: NodeDirectory, rootKey delivery: RootKeyDelivery) async throws -> Result {
    let process = try self.path(self.processName, setting: "name")
    let user = try self.path(self.userName, setting: "user")
    guard process != user else { throw NodeError.setting("user", expected: "different from the name of the node") }
    guard self.sectorSize.nonzeroBitCount == 1, (4_096...65_536).contains(self.sectorSize) else {
      throw NodeError.setting("sector-size", expected: "a power of two from 4096 to 65536")
    }
    guard (0...Self.trashDaysMax).contains(self.trashDays) else {
      throw NodeError.setting("trash-days", expected: "a number of days, at most \(Self.trashDaysMax)")
    }
    try ExistingNode.requireNone(in: directory)
    let listen = try LocalAddress.withChosenPort(self.listen)
    let address = try self.advertise ?? LocalAddress.advertised(for: listen)
    let code: RecoveryCode = RecoveryCode()
    let rootKeys: PrincipalKeys = try code.keys()
    switch delivery {
    case .file(let path):
      let folder: String = URL(filePath: directory.path).resolvingSymlinksInPath().path
      guard URL(filePath: path).deletingLastPathComponent().resolvingSymlinksInPath().path != folder else {
        throw NodeError.setting("root-key-to", expected: "a file outside the node's directory")
      }
    case .recoveryCode(let confirm):
      try await Self.requireCreatable(directory)
      try confirm(code)
    }
    return try await OwnerOnlyFiles.createDirectoryAtomically(directory.path) { temporary in
      try await self.createFiles(
        NodeDirectory(temporary), process: process, user: user, listen: listen, address: address, rootKeys: rootKeys,
        delivery: delivery)
    }
  }

  /// Fails as the creation would, before the user writes a code down in vain. Leaves nothing behind, so the user can
  /// interrupt the question that follows.
  private static func requireCreatable(_ directory: NodeDirectory) async throws {
    do {
      try await OwnerOnlyFiles.createDirectoryAtomically(directory.path) { (_: String) async throws -> Void in
        throw RehearsalEnd()
      }
    } catch is RehearsalEnd {
      return
    }
  }

  private func path(_ name: String, setting: String) throws(NodeError) -> TreePath {
    do { return try TreePath.root.appending(name) } catch {
      throw .setting(setting, expected: "one name, without slashes, of 1 to 255 bytes")
    }
  }

  private func createFiles(
    _ directory: NodeDirectory, process: TreePath, user: TreePath, listen: ListenAddress, address: NetworkAddress,
    rootKeys: PrincipalKeys, delivery: RootKeyDelivery
  ) async throws -> Result {
    let now = WallClock.date()
    let authority = try CertificateAuthority(newRoot: rootKeys.signing, at: now)
    let node = try Self.issueCredential(
      .process, at: process, by: authority, addresses: [address], services: [.sector, .filesystem], now)
    let person = try Self.issueCredential(.user, at: user, by: authority, addresses: [], services: [], now)

    try directory.create(node.keys, at: directory.key)
    try OwnerOnlyFiles.write(Array(authority.root.pemRepresentation.utf8), to: directory.rootCertificate)
    try OwnerOnlyFiles.write(node.file.bytes, to: directory.credential)
    let addresses: ProcessAddresses = ProcessAddresses(listen: listen, advertised: address, detected: self.detected)
    try self.writeProfile(in: directory, person, authority, process: process, addresses: addresses.forLocalProfile, now)
    try await self.makeStore(in: directory, node: node, person: person, root: rootKeys, authority: authority, now)
    var storedState = addresses.storedState
    storedState.generation = Generation.root.rawValue
    storedState.sectorSize = self.sectorSize
    try storedState.write(to: directory.stateFile)
    // This is the last step before the domain appears, so that other failures leave no useless key behind.
    if case .file(let rootKeyPath) = delivery {
      do { try RootKeyFile.create(rootKeys, at: rootKeyPath) } catch { throw NodeError.keyFile(rootKeyPath, error) }
    }

    return Result(
      domain: authority.domain, process: process, user: user, address: address,
      tlsName: DomainPath(domain: authority.domain, path: process).dnsName)
  }

  private static func issueCredential(
    _ kind: VerifiedCredential.PrincipalKind, at path: TreePath, by authority: CertificateAuthority,
    addresses: [NetworkAddress],
    services: [Service], _ now: Date
  ) throws(TrustError) -> NewPrincipal {
    let keys = PrincipalKeys()
    let milliseconds = UInt64(now.timeIntervalSince1970 * 1_000)
    let request = try CredentialRequest(keys: keys, addresses: addresses, issuedAtMilliseconds: milliseconds)
    let file = try authority.issueCredentialFile(
      kind, at: path, request: request, services: services,
      validity: authority.validity(from: now), serial: 1, issuedAtMilliseconds: milliseconds)
    return NewPrincipal(path: path, keys: keys, file: file)
  }

  /// Writes the user's profile, with a credential, and with an authority for the whole tree that has its own key. So
  /// the root's key can be stored offline.
  private func writeProfile(
    in directory: NodeDirectory, _ person: NewPrincipal, _ root: CertificateAuthority, process: TreePath,
    addresses: [String], _ now: Date
  ) throws {
    let keys = PrincipalKeys()
    let chain = try root.issueAuthority(
      for: .root, key: keys.signing.verifyingKey, validity: root.validity(from: now))
    try Profile.create(
      at: directory.profile, root: root.root, credential: person.file.chain, keys: person.keys,
      authority: Profile.Authority(chain: chain, keys: keys), path: person.path,
      processes: [Profile.Process(path: process.description, addresses: addresses)])
    guard let dns else { return }
    do { try Profile.setDNS(dns, in: directory.profile) } catch {
      if case .malformed = error.problem { throw NodeError.setting("dns", expected: "a DNS name") }
      throw error
    }
  }

  private func makeStore(
    in directory: NodeDirectory, node: NewPrincipal, person: NewPrincipal, root: PrincipalKeys,
    authority: CertificateAuthority, _ now: Date
  ) async throws {
    let generation = Generation.root
    let place = directory.store(generation: generation.rawValue)
    let configuration = StoreConfiguration(generation: generation.rawValue, sectorSize: self.sectorSize)
    let store: SectorStore
    try OwnerOnlyFiles.makeDirectory(place)
    do throws(StoreError) {
      try SectorStore.create(at: place, configuration)
      store = try SectorStore.open(at: place)
    } catch {
      throw NodeError.store(place, error)
    }
    do {
      let verifier = ChainVerifier(root: authority.root)
      let identity = try node.file.verify(with: verifier, at: now).credential
      let signatures = SignatureCache()
      let sectors = try await SectorCluster(
        store: store, generation: generation, sectorSize: self.sectorSize,
        member: SectorCluster.SigningMember(credential: identity, key: node.keys.signing), verifier: verifier,
        signatures: signatures, now: WallClock.nanoseconds)
      let format = DomainInitializer(
        process: node.file, person: person.file, root: root.agreement.publicKey, domain: authority.domain,
        time: WallClock.nanoseconds(), isClosed: !self.isPublic,
        trash: self.trashDays == 0 ? nil : try TrashRule(keptSeconds: UInt32(self.trashDays) * 86_400))
      try await format.commit(
        to: sectors, as: identity,
        signer: RecordSigner(key: node.keys.signing, chainDigest: identity.chainDigest, cache: signatures))
    } catch {
      store.stopWithoutCheckpoint()
      throw Self.explained(error, ofStoreAt: place)
    }
    do { try await store.close() } catch { throw NodeError.store(place, error) }
  }

  static func explained(_ error: any Error, ofStoreAt place: String) -> any Error {
    switch error as? SectorError {
    case .diskFull?, .noSpace?: NodeError.store(place, .noSpace)
    // The only member of a cluster steps down only if its disk stalls.
    case .leadershipLost?, .notLeader?: NodeError.diskStalled
    case .notServing?: NodeError.storeFailed("a write has failed")
    default: error
    }
  }
}
