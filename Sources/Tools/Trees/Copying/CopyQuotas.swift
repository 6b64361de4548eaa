// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The quotas at the destination of a tree copy. They refuse a copy whose total cannot fit before it begins: each of
/// its files would displace the trash, and the copy would still fail.
///
/// Every estimate favours the copy, because the node checks each write exactly. If the check fails, the copy runs.
package struct CopyQuotas: Sendable {
  /// The effect of a copy on existing files with the names of its own.
  package enum Conflicts: Sendable {
    /// The copy has other names.
    case avoid
    case replace
    /// The copy may skip such files.
    case replaceOrSkip
  }

  /// A file that is known only by its size, and by the names on its path below the destination.
  package typealias ListedFile = (names: [String], byteCount: UInt64)

  let client: Client
  /// The existing directory that gets the copy.
  let directory: RemotePath
  let generation: UInt64
  let sectorSize: UInt64
  /// In the whole cluster, at the last count.
  let trashByteCount: UInt64
  private var limits: [SpaceLimit]

  /// Takes one round trip. Nil if no quota applies, or that is unknown.
  ///
  /// - Parameter candidates: the destination, and directories above it. The first one that exists counts.
  package init?(at candidates: [RemotePath?], _ client: Client) async {
    let paths: [RemotePath] = candidates.compactMap { $0.map { RemotePath(text: $0.text) } }
    let results: [Result<FilesystemStatus, any Error>] = await paths.concurrentResults {
      try await client.statFilesystem($0.text)
    }
    guard let index = results.firstIndex(where: { !Self.isMissing($0) }), let status = try? results[index].get(),
      status.sectorSize > 0
    else { return nil }
    (self.client, self.directory) = (client, paths[index])
    (self.generation, self.sectorSize) = (status.generation, UInt64(status.sectorSize))
    self.trashByteCount = status.trashByteCount
    self.limits = status.limits.filter { !$0.isCounting }
    if self.limits.isEmpty { return nil }
  }

  private static func isMissing(_ result: Result<FilesystemStatus, any Error>) -> Bool {
    guard case .failure(let error) = result else { return false }
    return (error as? BlocktreeError)?.reason == .notFound
  }

  /// Throws the error of a quota that a copy within the domain cannot fit.
  ///
  /// - Parameter isMove: whether the copies keep their owners, if the caller may give files away.
  package func requireSpace(
    for pairs: [(source: RemotePath, destination: RemotePath)], conflicts: Conflicts, isMove: Bool = false
  ) async throws {
    var quotas: CopyQuotas = self
    if isMove, await self.mayGiveFilesAway() {
      quotas.limits.removeAll { if case .owner = $0.scope { true } else { false } }
    }
    if quotas.limits.isEmpty { return }
    var sources: [(source: CopySource, destination: RemotePath)] = []
    for page in pairs.pages {
      let infos: [Result<FileInfo, any Error>] = await page.concurrentResults {
        try await self.client.stat($0.source.text, followsLink: false)
      }
      for case (let pair, .success(let info)) in zip(page, infos) {
        sources.append((CopySource(pair.source, info, self.client), pair.destination))
      }
    }
    try await quotas.requireSpace(for: sources, conflicts: conflicts)
  }

  /// Throws the error of a quota that files cannot fit, even though they replace the files of the same names.
  package func requireSpace(for files: [ListedFile]) async throws {
    let sources: [CopySource] = CopySource.entries(of: files, depth: 0)
    try await self.requireSpace(for: sources.map { ($0, self.directory.appending($0.name)) }, conflicts: .replace)
  }

  /// Throws the error of a quota that a copy cannot fit.
  func requireSpace(for pairs: [(source: CopySource, destination: RemotePath)], conflicts: Conflicts)
    async throws
  {
    guard let (limit, growth) = try? await self.exceededLimit(by: pairs, conflicts) else { return }
    let (key, field, path): (String, String, String) =
      switch limit.scope {
      case .directory(let directory): ("quota_directory", "below \(directory)", directory)
      case .owner(let owner): ("quota_owner", "for files of \(owner)", owner)
      }
    let error: BlocktreeError = BlocktreeError(
      code: .resourceExhausted, reason: .limitReached,
      message: "The limit of \(limit.byteCountMax) bytes \(field) is reached.",
      metadata: ["limit": "\(limit.byteCountMax)", "field": "space \(field)", "growth": "\(growth)", key: path])
    throw PathFailure(path: self.directory.text, label: "nothing was copied to \(self.directory)", error: error)
  }

  private func exceededLimit(by pairs: [(source: CopySource, destination: RemotePath)], _ conflicts: Conflicts)
    async throws -> (SpaceLimit, growth: UInt64)?
  {
    let sources: [CopySource] = try await self.entries(from: pairs)
    // The destination is examined only if space is scarce.
    var demand: CopyDemand = try await CopyDemand(of: sources, in: self, conflicts: .avoid)
    if conflicts != .avoid, self.limits.contains(where: { demand.growth > $0.availableByteCount }) {
      demand = try await CopyDemand(of: sources, in: self, conflicts: conflicts)
    }
    for limit in self.limits where demand.growth > limit.availableByteCount {
      if case .owner(let owner) = limit.scope, !self.isCaller(owner) { continue }
      if try await LiveFileSearch(quotas: self, limit: limit).leavesNoSpace(for: demand) {
        return (limit, demand.growth)
      }
    }
    return nil
  }

  /// The sources that become entries of ``directory``, one for each name.
  private func entries(from pairs: [(source: CopySource, destination: RemotePath)]) async throws -> [CopySource] {
    var entries: [CopySource] = []
    for pair in pairs {
      var source: CopySource = pair.source
      let destination: RemotePath = pair.destination
      if RemotePath(text: destination.text) == self.directory {
        entries += try await source.entries?() ?? []
      } else if destination.parent == self.directory, let name = destination.name {
        source.name = name
        entries.append(source)
      }
    }
    var paths: Set<RemotePath> = []
    return entries.filter { paths.insert(self.directory.appending($0.name)).inserted }
  }

  private func mayGiveFilesAway() async -> Bool {
    guard let rootOwner = try? await self.client.access(to: self.directory.text).rootOwner else { return true }
    return self.isCaller(rootOwner)
  }

  func isCaller(_ user: String) -> Bool { user.utf8.elementsEqual((self.client.profile.person ?? "").utf8) }

  /// Whether the cluster with these quotas stores the files in a directory.
  func storesEntries(of directory: FileInfo) -> Bool {
    (directory.servedByGeneration ?? directory.id.generation) == self.generation
  }

  /// The least space that an existing file takes.
  func byteCount(of file: FileInfo) -> UInt64 {
    max(file.storedByteCount - min(file.holeByteCount, file.storedByteCount), self.sectorSize)
  }
}
