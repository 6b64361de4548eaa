// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Sectors
package import Trust

/// Creates the first contents of a domain in one commit: superblock, root directory, and the credential files of the
/// first process and the first person.
package struct DomainInitializer: Sendable {
  private let process: CredentialFile
  private let person: CredentialFile
  private let root: AgreementPublicKey
  private let domain: DomainID
  private let time: Int64
  private let deniesAnonymousAccess: Bool
  private let trash: TrashRule?

  /// - Parameters:
  ///   - process: the credential of the first process, directly in the root directory.
  ///   - person: the credential of the root directory's owner, directly in the root directory.
  ///   - root: the root principal's key-agreement key. The root directory's key is also sealed to this key, so that the
  ///     tree stays readable if the process is lost.
  ///   - time: nanoseconds since 1970 UTC.
  ///   - isClosed: whether only principals of the domain may enter the root directory.
  ///   - trash: the root directory's rule for removed and replaced files; nil to delete them.
  package init(
    process: CredentialFile, person: CredentialFile, root: AgreementPublicKey, domain: DomainID, time: Int64,
    isClosed: Bool, trash: TrashRule? = nil
  ) {
    self.trash = trash
    self.deniesAnonymousAccess = isClosed
    self.process = process
    self.person = person
    self.root = root
    self.domain = domain
    self.time = time
  }

  /// Commits the first contents to an empty cluster.
  package func commit(
    to sectors: SectorCluster, as identity: VerifiedCredential, signer: RecordSigner
  ) async throws {
    let owner = self.person.claims.domainPath.path
    let key = FileKey.random()
    let rules = AccessRules(
      owner: owner, group: .root, mode: Mode(truncating: self.deniesAnonymousAccess ? 0o750 : 0o755))

    var content = self.emptyContent(.rootDirectory, sectors)
    (content.directoryFormat, content.directoryCount) = (DirectoryList.format, 0)
    var entries = DirectoryList(sectorSize: sectors.sectorSize)
    var commit = Commit()
    var records: [(FileType, ContentPart, [UInt8])] = []
    var number: UInt64 = try await sectors.allocateInodes(2)
    for credential in [self.process, self.person] {
      let file = FileID(generation: .root, inode: InodeNumber(number))
      number += 1
      guard let name = credential.claims.domainPath.path.last, credential.claims.domainPath.path.depth == 1 else {
        throw FilesystemError.badCredential("PATH_NOT_COVERED")
      }
      entries.insertUnchecked(DirectoryEntry(name: name, fileID: file, type: .credential, key: nil))
      records.append((.credential, self.emptyContent(file, sectors), credential.bytes))
    }
    var change = FileContentIO.ChangedContent(content: content, tree: IntegrityTree())
    let cipher = SectorCipher(key: key, contentID: content.stableContentID)
    let changed = try entries.takeChangedSectors()
    try change.tree.resize(to: UInt64(entries.sectorCount))
    for (index, bytes) in changed {
      let (leaves, run) = try cipher.seal(bytes[...], from: UInt64(index), sectorSize: sectors.sectorSize)
      for leaf in leaves { try change.tree.set(leaf, at: UInt64(index)) }
      change.blocks.runs.append(run)
    }
    change.content.size = UInt64(entries.sectorCount) * UInt64(sectors.sectorSize)
    change.finishTree()
    records.append((.directory, change.content, []))
    commit.blocks[.rootDirectory] = change.blocks
    commit.records.append(
      try InodeRecord(
        superblockOf: .root, sectorSize: sectors.sectorSize, rules: rules, contentID: Filesystem.randomContentID(),
        time: self.time, signer))

    for (type, content, credential) in records {
      var attributes = AttributesPart(
        fileID: content.fileID, version: 1, type: type, rules: rules, changed: self.time, created: self.time)
      if type == .credential { attributes.rules.mode = Mode(truncating: 0o644) }
      if type == .directory {
        attributes.readcaps = [
          try self.readcap(key, to: self.process), try self.readcap(key, to: self.person),
          try Readcap(sealing: key, of: .rootDirectory, domain: self.domain, to: self.root, at: .root),
        ]
        var extendedAttributes = ExtendedAttributes()
        extendedAttributes.trash = self.trash
        attributes.extendedAttributes = try extendedAttributes.sealed(with: cipher)
      }
      // The root directory has no parent.
      let isEntry = type == .credential
      let links = LinksPart(
        fileID: content.fileID, version: 1, count: 1, parents: isEntry ? [.rootDirectory] : [])
      commit.records.append(
        InodeRecord(
          fileID: content.fileID, version: 1, content: try signer.sign(content),
          attributes: try signer.sign(attributes), links: try signer.sign(links), credential: credential))
    }
    _ = try await sectors.perform(commit, by: identity)
  }

  private func emptyContent(_ file: FileID, _ cluster: SectorCluster) -> ContentPart {
    ContentPart(
      fileID: file, version: 1, sectorSize: cluster.sectorSize, contentID: Filesystem.randomContentID(),
      modified: self.time)
  }

  private func readcap(_ key: FileKey, to credential: CredentialFile) throws(TrustError) -> Readcap {
    try Readcap(
      sealing: key, of: .rootDirectory, domain: self.domain, to: credential.claims.agreementKey,
      at: credential.claims.domainPath.path)
  }
}
