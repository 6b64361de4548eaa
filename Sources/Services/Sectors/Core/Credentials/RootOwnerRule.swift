// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Inodes
internal import Support
internal import Trust

/// Refuses a commit after which no person would own the root directory. Devices do not count, because they end with
/// their person. A domain that has lost its owner already is not restricted.
struct RootOwnerRule {
  let cluster: SectorCluster
  let commit: Commit
  let view: SectorCluster.ValidationContext

  /// - Parameter removed: the credential files that the commit removes.
  /// - Returns: the versions of other inodes that this decision depends on.
  /// - Throws: `lastOwner`.
  func check(removing removed: Set<FileID>) async throws(SectorError) -> [FileID: Version] {
    let lost: Set<TreePath> = try await self.lostPeople(removed)
    let new: InodeRecord? = self.commit.records.first { $0.fileID == .rootDirectory }
    if lost.isEmpty, new == nil { return [:] }
    guard self.cluster.generation == .root else {
      let above: [AttributesPart]? = await self.cluster.ancestorAttributes.withLock({ $0 })?()
      if let owner = above?.first?.rules.owner, lost.contains(owner) { throw .lastOwner }
      return [:]
    }
    guard let old = try await self.stored(.rootDirectory) else { return [:] }
    let owner: TreePath = (new ?? old).attributes.part.rules.owner
    if lost.contains(owner) { throw .lastOwner }
    // A removed person must not become the owner meanwhile.
    if new == nil { return [.rootDirectory: old.version] }
    return owner == old.attributes.part.rules.owner ? [:] : try await self.requirePerson(owner)
  }

  /// The people whose credentials the commit removes, or replaces by those of processes or devices.
  private func lostPeople(_ removed: Set<FileID>) async throws(SectorError) -> Set<TreePath> {
    var files: [FileID] = removed.sorted()
    for record in self.commit.records where record.attributes.part.type == .credential {
      if self.person(in: record) == nil { files.append(record.fileID) }
    }
    var lost: Set<TreePath> = []
    for file in files {
      if let record = try await self.stored(file), let person = self.person(in: record) { lost.insert(person.path) }
    }
    return lost
  }

  private func requirePerson(_ path: TreePath) async throws(SectorError) -> [FileID: Version] {
    if self.commit.records.contains(where: { self.person(in: $0)?.path == path }) { return [:] }
    // The filesystem service checks people of other clusters.
    guard path.isRoot || self.cluster.roles.isAuthoritativeForCredential(path) else { return [:] }
    guard let file = self.cluster.credentials.entry(path)?.fileID, let record = try await self.stored(file),
      let person = self.person(in: record), person.notAfter >= self.cluster.date
    else { throw .lastOwner }
    return [file: record.version]
  }

  private func stored(_ file: FileID) async throws(SectorError) -> InodeRecord? {
    try await self.cluster.newestInode(file, self.view).record
  }

  private func person(in record: InodeRecord) -> (path: TreePath, notAfter: Date)? {
    guard record.attributes.part.type == .credential, record.links.part.count > 0,
      let file = try? CredentialFile(bytes: record.credential), file.isForPerson
    else { return nil }
    return (file.claims.domainPath.path, file.notAfter)
  }
}
