// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import SwiftProtobuf
internal import Transport
package import Trust

/// The kind of principal that a credential is for.
public enum CredentialKind: Hashable, Sendable {
  /// A person or program that only calls.
  case user
  /// A process that hosts these services.
  case process(services: [String])
}

extension Client {
  /// Issues a credential with the profile's authority, and stores it in the tree, where it takes effect.
  ///
  /// The certificate is signed on this machine: the authority's private key is never sent.
  ///
  /// - Parameters:
  ///   - path: the path of the new credential; must be below the authority's directory.
  ///   - request: the receiver's public keys, signed by the receiver, in PEM.
  ///   - lifetime: how long the certificate is valid, at most as long as the authority's own; nil for that maximum.
  ///   - replaces: whether to replace an existing credential, whose keys then no longer work. If a node gets other
  ///     keys, its former ones are revoked.
  ///   - refusesFormerPath: whether to refuse a new user the path of a removed principal. Files and permissions refer
  ///     to paths, so the new user would inherit them. Nil to refuse that unless `replaces` is set.
  /// - Throws: `BlocktreeError` with ``BlocktreeError/Reason/formerPrincipal`` in that case. Nothing was done.
  public func issueCredential(
    _ kind: CredentialKind, at path: String, request: String, lifetime: Duration? = nil, replaces: Bool = false,
    refusesFormerPath: Bool? = nil
  ) async throws -> JoinPackage {
    try await self.issueCredential(
      kind, at: path, request: request, lifetime: lifetime, replaces: replaces,
      refusesFormerPath: refusesFormerPath ?? !replaces, device: nil)
  }

  /// Issues a credential, which is a device's if it has a claim from ``Devices/claim(named:of:isLogin:)``.
  package func issueCredential(
    _ kind: CredentialKind, at path: String, request: String, lifetime: Duration?, replaces: Bool,
    refusesFormerPath: Bool, device: DeviceClaim?
  ) async throws -> JoinPackage {
    let path = try self.treePath(path)
    // Report a taken name before signing anything. The node checks it again in the commit.
    if !replaces, try await self.exists(path) {
      throw BlocktreeError(
        code: .alreadyExists, reason: .alreadyExists, message: "The name is taken.", metadata: ["path": path])
    }
    let file = try self.signCredential(kind, at: path, request: request, lifetime: lifetime, device: device)
    var revocations: [TrustStatement] = []
    if replaces { revocations = await self.prepareRevocation(of: path, keeping: file.claims.keyID) }
    let issued: JoinPackage
    do {
      issued = try await self.addCredential(
        file, at: path, refusesFormerPath: refusesFormerPath, mustBeNew: !replaces)
    } catch let error as BlocktreeError {
      guard let serial = error.retrySerial(after: file.claims.serial) else { throw error }
      // This machine's clock is behind, or another one was ahead. The certificate's dates do not depend on the serial.
      let later = try self.signCredential(
        kind, at: path, request: request, lifetime: lifetime, serial: serial, device: device)
      issued = try await self.addCredential(
        later, at: path, refusesFormerPath: refusesFormerPath, mustBeNew: !replaces)
    }
    await self.adopt(revocations)
    return issued
  }

  /// Renews the stored credential of a user or device with the profile's authority. Never shortens its validity.
  ///
  /// - Returns: the package is nil if the stored credential outlasts the authority, and has not changed.
  func renewStoredCredential(_ stored: VerifiedCredentialFile) async throws -> (CredentialRenewal, JoinPackage?) {
    let (issuer, now): (CertificateAuthority, Date) = (try self.issuer(), .now)
    let (path, previousEnd): (String, Date) = (stored.credential.path.description, stored.credential.notAfter)
    guard issuer.validity(from: now).notAfter >= previousEnd else {
      return (CredentialRenewal(stored.credential, previousEnd: previousEnd, issuer: issuer), nil)
    }
    let file: CredentialFile
    let renewed: VerifiedCredential
    do throws(TrustError) {
      file = try issuer.nextVersion(of: stored, at: now)
      renewed = try ChainVerifier(root: self.core.profile.root).verify(file.chain, at: now)
    } catch {
      throw BlocktreeError(error, "The authority for \(issuer.path) cannot renew \(path)")
    }
    let package: JoinPackage = try await self.addCredential(file, at: path, refusesFormerPath: true, mustBeNew: false)
    return (CredentialRenewal(renewed, previousEnd: previousEnd, issuer: issuer), package)
  }

  private func addCredential(
    _ file: CredentialFile, at path: String, refusesFormerPath: Bool, mustBeNew: Bool
  ) async throws -> JoinPackage {
    // The parent cluster stores the credentials of a directory's own processes.
    let response = try await self.core.performRouted(path, levels: 2, timeout: self.timeout, isMutation: true) {
      attempt in
      try await attempt.callWithOperationID { id, connection, options in
        let request = Blocktree_V1_AddCredentialRequest.with {
          $0.credential = Data(file.bytes)
          $0.refusesFormerPath = refusesFormerPath
          $0.mustBeNew = mustBeNew
          if let id { $0.operation = id }
        }
        return try await connection.filesystem.addCredential(request, options: options)
      }
    }
    var answer = response.joinPackage
    answer.dns = self.core.profile.dns ?? ""
    let package = try JoinPackage(answer)
    // The process must return the credential that we signed, and the root of our domain.
    guard package.root.verifyingKey == self.core.profile.root.verifyingKey, package.credential == file else {
      throw BlocktreeError.malformedAnswer("join_package")
    }
    return package
  }

