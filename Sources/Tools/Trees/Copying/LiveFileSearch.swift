// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Finds files in a quota that are not in the trash, so that no write can displace them. It may find only a part.
struct LiveFileSearch: Sendable {
  let quotas: CopyQuotas
  let limit: SpaceLimit

  /// If the cluster has enough trash, the copy probably fits, and the search must cost less than the copy. So it reads
  /// these entries, and one more for each 64 KiB of the copy.
  private static let entryCountMin: Int = 2_000
  private static let bytesPerEntry: UInt64 = 64 << 10
  private static let entryCountMax: Int = 1_000_000
  /// The cost of a listing, in entries.
  private static let listingCost: Int = 16

  /// Whether the files that a copy does not replace leave too little space for it.
  func leavesNoSpace(for demand: CopyDemand) async throws -> Bool {
    guard demand.byteCount <= self.limit.byteCountMax else { return true }
    var spare: UInt64 = self.limit.byteCountMax - demand.byteCount
    let missing: UInt64 = demand.growth - min(self.limit.availableByteCount, demand.growth)
    let countMax: Int =
      missing > self.quotas.trashByteCount
      ? Self.entryCountMax : min(Self.entryCountMin + Int(demand.byteCount / Self.bytesPerEntry), Self.entryCountMax)
    var (seen, cost, isFull): (Set<FileID>, Int, Bool) = (demand.replaced, 0, false)
    let starts: [RemotePath] = try await self.starts()
    let known: Set<RemotePath> = Set(starts)
    _ = try await TreeWalk.run(from: RemotePath?.none, directoryCountMax: countMax / Self.listingCost) {
      (directory: RemotePath?) async throws -> ([FileInfo], [RemotePath?]) in
      guard let directory else { return ([], starts.map { $0 }) }
      let entries: [(path: RemotePath, info: FileInfo)] = try await self.quotas.client.visibleEntries(
        of: directory, countMax: countMax)
      var below: [RemotePath?] = []
      for (path, info) in entries where info.type == .directory && self.quotas.storesEntries(of: info) {
        if !known.contains(path) { below.append(path) }
      }
      return (entries.map(\.info), below)
    } continues: { files in
      for file in files where self.counts(file) && seen.insert(file.id).inserted {
        let byteCount: UInt64 = self.quotas.byteCount(of: file)
        if byteCount > spare { isFull = true } else { spare -= byteCount }
      }
      cost += Self.listingCost + files.count
      return !isFull && cost < countMax
    }
    return isFull
  }

  private func counts(_ file: FileInfo) -> Bool {
    guard file.type == .file, file.id.generation == self.quotas.generation else { return false }
    guard case .owner = self.limit.scope else { return true }
    return self.quotas.isCaller(file.owner)
  }

  /// The destination and the directories above it, as far as the quota reaches. A user also has files in shares.
  private func starts() async throws -> [RemotePath] {
    let way: [(path: RemotePath, info: FileInfo?)] = await self.quotas.client.files(along: self.quotas.directory)
    let destination: RemotePath = way.last?.path ?? self.quotas.directory
    let upwards: [RemotePath] = Array(sequence(first: destination, next: \.parent))
    guard case .directory(let text) = self.limit.scope else {
      let shares: [RemotePath] = try await self.quotas.client.shares().folders.map { RemotePath(text: $0.path) }
      return upwards + shares.filter { !upwards.contains($0) }
    }
    var top: RemotePath = RemotePath(text: text)
    if let inode = self.limit.directoryInode {
      // The directory may have been renamed.
      let id: FileID = FileID(generation: self.quotas.generation, inode: inode)
      top = way.first { $0.info?.id == id }?.path ?? destination
    }
    return upwards.filter(top.isSameOrAncestor)
  }
}
