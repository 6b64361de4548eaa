// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore
package import Trust

/// The shared folders that a cluster stores. Each has a fact, which changes in the same log entry as its record. The
/// key has the inode number; the value has a tag for the manager, and then one for each member.
package struct ShareIndex: Sendable {
  package struct Found: Sendable {
    /// Tags can collide, so the records decide who belongs to these folders.
    package var folders: [FileID]
    /// The clusters that may store further ones.
    package var children: [ChildCluster]

    package init(folders: [FileID] = [], children: [ChildCluster] = []) {
      self.folders = folders
      self.children = children
    }
  }

  package static let countMax: Int = 10_000
  private static let prefix: String = "share."
  private static let handoverPrefix: String = "handover."
  private static let tagByteCount: Int = 4

  private let cluster: SectorCluster

  package init(_ cluster: SectorCluster) { self.cluster = cluster }

  private static func key(_ folder: FileID) -> String { "\(self.prefix)\(folder.inode.rawValue)" }

  private static func tag(_ person: TreePath) -> ArraySlice<UInt8> {
    Digest32(sha256: person.bytes).bytes.prefix(self.tagByteCount)
  }

  /// The facts for a record that is created, changed or removed.
  static func facts(from old: InodeRecord?, to new: InodeRecord?) -> [Change.Fact] {
    let share: Share? = new?.attributes.part.share
    guard share != old?.attributes.part.share, let folder = (new ?? old)?.fileID else { return [] }
    let people: [TreePath] = share.map { [$0.manager] + $0.members.map(\.person) } ?? []
    var facts: [Change.Fact] = [Change.Fact(key: self.key(folder), value: people.flatMap(self.tag))]
    let isHandingOver: Bool = share?.isHandingOver == true
    if isHandingOver || old?.attributes.part.share?.isHandingOver == true {
      facts.append(Change.Fact(key: "\(self.handoverPrefix)\(folder.inode.rawValue)", value: isHandingOver ? [1] : []))
    }
    return facts
  }

  /// The folders with `Share.isHandingOver`. Their records decide, because a store can have stale facts.
  package func handovers() throws(SectorError) -> [FileID] {
    try self.cluster.log.facts(prefix: Self.handoverPrefix).keys
      .compactMap { UInt64($0.dropFirst(Self.handoverPrefix.count)) }.sorted()
      .map { FileID(generation: self.cluster.generation, inode: InodeNumber($0)) }
  }

  /// Refuses a new share if its manager has used up its part of the limit.
  func requireRoom(for commit: Commit) async throws(SectorError) {
    for record in commit.records {
      guard let manager = record.attributes.part.share?.manager,
        try self.cluster.log.fact(Self.key(record.fileID)) == nil
      else { continue }
      let (all, tag) = (try self.cluster.log.facts(prefix: Self.prefix), Self.tag(manager))
      let isOwner: Bool = await self.cluster.roles.ownersWithReserve().contains(manager)
      let own: Int = all.values.count { $0.starts(with: tag) }
      guard FairShare(limit: Self.countMax).allows(own: own, used: all.count, mayUseReserve: isOwner) else {
        throw .limitReached("shared folders", limit: Self.countMax)
      }
    }
  }

  /// The shared folders at or below the directory of a filesystem service, including those in the trash.
  ///
  /// - Parameter person: a manager or member; nil for all shared folders.
  package func find(of person: TreePath?, onlyHandovers: Bool, for service: VerifiedCredential)
    async throws(SectorError) -> Found
  {
    let cluster: SectorCluster = self.cluster
    try await cluster.log.waitUntilCurrent()
    guard let served = cluster.roles.filesystemServiceDirectory(of: service) else { throw .permissionDenied }
    let (tag, view) = (person.map(Self.tag), SectorCluster.ValidationContext(term: 0))
    var found = Found()
    let handovers: Set<FileID>? = onlyHandovers ? Set(try self.handovers()) : nil
    for (key, tags) in try cluster.log.facts(prefix: Self.prefix) {
      let offsets = stride(from: 0, to: tags.count, by: Self.tagByteCount)
      guard offsets.contains(where: { tags[$0...].starts(with: tag ?? []) }),
        let inode = UInt64(key.dropFirst(Self.prefix.count))
      else { continue }
      let folder = FileID(generation: cluster.generation, inode: InodeNumber(inode))
      guard handovers?.contains(folder) ?? true else { continue }
      if try await cluster.isAtOrAbove(served, [folder], view) { found.folders.append(folder) }
    }
    found.folders.sort()
    found.children = try await ChildCluster.all(in: cluster, below: service)
    return found
  }
}