  /// Removes a user, device, login or node, which loses all access within seconds. No other removal accepts a
  /// credential file.
  ///
  /// The request goes to the processes above the credential's directory, because a process that has just lost its own
  /// credential could not answer.
  ///
  /// If the profile has an intermediate CA above a node, this also revokes the node, so that clients refuse it.
  ///
  /// - Parameter force: whether to remove a site's node without asking the site, which can lose its quorum or the only
  ///   copy of its files.
  public func removeCredential(_ path: String, force: Bool = false) async throws {
    try await self.removeCredential(path, keysOnly: false, force: force)
  }

  /// Removes a credential file.
  ///
  /// - Parameter keysOnly: for a process: whether to replace its keys without encrypting existing data again.
  /// - Returns: whether a node was revoked.
  @discardableResult
  package func removeCredential(_ path: String, keysOnly: Bool, force: Bool) async throws -> Bool {
    let revocations: [TrustStatement] = await self.prepareRevocation(of: path)
    try await self.removeCredentialFile(path, keysOnly: keysOnly, force: force)
    await self.adopt(revocations)
    return !revocations.isEmpty
  }

  /// Removes a credential file without a revocation, which only nodes need.
  package func removeCredentialFile(_ path: String, keysOnly: Bool = false, force: Bool = false) async throws {
    _ = try await self.callWithOperationID(path, levels: 2) { path, id, service, options in
      try await service.remove(
        .with {
          $0.path = path
          $0.kind = .credential
          $0.force = force
          $0.keysOnly = keysOnly
          if let id { $0.operation = id }
        }, options: options)
    }
  }

  /// Throws the errors of ``issueCredential(_:at:request:lifetime:replaces:refusesFormerPath:)`` that concern the
  /// authority. Sends nothing.
  func requireIssuable(_ kind: CredentialKind, at path: String, lifetime: Duration?) throws {
    _ = try self.signCredential(
      kind, at: path, request: Profile.credentialRequest(for: PrincipalKeys()), lifetime: lifetime)
  }

  func issuer() throws(BlocktreeError) -> CertificateAuthority {
    let profile: Profile = self.core.profile
    guard let authority = profile.authority else {
      throw BlocktreeError(
        code: .failedPrecondition, reason: .profile,
        message: "The profile has no authority; issue credentials with the profile of a user who has one.")
    }
    do {
      return try CertificateAuthority(key: authority.keys.signing, chain: authority.chain, root: profile.root, at: .now)
    } catch {
      throw BlocktreeError(error, "The profile's authority cannot be used")
    }
  }

  private func signCredential(
    _ kind: CredentialKind, at path: String, request: String, lifetime: Duration?, serial: UInt64? = nil,
    device: DeviceClaim? = nil
  ) throws(BlocktreeError) -> CredentialFile {
    let now = Timestamp.now
    let milliseconds = UInt64(clamping: now.nanoseconds / 1_000_000)
    let issuer: CertificateAuthority = try self.issuer()
    let parsed: CredentialRequest
    do {
      parsed = try CredentialRequest(pemRepresentation: request)
    } catch {
      throw BlocktreeError(
        code: .failedPrecondition, reason: .profile, message: "The credential request cannot be used: \(error.sentence)"
      )
    }
    do {
      let (kind, services): (VerifiedCredential.PrincipalKind, [Service]) =
        switch kind {
        case .user: (.user, [])
        case .process(let names): (.process, try Self.services(names))
        }
      guard let treePath = try? TreePath(parsing: path) else { throw TrustError.malformed }
      return try issuer.issueCredentialFile(
        kind, at: treePath, request: parsed, services: services,
        validity: issuer.validity(from: .now, lifetime: lifetime),
        serial: serial ?? milliseconds, issuedAtMilliseconds: milliseconds, device: device)
    } catch {
      if let error = error as? BlocktreeError { throw error }
      let what = "No credential can be issued for \(path) by the authority for \(issuer.path)"
      throw BlocktreeError(error as? TrustError ?? .malformed, what)
    }
  }

  private static func services(_ names: [String]) throws(BlocktreeError) -> [Service] {
    var services: [Service] = []
    for name in names {
      guard let service = try? Service(name) else {
        throw .invalid("\"\(name)\" is not a valid service name.", field: "services")
      }
      services.append(service)
    }
    return services
  }
}

extension BlocktreeError {
  /// The latest time that a clock can show, in milliseconds. A higher serial comes from a faulty process. A credential
  /// that continues from it could leave no serials for later ones.
  private static let refusedSerialMax = UInt64(Int64.max / 1_000_000)

  /// The serial for the next attempt, if a credential was refused because another one of its path or directory had a
  /// higher serial; nil if it was refused for another reason.
  ///
  /// - Parameter serial: the refused serial.
  func retrySerial(after serial: UInt64) -> UInt64? {
    guard self.reason?.rawValue == "BAD_SIGNATURE", ["REMOVED", "OLD_SERIAL"].contains(self.metadata["detail"]),
      let refused = self.metadata["serial"].flatMap({ UInt64($0) }), refused >= serial,
      refused <= Self.refusedSerialMax
    else { return nil }
    return refused + 1
  }
}
