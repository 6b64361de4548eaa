// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import SectorStore
package import Sectors
package import Trust

/// Gives the process of a restored store the keys that no directory of that store contains: those of cut-off
/// directories, and those of a site's top level.
package struct RestoredKeys: Sendable {
  /// The files whose keys the process did not get.
  package struct Report: Sendable {
    /// Cut-off directories by id, with the principals who have their keys.
    package var closedDirectories: [(id: FileID, holders: [TreePath])] = []
    /// The number of files at a site's top level that depend on the parent cluster's entries.
    package var dependentCount: Int = 0
  }

  private let process: VerifiedCredentialFile
  private let keys: PrincipalKeys
  private let holders: [AgreementPrivateKey]
  private let home: ClusterHome
  private let isOnNewMachine: Bool

  private static let inodesPerRead: UInt64 = 1_024
  private static let recordsPerEntry: Int = 64

  /// - Parameters:
  ///   - holders: the further keys that the operator has supplied.
  ///   - home: the directory of the process. Its id differs from the store's if the directory was made again.
  ///   - isOnNewMachine: whether the process takes the place of all members, and so gets their keys.
  package init(
    process: VerifiedCredentialFile, keys: PrincipalKeys, holders: [AgreementPrivateKey], home: ClusterHome,
    isOnNewMachine: Bool
  ) {
    self.process = process
    self.keys = keys
    self.holders = holders
    self.home = home
    self.isOnNewMachine = isOnNewMachine
  }

  /// Idempotent. The caller must make a checkpoint afterwards.
  ///
  /// - Parameter store: is not served yet.
  package func apply(to store: SectorStore, term: UInt64, at time: Int64) async throws -> Report {
    let credential: VerifiedCredential = self.process.credential
    let signer: RecordSigner = RecordSigner(key: self.keys.signing, chainDigest: credential.chainDigest)
    let credentials: CredentialIndex = try await store.runOnReaderThread { () throws(StoreError) in
      try UnservedStore.credentials(of: store)
    }
    let members: [TreePath] = self.isOnNewMachine ? credentials.processes(in: self.home.path).map(\.path) : []
    var report: Report = Report()
    for first in stride(from: 1, through: try UnservedStore.lastInode(of: store), by: Int(Self.inodesPerRead)) {
      var changed: [InodeRecord] = []
      for record in try await Self.records(first...first + Self.inodesPerRead - 1, in: store) {
        var new: InodeRecord = record
        var links: LinksPart = self.links(of: record, &report)
        var attributes: AttributesPart = try self.attributes(of: record, replacing: members, &report)
        if links != record.links.part {
          (links.version, links.actingFor) = (record.version.next, nil)
          new.links = try signer.sign(links)
        }
        if attributes != record.attributes.part {
          (attributes.version, attributes.actingFor) = (record.version.next, nil)
          new.attributes = try signer.sign(attributes)
        }
        if new == record { continue }
        new.version = record.version.next
        changed.append(new)
      }
      for start in stride(from: 0, to: changed.count, by: Self.recordsPerEntry) {
        try await UnservedStore.replaceRecords(
          Array(changed[start...].prefix(Self.recordsPerEntry)), in: store,
          acceptedBy: .init(credential: credential, key: self.keys.signing), term: term, time: time)
      }
    }
    if try ClusterHome(of: store) != self.home { try await UnservedStore.setHome(self.home, of: store, term: term) }
    return report
  }

  /// The records of cut-off and top-level inodes. Leaves damaged ones to scrubs.
  private static func records(_ numbers: ClosedRange<UInt64>, in store: SectorStore) async throws -> [InodeRecord] {
    let generation: Generation = Generation(store.configuration.generation)
    return try await store.runOnReaderThread { () throws(StoreError) -> [InodeRecord] in
      let records: [InodeRecord] = try store.inodes(.numbered(numbers)).compactMap {
        try? UnservedStore.record(FileID(generation: generation, inode: InodeNumber($0)), in: store)
      }
      return records.filter { $0.attributes.part.isCutOff || $0.foreignParent != nil }
    }
  }

  private func links(of record: InodeRecord, _ report: inout Report) -> LinksPart {
    var links: LinksPart = record.links.part
    guard let parent = record.foreignParent else { return links }
    links.parents = links.parents.map { $0 == parent ? self.home.directory : $0 }
    guard let copy = record.entryCopy else {
      report.dependentCount += 1
      return links
    }
    // The parent's entry no longer tells how an unfinished change has ended, so the copy decides.
    links.pending = nil
    let domain: DomainID = self.process.credential.domain
    guard self.process.services.contains(.filesystem), record.copiedEntry(for: self.keys.agreement, in: domain) == nil
    else { return links }
    let opened: [EntryCopy] = self.holders.compactMap { copy.adding(self.process.agreementKey, by: $0, in: domain) }
    if opened.isEmpty { report.dependentCount += 1 }
    links.entryCopy = opened.first ?? copy
    return links
  }

  /// A directory that was cut off from this process, and from the members that it replaces, stays so.
  private func attributes(of record: InodeRecord, replacing members: [TreePath], _ report: inout Report) throws
    -> AttributesPart
  {
    var attributes: AttributesPart = record.attributes.part
    let credential: VerifiedCredential = self.process.credential
    func key(for holder: AgreementPrivateKey) -> FileKey? {
      let key: FileKey? = Filesystem.openReadcap(of: record, identity: credential, agreementKey: holder)
      return key?.epoch == record.content.part.keyEpoch ? key : nil
    }
    let principals: [TreePath] = attributes.readcaps.map(\.principal)
    guard attributes.isCutOff, self.process.services.contains(.filesystem), key(for: self.keys.agreement) == nil,
      let index = principals.firstIndex(of: credential.path) ?? principals.firstIndex(where: { members.contains($0) })
    else { return attributes }
    guard let opened = self.holders.compactMap({ key(for: $0) }).first else {
      report.closedDirectories.append((record.fileID, principals))
      return attributes
    }
    if principals[index] == credential.path || principals.count == RecordLimits.readcapsMax {
      attributes.readcaps.remove(at: index)
    }
    attributes.readcaps.append(
      try Readcap(
        sealing: opened, of: record.fileID, domain: credential.domain, to: self.process.agreementKey,
        at: credential.path))
    return attributes
  }
}
