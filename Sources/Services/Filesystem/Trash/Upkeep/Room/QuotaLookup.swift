// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Asks the cluster that stores some files which quotas count them. Caches the answers, so use it for one write only.
///
/// Its methods throw if the cluster cannot or may not tell, so that nothing is deleted on a guess.
struct QuotaLookup: Sendable {
  private struct Place: Hashable, Sendable {
    let directory: FileID
    let owner: TreePath
  }

  private let maker: RoomMaker
  private var known: [Place: [QuotaScope]] = [:]

  init(_ maker: RoomMaker) { self.maker = maker }

  /// The quotas that count a file with names in these directories.
  @discardableResult
  mutating func scopes(of owner: TreePath, in directories: [FileID]) async throws(FilesystemError) -> Set<QuotaScope> {
    let places: [Place] = directories.map { Place(directory: $0, owner: owner) }
    for place in places where self.known[place] == nil { self.known[place] = try await self.read(place).map(\.scope) }
    return Set(places.flatMap { self.known[$0] ?? [] })
  }

  /// The bytes that a refused commit would add to each quota.
  mutating func growth(storing records: [InodeRecord], removing removals: Set<FileID>, exceeding quota: ExceededQuota?)
    async throws(FilesystemError) -> [QuotaScope: Int64]
  {
    var (growth, movesDirectory): ([QuotaScope: Int64], Bool) = ([:], false)
    let changes: [(FileID, InodeRecord?)] = records.map { ($0.fileID, $0) } + removals.map { ($0, nil) }
    for (file, new) in changes {
      let old: InodeRecord? = new?.version == 1 ? nil : try await self.maker.filesystem.newestRecord(file)
      if let old, let new, new.attributes.part.type == .directory, old.links.part.parents != new.links.part.parents {
        movesDirectory = true
      }
      for case (let record?, let sign) in [(old, -1), (new, 1)] as [(InodeRecord?, Int64)] {
        for scope in try await self.scopes(of: record.attributes.part.rules.owner, in: record.countingDirectories) {
          growth[scope, default: 0] &+= sign * Int64(clamping: record.countedByteCount)
        }
      }
    }
    // Only the cluster knows the size of a directory's contents. They enter each quota that the directory enters.
    guard movesDirectory, let quota, !quota.isForOwner else { return growth }
    let contents: Int64 = Int64(clamping: Int128(quota.growth) - Int128(growth[quota.scope] ?? 0))
    for case (.directory(let inode), 1...) in growth { growth[.directory(inode), default: 0] &+= max(contents, 0) }
    growth[quota.scope] = Int64(clamping: quota.growth)
    return growth
  }

  /// The present use of all quotas that were looked up.
  func present() async throws(FilesystemError) -> [Quota] {
    try await self.maker.filesystem.role.waitUntilCurrent()
    var quotas: [Quota] = []
    for (place, scopes) in self.known where !scopes.allSatisfy(quotas.map(\.scope).contains) {
      quotas += try await self.read(place)
    }
    return quotas
  }

  private func read(_ place: Place) async throws(FilesystemError) -> [Quota] {
    try await self.maker.ask { volume throws(SectorError) in
      try await volume.quotas(covering: place.directory, owner: place.owner, for: self.maker.filesystem.identity)
    }
  }
}
