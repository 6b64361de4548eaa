// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
package import Inodes
package import Resolver
internal import SwiftProtobuf
package import Trust

/// Everything that a new process or user needs to start: certificates, addresses and readcaps. Only the receiver's
/// private key can decrypt the secrets in it.
public struct JoinPackage: Sendable {
  /// An encrypted key, and the directory that it decrypts.
  package struct DirectoryReadcap: Sendable {
    /// The directory's path when the readcap was made.
    package let path: TreePath
    package let fileID: Inodes.FileID
    package let readcap: Readcap
  }

  /// A directory with a cluster of its own.
  package struct ClusterAbove: Sendable {
    package let generation: Generation
    package let path: TreePath
    package let fileID: Inodes.FileID
  }

  /// The maximum number of levels of clusters in a package.
  private static let clustersAboveMax = 64

  package let root: RootCertificate
  package let credential: CredentialFile
  package let readcaps: [DirectoryReadcap]
  /// The directory that contains the credential file; nil in packages of former versions.
  package let credentialDirectory: Inodes.FileID?
  /// The generation that stores new files in that directory; nil in packages of former versions.
  package let generation: Generation?
  /// The clusters from the root's down to the one that stores the directory of the credential file.
  package let clustersAbove: [ClusterAbove]
  /// The first processes to contact.
  public let processes: [Profile.Process]
  /// The domain's DNS name; nil for none.
  package let domainDNSName: DNSName?
  /// The statements about nodes that the issuing node knew. They are not verified yet.
  package let news: NodeTrust.News
  private let bytes: [UInt8]

  /// The largest size of a package in bytes.
  static let byteCountMax = 1 << 20

  /// The path of the credential.
  public var path: String { self.credential.claims.domainPath.path.description }

  /// Reads the serialized message of the schema.
  package init(serializedBytes bytes: [UInt8]) throws(BlocktreeError) {
    guard bytes.count <= Self.byteCountMax, let message = try? Blocktree_V1_JoinPackage(serializedBytes: bytes) else {
      throw .invalid("This is not a join package.", field: "join_package")
    }
    try self.init(message)
  }

  init(_ message: Blocktree_V1_JoinPackage) throws(BlocktreeError) {
    do {
      self.root = try RootCertificate(der: Array(message.rootCertificate))
      self.credential = try CredentialFile(bytes: Array(message.credential))
      self.readcaps = try message.readcaps.map {
        DirectoryReadcap(
          path: try TreePath(parsing: $0.path), fileID: try Inodes.FileID($0.fileID), readcap: try Readcap($0.readcap))
      }
      self.credentialDirectory = message.hasDirectory ? try Inodes.FileID(message.directory) : nil
      self.generation = message.generation == 0 ? nil : Generation(message.generation)
      guard message.above.count <= Self.clustersAboveMax else { throw RecordError.malformed("above") }
      self.clustersAbove = try message.above.map {
        ClusterAbove(
          generation: Generation($0.generation), path: try TreePath(parsing: $0.path),
          fileID: try Inodes.FileID($0.fileID))
      }
      self.processes = message.startFrom.map { Profile.Process(path: $0.path, addresses: $0.addresses) }
      self.domainDNSName = message.dns.isEmpty ? nil : try DNSName(parsing: message.dns)
      self.news = NodeTrust.News(message.news)
      self.bytes = try message.serializedBytes()
    } catch {
      throw .invalid("The join package is damaged.", field: "join_package")
    }
  }

  /// The message that the package was created from.
  var message: Blocktree_V1_JoinPackage {
    get throws { try Blocktree_V1_JoinPackage(serializedBytes: self.bytes) }
  }

  /// `-----BEGIN BLOCKTREE JOIN PACKAGE-----` and lines of base64, which can be sent through a pipe or by mail.
  public var pemRepresentation: String { PEMLabel.joinPackage.block(self.bytes) }

  /// Reads the text form, and ignores other text around it. Does not verify anything.
  public init(pemRepresentation text: String) throws {
    do { try self.init(parsing: text) } catch {
      throw BlocktreeError.invalid("The join package cannot be used: \(error.sentence)", field: "join_package")
    }
  }

  package init(parsing text: String) throws(PEMFault) {
    self = try PEMText(text).decode(.joinPackage) { try JoinPackage(serializedBytes: $0) }
  }

  /// The process that the credential is for, with the addresses in the credential; nil for a user, and for an invalid
  /// credential.
  package var newProcess: Profile.Process? {
    guard let verified = try? self.verify(), verified.credential.kind == .process else { return nil }
    return Profile.Process(
      path: verified.credential.path.description, addresses: verified.addresses.map(\.description))
  }

  /// Verifies the credential file for this domain and, if given, for these keys.
  package func verify(for keys: PrincipalKeys? = nil) throws(BlocktreeError) -> VerifiedCredentialFile {
    do {
      let verified = try self.credential.verify(with: ChainVerifier(root: self.root), at: .now)
      if let keys {
        guard verified.credential.verifyingKey == keys.signing.verifyingKey,
          verified.agreementKey == keys.agreement.publicKey
        else { throw TrustError.wrongKey }
      }
      return verified
    } catch {
      throw BlocktreeError(error as? TrustError ?? .malformed, "The credential in the join package cannot be used")
    }
  }
}
