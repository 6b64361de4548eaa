// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

/// Gives a process and the domain's owner new keys, in a copy of the root cluster's records. It needs only the root
/// principal's keys. Used for recovery when only such a copy is left.
package struct RootClusterRecovery: Sendable {
  private let root: PrincipalKeys
  private let process: VerifiedCredential
  private let signer: RecordSigner
  private let time: Int64

  /// - Parameters:
  ///   - root: the root principal's keys.
  ///   - process: the new credential of the process that signs the changed records.
  ///   - key: the signing key of that process.
  ///   - time: nanoseconds since 1970 UTC.
  package init(root: PrincipalKeys, process: VerifiedCredential, key: SigningKey, time: Int64) {
    self.root = root
    self.process = process
    self.signer = RecordSigner(key: key, chainDigest: process.chainDigest)
    self.time = time
  }

  /// A copy of a record with another credential file.
  package func replacing(_ record: InodeRecord, by file: CredentialFile) -> InodeRecord {
    InodeRecord(
      fileID: record.fileID, version: record.version.next, content: record.content, attributes: record.attributes,
      links: record.links, credential: file.bytes)
  }

  /// A copy of the root directory's record, with its key sealed to these principals' new keys instead of the old ones.
  ///
  /// - Parameters:
  ///   - authority: the key id of the owner's new authority, if any. It succeeds a sole authority.
  ///   - compromised: a principal whose old readcap stays, so that ``KeyHolderReview`` replaces the keys that it opens.
  /// - Throws: `noKey` when the root principal cannot open the key.
  package func addingReadcaps(
    _ files: [CredentialFile], to directory: InodeRecord, authority: Digest32?, compromised: TreePath? = nil
  ) throws
    -> InodeRecord
  {
    guard let key = Filesystem.openReadcap(of: directory, identity: self.process, agreementKey: self.root.agreement),
      key.epoch == directory.content.part.keyEpoch
    else { throw FilesystemError.noKey(directory.fileID) }
    var attributes = directory.attributes.part
    if let authority, attributes.soleAuthority != nil { attributes.soleAuthority = authority }
    let paths = files.map(\.claims.domainPath.path)
    attributes.readcaps.removeAll { paths.contains($0.principal) && $0.principal != compromised }
    attributes.readcaps += try files.map { file in
      try Readcap(
        sealing: key, of: directory.fileID, domain: self.process.domain, to: file.claims.agreementKey,
        at: file.claims.domainPath.path)
    }
    attributes.version = directory.version.next
    attributes.changed = self.time
    attributes.actingFor = nil
    return InodeRecord(
      fileID: directory.fileID, version: directory.version.next, content: directory.content,
      attributes: try self.signer.sign(attributes), links: directory.links)
  }
}
