// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import SwiftProtobuf
internal import Transport
package import Trust

/// Adds, lists and removes the devices and logins of people.
package struct Devices: Sendable {
  private let client: Client

  package init(_ client: Client) { self.client = client }

  /// The claim for a new device, after checking that this profile and the domain can add it. Changes nothing.
  package func claim(named name: String, of person: String, isLogin: Bool = false) async throws -> DeviceClaim {
    try self.requireNameAndAuthority(name, of: person, isLogin: isLogin)
    let file: VerifiedCredentialFile = try await self.credential(ofPerson: person)
    guard let claim = DeviceClaim(named: name, of: file.claims, isLogin: isLogin) else { throw Self.noUser(person) }
    guard file.credential.notAfter >= .now else {
      throw BlocktreeError(
        code: .failedPrecondition,
        message: "the certificate of \(person) expired on \(Timestamp(file.credential.notAfter).day), so a new "
          + "\(isLogin ? "login" : "device") would not work; first run 'btrpc "
          + "\(isLogin ? "login renew \(person)'" : "profile renew' with the user's profile")")
    }
    return claim
  }

  private func credential(ofPerson person: String) async throws -> VerifiedCredentialFile {
    guard let file = try await self.credential(at: person), file.credential.isPerson else { throw Self.noUser(person) }
    return file
  }

  private static func noUser(_ person: String) -> BlocktreeError {
    BlocktreeError(
      code: .notFound,
      message: "\(person) is not a user of the domain; see 'btrpc user list', and add users with 'btrpc user invite'")
  }

  /// Checks that this profile and the domain could add a login, once its person exists. Changes nothing.
  package func checkLogin(named name: String, ofNewPerson person: String) async throws {
    try self.requireNameAndAuthority(name, of: person, isLogin: true)
    let directory: String = (try TreePath(parsing: try self.client.treePath(person)).parent ?? .root).description
    _ = try await self.client.stat(directory)
  }

  /// Adds a person who acts only through devices and logins. The person's own keys are never stored.
  package func addPerson(_ person: String, refusesFormerPath: Bool) async throws {
    _ = try await self.client.issueCredential(
      .user, at: person, request: Profile.credentialRequest(for: PrincipalKeys()), refusesFormerPath: refusesFormerPath)
  }

  private func requireNameAndAuthority(_ name: String, of person: String, isLogin: Bool) throws {
    _ = try self.path(named: name, of: person)
    guard self.client.profile.authority != nil else {
      throw BlocktreeError(
        code: .failedPrecondition, reason: .profile,
        message:
          "your profile has no authority to add \(isLogin ? "logins" : "devices"); ask the domain's owner to run "
          + "this command")
    }
  }

  /// Adds a login, and creates its profile in a new directory. It ends with its person at the latest.
  ///
  /// - Returns: the path of the login's credential.
  @discardableResult
  package func addLogin(
    named name: String, of person: String, profileAt directory: String, replaces: Bool = false
  ) async throws -> String {
    let claim: DeviceClaim = try await self.claim(named: name, of: person, isLogin: true)
    let request: String = try await LocalFile.onThread { try Profile.makeKeysAndRequest(at: directory) }
    do {
      let package: JoinPackage = try await self.client.issueCredential(
        .user, at: claim.path.description, request: request, lifetime: nil, replaces: replaces,
        refusesFormerPath: false, device: claim)
      try await LocalFile.onThread { try Profile.join(package, in: directory) }
      return package.path
    } catch {
      // The keys can go even if only the answer was lost: nothing is ever encrypted for a login.
      try? await LocalFile.onThread { try Profile.discardRefusedKeys(at: directory) }
      throw error
    }
  }

  /// Renews the certificate that the tree stores for a person, with which the person's devices and logins end. A
  /// profile of the person keeps its own certificate.
  package func renewPerson(_ person: String) async throws -> CredentialRenewal {
    try await self.client.renewStoredCredential(try await self.credential(ofPerson: person)).0
  }

  /// Renews a login in the tree and in its profile, even if it has expired. Its keys stay the same.
  ///
  /// - Returns: nil if the tree has no login with this profile's keys, because it was removed or replaced.
  package func renewLogin(named name: String, of person: String, profileAt directory: String) async throws
    -> CredentialRenewal?
  {
    let request: String = try await LocalFile.onThread { try Profile.makeCredentialRequest(at: directory) }
    guard let stored = try await self.credential(at: try self.path(named: name, of: person)), stored.credential.isLogin,
      try CredentialRequest(pemRepresentation: request).verifyingKey == stored.credential.verifyingKey
    else { return nil }
    let (renewal, package): (CredentialRenewal, JoinPackage?) = try await self.client.renewStoredCredential(stored)
    if let package { try await LocalFile.onThread { try Profile.join(package, in: directory) } }
    return renewal
  }

  /// Locks a device or login out, and replaces the keys that it held.
  ///
  /// - Returns: the path of the removed credential.
  /// - Throws: `BlocktreeError` with the code `notFound` if the person has no such device.
  @discardableResult
  package func remove(named name: String, of person: String) async throws -> String {
    let path: String = try self.path(named: name, of: person)
    do {
      guard try await self.credential(at: path)?.credential.device != nil else {
        throw BlocktreeError(code: .notFound, message: "\(person) has no device '\(name)'; see 'btrpc user list'")
      }
    } catch let error as BlocktreeError where error.code == .permissionDenied {
      // People can remove their own devices even from a directory that is closed to them.
      guard try self.client.treePath(person) == self.client.profile.person else { throw error }
    } catch let error as BlocktreeError {
      guard try await self.client.removableCredential(at: path, after: error).device != nil else { throw error }
    }
    try await self.client.removeCredentialFile(path)
    return path
  }

  /// Stores the caller's renewed certificate in the tree, so that the caller's devices last as long.
  package func announceRenewal() async throws {
    guard let person = self.client.profile.caller?.credential, person.isPerson else { return }
    _ = try await self.client.core.performRouted(
      person.path.description, levels: 2, timeout: self.client.timeout, isMutation: true
    ) { attempt in
      try await attempt.call { try await $0.filesystem.addCredential(.with { $0.renewsCaller = true }, options: $1) }
    }
  }

  /// The devices and logins of a person, sorted by name.
  package func list(of person: String) async throws -> [DeviceClaim] {
    let person: TreePath = try TreePath(parsing: try self.client.treePath(person))
    let directory: TreePath = person.parent ?? .root
    var devices: [DeviceClaim] = []
    for try await entry in self.client.list(directory.description) where entry.type == .credential {
      guard let path = try? directory.appending(entry.name), DeviceClaim.possiblePerson(of: path) == person,
        let device = try await self.credential(at: path.description)?.credential.device
      else { continue }
      devices.append(device)
    }
    return devices.sorted { $0.path < $1.path }
  }

  /// Whether the path is that of a principal that acts in its own name: not of a device, nor through a symbolic link.
  package func actsInOwnName(_ path: String) async throws -> Bool {
    guard let file = try await self.credential(at: path) else { return false }
    return file.credential.device == nil
  }

  private func path(named name: String, of person: String) throws -> String {
    guard let path = DeviceClaim.path(of: try TreePath(parsing: try self.client.treePath(person)), named: name) else {
      throw BlocktreeError(
        code: .invalidArgument,
        message: "A device needs a user, and a name of 1 to \(DeviceClaim.nameByteCountMax) ASCII letters, digits, "
          + "dots, hyphens or underscores")
    }
    return path.description
  }

  /// Nil unless a verified credential for this very path is there.
  private func credential(at path: String) async throws -> VerifiedCredentialFile? {
    let bytes: [UInt8]
    do {
      guard try await self.client.stat(path, followsLink: false).type == .credential else { return nil }
      bytes = try await self.client.readAll(path, limit: CredentialFile.byteCountMax).bytes
    } catch let error as BlocktreeError where error.code == .notFound {
      return nil
    }
    let file = try? CredentialFile(bytes: bytes).verifyAsOfIssue(with: ChainVerifier(root: self.client.profile.root))
    return file?.credential.path.bytes == Array(try self.client.treePath(path).utf8) ? file : nil
  }
}
