// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Measures a tree copy into a quota, and asks the node whether it can fit. Otherwise each of its files would displace
/// the trash, and the copy would still fail.
///
/// Files whose effect is uncertain count in favour of the copy. If measuring or asking fails, the copy runs.
package struct PlannedCopy: Sendable {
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
  /// Sources for one directory, and its path if files in it may have their names.
  private typealias Step = (sources: @Sendable () async throws -> [CopySource], present: RemotePath?)
  /// The bytes that a file takes after the copy, and before it.
  private typealias Change = (new: UInt64, old: UInt64)

  /// For more names, one listing is cheaper.
  private static let lookupCountMax: Int = 4

  private let client: Client
  /// The existing directory that gets the copy.
  private let directory: RemotePath
  private let status: FilesystemStatus

  /// Takes one round trip. Nil if no quota applies, or that is unknown.
  ///
  /// - Parameter candidates: the destination, and directories above it. The first one that exists counts.
  package init?(at candidates: [RemotePath?], _ client: Client) async {
    let paths: [RemotePath] = candidates.compactMap { $0.map { RemotePath(text: $0.text) } }
    let results: [Result<FilesystemStatus, any Error>] = await paths.concurrentResults {
      try await client.statFilesystem($0.text)
    }
    guard let index = results.firstIndex(where: { !Self.isMissing($0) }), let status = try? results[index].get(),
      status.sectorSize > 0, !status.limits.isEmpty
    else { return nil }
    (self.client, self.directory, self.status) = (client, paths[index], status)
  }

  private static func isMissing(_ result: Result<FilesystemStatus, any Error>) -> Bool {
    guard case .failure(let error) = result else { return false }
    return (error as? BlocktreeError)?.reason == .notFound
  }

  // MARK: Asking

  /// Throws the node's refusal of a copy within the domain.
  ///
  /// - Parameter isMove: whether the copies keep their owners, if the caller may give files away.
  package func requireSpace(
    for pairs: [(source: RemotePath, destination: RemotePath)], conflicts: Conflicts, isMove: Bool = false
  ) async throws {
    var sources: [(source: CopySource, destination: RemotePath)] = []
    for page in pairs.pages {
      let infos: [Result<FileInfo, any Error>] = await page.concurrentResults {
        try await self.client.stat($0.source.text, followsLink: false)
      }
      for case (let pair, .success(let info)) in zip(page, infos) {
        sources.append((CopySource(pair.source, info, self.client), pair.destination))
      }
    }
    try await self.requireSpace(for: sources, conflicts: conflicts, isMove: isMove)
  }

  /// Throws the node's refusal of files that replace the files of the same names.
  package func requireSpace(for files: [ListedFile]) async throws {
    let sources: [CopySource] = CopySource.entries(of: files, depth: 0)
    try await self.requireSpace(for: sources.map { ($0, self.directory.appending($0.name)) }, conflicts: .replace)
  }

  /// Throws the node's refusal of a copy. A copy that fits into the free space needs no question.
  func requireSpace(
    for pairs: [(source: CopySource, destination: RemotePath)], conflicts: Conflicts, isMove: Bool = false
  ) async throws {
    do {
      let sources: [CopySource] = try await self.entries(from: pairs)
      var growth: UInt64 = try await self.growth(by: sources, .avoid)
      // The destination is examined only if space is scarce.
      if conflicts != .avoid, growth > self.status.availableByteCount {
        growth = try await self.growth(by: sources, conflicts)
      }
      guard growth > self.status.availableByteCount else { return }
      try await self.client.requireSpace(for: growth, in: self.directory.text, keepsOwners: isMove)
    } catch {
      guard let error = error as? BlocktreeError, error.reason == .noSpace || error.exceededSpaceLimit != nil else {
        return
      }
      throw PathFailure(path: self.directory.text, label: "nothing was copied to \(self.directory)", error: error)
    }
  }

  // MARK: Measuring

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

  /// The least number of bytes that the complete copy adds to the directory.
  private func growth(by sources: [CopySource], _ conflicts: Conflicts) async throws -> UInt64 {
    let start: Step = ({ sources }, conflicts == .avoid ? nil : self.directory)
    let changes: [Change] = try await TreeWalk.run(from: start, directoryCountMax: .max) {
      try await self.visit($0, conflicts)
    }.findings
    let total: Change = Self.sum(of: changes)
    return total.new - min(total.old, total.new)
  }

  private static func sum(of changes: [Change]) -> Change {
    changes.reduce((0, 0)) { sum, change in
      (sum.new + min(change.new, .max - sum.new), sum.old + min(change.old, .max - sum.old))
    }
  }

  private func visit(_ step: Step, _ conflicts: Conflicts) async throws -> (Change, [Step]) {
    try Task.checkCancellation()
    let (sources, sectorSize): ([CopySource], UInt64) = (try await step.sources(), UInt64(self.status.sectorSize))
    var present: [RemotePath: FileInfo] = [:]
    if let directory = step.present { present = try await self.files(like: sources, in: directory) }
    var (changes, below): ([Change], [Step]) = ([], [])
    for source in sources {
      let new: UInt64 = source.byteCount(sectorSize: sectorSize)
      guard let path = step.present?.appending(source.name), let file = present[path] else {
        changes.append((new, 0))
        if let entries = source.entries { below.append((entries, nil)) }
        continue
      }
      if let entries = source.entries {
        // Another cluster has its own quotas.
        let generation: UInt64 = file.servedByGeneration ?? file.id.generation
        if file.type == .directory, generation == self.status.generation { below.append((entries, path)) }
        continue
      }
      let old: UInt64 = max(file.storedByteCount - min(file.holeByteCount, file.storedByteCount), sectorSize)
      // The new file may inherit another owner, or stay a hard link.
      let isOwn: Bool = file.owner.utf8.elementsEqual((self.client.profile.person ?? "").utf8)
      let isCertain: Bool = conflicts == .replace && isOwn && file.type == .file && file.linkCount == 1
      changes.append((isCertain ? new : min(new, old), old))
    }
    return (Self.sum(of: changes), below)
  }

  /// Includes all files that have the name of a source. Throws if that is impossible.
  private func files(like sources: [CopySource], in directory: RemotePath) async throws -> [RemotePath: FileInfo] {
    var files: [RemotePath: FileInfo] = [:]
    if sources.count <= Self.lookupCountMax {
      for path in sources.map({ directory.appending($0.name) }) {
        do {
          files[path] = try await self.client.stat(path.text, followsLink: false)
        } catch let error as BlocktreeError where error.reason == .notFound {}
      }
      return files
    }
    for try await entry in self.client.list(directory.text, includesInfo: true) {
      let path: RemotePath = directory.appending(entry.name)
      files[path] = entry.info
      if entry.info == nil { files[path] = try await self.client.stat(path.text, followsLink: false) }
    }
    return files
  }
}
