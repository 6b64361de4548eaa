// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
package import FoundationEssentials
internal import Inodes
internal import Support
package import Transport
package import Trust

/// Lets a process join a domain: it makes its keys and a request, an authority issues a credential, and the process
/// joins with it. The same two steps renew a credential before it expires.
package struct Enrollment: Sendable {
  private let directory: NodeDirectory

  package init(_ directory: NodeDirectory) {
    self.directory = directory
  }

  /// Makes a request for the keys of the node's directory. If the directory does not exist, makes it with new keys.
  ///
  /// - Parameters:
  ///   - listen: the address to listen on; nil for the present address of an existing node.
  ///   - advertise: the address that other processes dial. If nil, this is the address in `listen`, or the present one
  ///     of an existing node if `listen` is nil, too.
  /// - Returns: the request in PEM, which contains no secret.
  package func makeCredentialRequest(listen: ListenAddress?, advertise: NetworkAddress?) async throws -> String {
    try await self.makeCredentialRequest(listen: listen, advertise: advertise, detected: nil)
  }

  /// - Parameter detected: set if `advertise` follows the machine.
  func makeCredentialRequest(
    listen: ListenAddress?, advertise: NetworkAddress?, detected: DetectedAddress?
  ) async throws -> String {
    let names = try OwnerOnlyFiles.list(self.directory.path)
    let hasContents = names.map { !InPlaceDirectoryCreation.isVacant($0) } ?? false
    if hasContents, !OwnerOnlyFiles.exists(self.directory.key) || !OwnerOnlyFiles.exists(self.directory.stateFile) {
      throw NodeError.directoryInUse(self.directory.path)
    }
    let storedState: StoredNodeState
    if hasContents {
      try OwnerOnlyFiles.requirePrivate(directory: self.directory.path)
      let new = try listen.map { try Self.makeStoredStateFromAddresses($0, advertise, detected) }
      storedState = try StoredNodeState.update(in: self.directory) { present in
        if let new {
          (present.listen, present.advertise) = (new.listen, new.advertise)
          (present.pairedAddresses, present.detection) = (new.pairedAddresses, new.detection)
        } else if let advertise {
          (present.advertise, present.detection) = (["\(advertise)"], nil)
          present.pairedAddresses = .init(listen: present.listen, advertise: present.advertise)
        }
      }
    } else {
      guard let listen else { throw NodeError.setting("listen", expected: NetworkAddress.form) }
      storedState = try Self.makeStoredStateFromAddresses(listen, advertise, detected)
      try await OwnerOnlyFiles.createDirectoryAtomically(self.directory.path) { temporary in
        let new = NodeDirectory(temporary)
        try new.create(PrincipalKeys(), at: new.key)
        try storedState.write(to: new.stateFile)
      }
    }
    let addresses: [NetworkAddress] =
      try storedState.detectedAddress == nil
      ? storedState.advertise.map { try NetworkAddress(parsing: $0) } : [ProcessAddresses(storedState).advertised]
    // Newer addresses need a higher serial. The time is always higher, so the last serial need not be stored.
    let now = WallClock.milliseconds()
    return try CredentialRequest(
      keys: try self.directory.keys(), addresses: addresses, addressesSerial: now, issuedAtMilliseconds: now
    ).pemRepresentation
  }

  private static func makeStoredStateFromAddresses(
    _ listen: ListenAddress, _ advertise: NetworkAddress?, _ detected: DetectedAddress?
  ) throws(NodeError) -> StoredNodeState {
    let listen = try LocalAddress.withChosenPort(listen)
    let address = if let advertise { advertise } else { try LocalAddress.advertised(for: listen) }
    return ProcessAddresses(listen: listen, advertised: address, detected: detected).storedState
  }

  /// Gives the node new certificates for its keys, even if the present ones have expired. The cluster need not be
  /// reachable: its credential file names only the key, which stays the same. A running node uses the new certificates
  /// within a minute.
  ///
  /// - Parameters:
  ///   - source: the authority.
  ///   - lifetime: nil for as long as the authority is valid.
  package func issueRenewedCredential(
    with source: AuthoritySource, lifetime: Duration? = nil, at now: Date? = nil
  ) throws -> CredentialRenewal {
    let now = now ?? WallClock.date()
    try OwnerOnlyFiles.requirePrivate(directory: self.directory.path)
    let (root, keys) = (try self.directory.root(), try self.directory.keys())
    let issuer: CertificateAuthority
    do { issuer = try source.load(for: root, at: now) } catch { throw NodeError.renewalFailed("\(error)") }
    let renewed: CredentialFile
    let previousEnd: Date
    let previousIssuer: Digest32?
    do {
      let present = try CredentialFile(bytes: try OwnerOnlyFiles.read(self.directory.credential))
      previousEnd = present.notAfter
      let previous: VerifiedCredential? = try? ChainVerifier(root: root).verifyAsOfIssue(present.chain)
      previousIssuer = previous?.authorityKeyIDs.first
      renewed = try issuer.renew(present, at: now, lifetime: lifetime)
    } catch let error as TrustError {
      throw NodeError.renewalFailed("\(self.directory.credential) cannot be renewed: \(error.sentence)")
    }
    let identity = try NodeDirectory.verifyCredential(
      renewed, from: self.directory.credential, root: root, keys: keys, at: now)
    let signers: [Digest32] = identity.credential.authorityKeyIDs
    if SavedTrustNews(self.directory, root: root).reset()?.retires(signers, for: identity.credential.path) == true {
      throw NodeError.renewalFailed(
        "a recovery of the owner has retired this profile's intermediate CA; use the owner's new profile, or --root-key"
      )
    }
    try OwnerOnlyFiles.write(renewed.bytes, to: self.directory.credential)
    return CredentialRenewal(
      identity.credential, previousEnd: previousEnd, issuer: issuer, hasNewIssuer: previousIssuer != signers.first)
  }

  /// Stores the credential that an authority issued for this node's keys, if everything verifies.
  ///
  /// - Parameter path: a file with the output of `btrpc node add`; `-` for standard input.
  /// - Returns: the path of the credential.
  package func join(packageIn path: String) throws -> TreePath {
    let text = try OwnerOnlyFiles.readArgument(path)
    let package: JoinPackage
    do { package = try JoinPackage(parsing: text) } catch { throw NodeError.malformed(path, why: error.sentence) }
    return try self.join(package)
  }

  /// Stores the credential that an authority issued for this node's keys, if everything verifies.
  ///
  /// - Returns: the path of the credential.
  package func join(_ package: JoinPackage) throws -> TreePath {
    try OwnerOnlyFiles.requirePrivate(directory: self.directory.path)
    let keys = try self.directory.keys()
    let identity = try Self.verifyPackage(package, keys: keys)
    if OwnerOnlyFiles.exists(self.directory.rootCertificate) {
      guard try self.directory.root().domain == package.root.domain else {
        throw NodeError.wrongCredential("the node belongs to another domain")
      }
    }
    if OwnerOnlyFiles.exists(self.directory.credential) {
      let present = try? CredentialFile(bytes: try OwnerOnlyFiles.read(self.directory.credential))
      if let present, present.claims.domainPath.path != identity.credential.path {
        throw NodeError.wrongCredential("the node is \(present.claims.domainPath.path)")
      }
      if let present, present.claims.serial > identity.file.claims.serial {
        throw NodeError.wrongCredential("the node has a newer credential")
      }
    }
    let readcaps = try self.verifiedReadcaps(package, keys: keys, path: identity.credential.path)
    let isRepeated: Bool = (try? OwnerOnlyFiles.read(self.directory.credential)) == package.credential.bytes
    try StoredNodeState.update(in: self.directory) { storedState in
      // Since the first join, the node may have learned its site's generation, and newer addresses than the package's.
      if isRepeated, storedState.startFrom != nil { return }
      Self.applyPackage(package, readcaps, to: &storedState)
    }
    try OwnerOnlyFiles.write(Array(package.root.pemRepresentation.utf8), to: self.directory.rootCertificate)
    if !isRepeated { try SavedTrustNews(self.directory, root: package.root).add(package.news) }
    // Write the credential last, because it makes the directory a complete node.
    try OwnerOnlyFiles.write(package.credential.bytes, to: self.directory.credential)
    return identity.credential.path
  }

  private static func applyPackage(
    _ package: JoinPackage, _ readcaps: [StoredNodeState.SealedDirectoryKey], to storedState: inout StoredNodeState
  ) {
    storedState.startFrom = Dictionary(
      package.processes.map { ("\($0.path)", StoredNodeState.InitialContact(path: $0.path, addresses: $0.addresses)) },
      uniquingKeysWith: { first, _ in first })
    if let name = package.domainDNSName {
      storedState.dns = .init(name: "\(name)", servers: storedState.dns?.servers)
    }
    storedState.directory = package.credentialDirectory.map { "\($0)" } ?? storedState.directory
    if let generation = package.generation { storedState.forgetGeneration(unlessEqual: generation) }
    if !package.clustersAbove.isEmpty {
      storedState.above = Dictionary(
        package.clustersAbove.map { served in
          (
            "\(served.generation)",
            .init(
              generation: served.generation.rawValue, path: served.path.description, file: "\(served.fileID)")
          )
        }, uniquingKeysWith: { first, _ in first })
    }
    storedState.readcaps = Dictionary(readcaps.map { ($0.file, $0) }, uniquingKeysWith: { first, _ in first })
  }

  /// Checks that this process can open all readcaps. An error now is better than a missing key later.
  private func verifiedReadcaps(
    _ package: JoinPackage, keys: PrincipalKeys, path: TreePath
  ) throws -> [StoredNodeState.SealedDirectoryKey] {
    try package.readcaps.map { item in
      let context = ReadcapContext(
        domain: package.root.domain, generation: item.fileID.generation.rawValue, inode: item.fileID.inode.rawValue,
        epoch: item.readcap.epoch, recipient: path)
      do {
        _ = try ReadcapCiphertext(bytes: item.readcap.sealedKey).open(with: keys.agreement, context: context)
      } catch {
        throw NodeError.wrongCredential("the key for \(item.path) is not sealed to this node")
      }
      return StoredNodeState.SealedDirectoryKey(
        path: item.path.description, file: item.fileID.description, epoch: item.readcap.epoch,
        sealedKey: Data(item.readcap.sealedKey))
    }
  }

  private static func verifyPackage(
    _ package: JoinPackage, keys: PrincipalKeys
  ) throws -> NodeDirectory.Identity {
    do {
      return try NodeDirectory.verifyCredential(
        package.credential, from: "the join package", root: package.root, keys: keys, at: WallClock.date())
    } catch NodeError.untrusted(_, .expired) {
      throw NodeError.renewalFailed(
        "the join package has expired, by the clock of this machine; if that is right, have a new one issued for the "
          + "request")
    }
  }
}
