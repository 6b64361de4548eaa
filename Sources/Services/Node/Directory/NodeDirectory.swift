// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Support
internal import Transport
internal import Trust

/// The directory of one node, mode 0700:
///
/// | name | holds |
/// | --- | --- |
/// | `root.pem` | the domain's root certificate |
/// | `root-key.pem` | the root key, in a domain from before 2.0 whose owner has not moved it away |
/// | `key.pem` | this process's keys |
/// | `credential` | this process's credential file |
/// | `node.json` | the stored state of the node, and settings |
/// | `generation-1` | the store of the sectors; for another generation, with its number |
/// | `warrant-1` | the warrant of the latest recovery or restore that the process has heard of |
/// | `former-1` | the credentials that the cluster has removed or replaced, which a restored store does not know |
/// | `restore.json` | the journal of a restore that was killed in its last steps |
/// | `members.json` | the other members of the cluster, in case the store is damaged |
/// | `scrub.json` | the progress in verifying the store |
/// | `trust.json` | at a site or gateway, the revocations of nodes that it has learned |
/// | `above` | in a delegated directory, copies of the records above it, for when their cluster cannot be reached |
/// | `profile` | the user's profile, after `init` |
package struct NodeDirectory: Sendable {
  package let path: String

  package init(_ path: String) {
    self.path = path
  }

  package var rootCertificate: String { "\(self.path)/root.pem" }
  package var rootKey: String { "\(self.path)/root-key.pem" }
  package var key: String { "\(self.path)/key.pem" }
  package var credential: String { "\(self.path)/credential" }
  package var stateFile: String { "\(self.path)/node.json" }
  package var profile: String { "\(self.path)/profile" }
  package var members: String { "\(self.path)/members.json" }
  package var scrub: String { "\(self.path)/scrub.json" }
  var trust: String { "\(self.path)/\(TrustFile.name)" }
  package var parentCacheFile: String { "\(self.path)/above" }
  package func store(generation: UInt64) -> String { "\(self.path)/generation-\(generation)" }
  package func formerCredentials(generation: UInt64) -> String { "\(self.path)/former-\(generation)" }
  func incarnation(generation: UInt64) -> String { "\(self.path)/incarnation-\(generation)" }
  package func warrant(generation: UInt64) -> String { "\(self.path)/warrant-\(generation)" }

  /// The relative path of a file in this directory or its profile that has the domain's root key or recovery code.
  /// Blocks.
  func fileWithRootKey(_ root: VerifyingKey) -> String? {
    // The node may lack permission to read a copy that root has made.
    if RootKeyFile.sizeOfRegularFile(at: self.rootKey) != nil { return "root-key.pem" }
    return RootKeyFile.name(in: self.path, for: root)
      ?? RootKeyFile.name(in: self.profile, for: root).map { "profile/\($0)" }
  }

  /// The generations whose stores are in this directory.
  func storedGenerations() throws -> [UInt64] {
    let prefix: String = "generation-"
    let names: [String] = try OwnerOnlyFiles.list(self.path) ?? []
    return names.filter { $0.hasPrefix(prefix) }.compactMap { UInt64($0.dropFirst(prefix.count)) }
  }

  /// The identity of a process, with the verified credential file.
  struct Identity: Sendable {
    let root: RootCertificate
    let keys: PrincipalKeys
    let file: VerifiedCredentialFile

    var credential: VerifiedCredential { self.file.credential }
  }

  /// Reads the keys and the credential, and verifies that they belong together and to the root.
  func identity(at time: Date) throws(NodeError) -> Identity {
    try OwnerOnlyFiles.requirePrivate(directory: self.path)
    let root = try self.root()
    let keys = try self.keys()
    let file: CredentialFile
    do { file = try CredentialFile(bytes: try OwnerOnlyFiles.read(self.credential)) } catch let error as NodeError {
      throw error
    } catch {
      throw .malformed(self.credential, why: "it is not a credential")
    }
    return try Self.verifyCredential(file, from: self.credential, root: root, keys: keys, at: time)
  }

  static func verifyCredential(
    _ file: CredentialFile, from path: String, root: RootCertificate, keys: PrincipalKeys, at time: Date
  ) throws(NodeError) -> Identity {
    let verified: VerifiedCredentialFile
    do { verified = try file.verify(with: ChainVerifier(root: root), at: time) } catch {
      throw .untrusted(path, error)
    }
    guard verified.credential.verifyingKey == keys.signing.verifyingKey,
      verified.agreementKey == keys.agreement.publicKey
    else { throw .wrongCredential("it was issued for other keys") }
    guard verified.credential.kind == .process else { throw .wrongCredential("it belongs to a user") }
    return Identity(root: root, keys: keys, file: verified)
  }

  func root() throws(NodeError) -> RootCertificate {
    let text = try OwnerOnlyFiles.readText(self.rootCertificate)
    do { return try RootCertificate(pemRepresentation: text) } catch {
      throw .malformed(self.rootCertificate, why: error.sentence)
    }
  }

  func create(_ keys: PrincipalKeys, at path: String) throws(NodeError) {
    do { try KeyFile.create(keys, at: path) } catch { throw .keyFile(path, error) }
  }

  func keys() throws(NodeError) -> PrincipalKeys {
    do { return try KeyFile.load(from: self.key) } catch { throw .keyFile(self.key, error) }
  }
}

extension NodeDirectory.Identity {
  /// The certificates and the key that this process shows to its peers.
  var transportIdentity: TransportSecurity.Identity {
    TransportSecurity.Identity(chain: self.credential.chain, key: self.keys.signing)
  }

  /// Makes the TLS settings for a server, or for dialling.
  ///
  /// - Parameter admits: whether to accept a peer whose certificate is valid. If not, the handshake fails.
  func transportSecurity(
    admits: @escaping TransportSecurity.Admission = { _ in true }
  ) throws(ConnectionError) -> TransportSecurity {
    try TransportSecurity(root: self.root, identity: self.transportIdentity, admits: admits)
  }
}
