// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import SwiftProtobuf
internal import Transport
package import Trust

/// Makes a new owner's profile in a running domain, with the root key. That key never leaves this machine.
package struct OwnerProfileRecovery: Sendable {
  package struct Outcome: Sendable {
    package let owner: String
    package let formerOwner: String
    /// The profile works even if the reset has failed, but clients then still trust the retired authorities.
    package let reset: Result<AuthorityReset, any Error>
  }

  private let root: CertificateAuthority
  /// An anonymous profile for the key's domain, which may lack addresses.
  package let profile: Profile

  /// Reads the key. Takes addresses from a profile directory if it belongs to the domain, even if it has expired.
  package init(rootKey path: String, addressesFrom directory: String) throws {
    // A new certificate for the same key is valid as the same root.
    let root = try CertificateAuthority(newRoot: try AuthoritySource.readRootKey(path), at: .now)
    let isOfDomain: Bool = (try? Profile.readRoot(directory))?.verifyingKey == root.root.verifyingKey
    let known: ProfileDescription? =
      isOfDomain ? try? ProfileDescription(readingFrom: "\(directory)/\(Profile.FileName.description)") : nil
    self.root = root
    self.profile = Profile(
      root: root.root, caller: nil, authority: nil, startingPoints: known?.startingPoints ?? [],
      dnsName: known?.dnsName, directory: "")
  }

  /// Creates the profile, and then makes it the owner's, so that a lost answer loses no keys. Removes the profile again
  /// if the domain refuses it. Finally stores a CA reset, which tells clients of the new authority.
  ///
  /// - Parameters:
  ///   - path: the new owner; nil for the present one.
  ///   - replaces: whether to replace another person than the present owner.
  ///   - client: a client with ``profile``.
  package func run(
    as path: String?, replaces: Bool = false, into directory: String, _ client: Client
  ) async throws -> Outcome {
    let (domain, reached) = try await self.send([], client)
    let owner: TreePath = try TreePath(parsing: try client.treePath(path ?? domain.rootOwner))
    guard !owner.isRoot else { throw BlocktreeError.invalid("/ cannot be the path of a user.", field: "path") }
    let (keys, authorityKeys): (PrincipalKeys, PrincipalKeys) = (PrincipalKeys(), PrincipalKeys())
    let chain: CertificateChain = try self.root.issueAuthority(
      for: .root, key: authorityKeys.signing.verifyingKey, validity: self.root.validity(from: .now))
    let authority = try CertificateAuthority(key: authorityKeys.signing, chain: chain, root: self.root.root, at: .now)
    let now: UInt64 = UInt64(clamping: Timestamp.now.nanoseconds / 1_000_000)
    func credential(serial: UInt64) throws -> CredentialFile {
      try authority.issueCredentialFile(
        .user, at: owner, request: CredentialRequest(keys: keys, issuedAtMilliseconds: now), services: [],
        validity: authority.validity(from: .now), serial: serial, issuedAtMilliseconds: now)
    }
    let mustBeNew: Bool = !replaces && owner.bytes != Array(domain.rootOwner.utf8)
    let file: CredentialFile = try credential(serial: now)
    let processes: [Profile.Process] = Profile.mergedProcesses(
      [reached], domain.joinPackage.startFrom.map { Profile.Process(path: $0.path, addresses: $0.addresses) })
    try await LocalFile.onThread {
      try Profile.create(
        at: directory, root: self.root.root, credential: file.chain, keys: keys,
        authority: Profile.Authority(chain: chain, keys: authorityKeys), path: owner, processes: processes,
        dns: client.profile.domainDNSName)
    }
    do {
      do { _ = try await self.send(file.bytes, mustBeNew: mustBeNew, client) } catch let error as BlocktreeError {
        guard let serial = error.retrySerial(after: now) else { throw error }
        _ = try await self.send(try credential(serial: serial).bytes, mustBeNew: mustBeNew, client)
      }
    } catch let error as BlocktreeError where Self.isRefusal(error) {
      try? await LocalFile.onThread { try Profile.discardRefusedProfile(at: directory) }
      throw error
    }
    let reset: Result<AuthorityReset, any Error> = await self.storeReset(
      to: authorityKeys.signing.verifyingKey.keyID, asOwnerIn: directory, at: now, client.core.configuration)
    return Outcome(owner: owner.description, formerOwner: domain.rootOwner, reset: reset)
  }

  private func storeReset(
    to authority: Digest32, asOwnerIn directory: String, at now: UInt64, _ configuration: ClientConfiguration
  ) async -> Result<AuthorityReset, any Error> {
    do {
      let profile: Profile = try await LocalFile.onThread { try Profile(contentsOf: directory) }
      let reset: AuthorityReset = try await withClient(profile, configuration: configuration) { client in
        try await AuthorityResetIssue(root: self.root, authority: authority, client: client).run(at: now)
      }
      return .success(reset)
    } catch {
      return .failure(error)
    }
  }

  /// Whether the domain has refused the new owner's path or credential, and has changed nothing.
  package static func isRefusal(_ error: BlocktreeError) -> Bool {
    [.invalidArgument, .alreadyExists, .notFound, .failedPrecondition].contains(error.code)
  }

  private func send(_ credential: [UInt8], mustBeNew: Bool = false, _ client: Client) async throws -> (
    Blocktree_V1_AddCredentialResponse, Profile.Process
  ) {
    let request: Blocktree_V1_AddCredentialRequest = try .with {
      $0.credential = Data(credential)
      $0.mustBeNew = mustBeNew
      $0.rootSignature = Data(try self.root.key.sign(Digest32(sha256: credential), purpose: .ownerRecovery).bytes)
    }
    return try await client.core.performRouted("/", timeout: client.timeout, isMutation: true) { attempt in
      try await attempt.call { connection, options in
        let reached = Profile.Process(
          path: connection.peer.path.description, addresses: connection.remoteAddress.map { ["\($0)"] } ?? [])
        return (try await connection.filesystem.addCredential(request, options: options), reached)
      }
    }
  }
}
