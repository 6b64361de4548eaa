// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Transport
internal import Trust

/// Compares the entries of delegated directories with their copies, and repairs both; see `EntryCopies`.
///
/// A site's members do this for their home. If they only store, its gateways and the parent's members do it.
package struct SiteEntryScan: Sendable {
  package struct Report: Sendable {
    package var repairedCount: Int = 0
    /// For people: the files that cannot be repaired, and the remedy.
    package var problems: [String] = []
  }

  /// A scan is due when any of these has changed.
  private struct Conditions: Equatable, Sendable {
    let terms: [UInt64]
    let readers: EntryCopy.Readers
    let omissionCount: UInt64
  }

  private struct LastScan: Sendable {
    let conditions: Conditions
    let expiry: ContinuousClock.Instant
    let problem: String?
  }

  /// A stored copy can be missing without any trace of that.
  private static let pause: Duration = .seconds(3_600)
  /// Another process may be able to open the copies.
  private static let pauseAfterProblem: Duration = .seconds(30)
  private static let scansBeforeDrainMax: Int = 8

  private let core: Filesystem
  private var copies: EntryCopies
  private var lastScans: [FileID: LastScan] = [:]

  package init(_ core: Filesystem) {
    self.core = core
    self.copies = EntryCopies(core: core)
  }

  /// Repairs a directory's entries, because a drain copies only files with names.
  ///
  /// - Parameters:
  ///   - end: when to skip the remaining files; nil to check all.
  ///   - requireUnswitched: see ``EntryCopies/requireUnswitched``.
  /// - Returns: for people, the files that cannot be repaired.
  /// - Throws: `drainRefused` if files are hidden that the operator can bring back.
  static func repairBeforeDrain(
    of directory: InodeState, at path: TreePath, from volume: any Volume, _ state: FreezeState, in core: Filesystem,
    until end: ContinuousClock.Instant?,
    requireUnswitched: @escaping @Sendable (inout Edit) async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) -> String? {
    var scan: SiteEntryScan = SiteEntryScan(core)
    scan.copies.stateBeforeDrain = state
    scan.copies.requireUnswitched = requireUnswitched
    guard let known = try await core.newestVersion(directory) else { throw .contended }
    let sealer: EntryCopy.Sealer = try await scan.copies.sealer(for: known.record)
    for _ in 0..<Self.scansBeforeDrainMax {
      let outcomes: [FileID: EntryCopies.Outcome] = try await scan.scan(directory, volume, sealer, until: end)
      if state != .retired, outcomes.values.contains(.wasCutOff) { throw .drainRefused(.noKey) }
      for (file, outcome) in outcomes where outcome == .lost {
        // No key brings back a file without a copy, so refusing would keep the site forever.
        if try await core.newestRecord(file)?.entryCopy != nil { throw .drainRefused(.hasHiddenFiles) }
      }
      if !outcomes.values.contains(.conflict) { return Self.problem(outcomes, at: path) }
    }
    throw .contended
  }

  /// Scans the directories that are due. One site's error does not delay the others.
  package mutating func run() async throws(FilesystemError) -> Report {
    var report: Report = Report()
    var failure: FilesystemError?
    for site in try await self.sites() {
      do throws(FilesystemError) { try await self.scanIfDue(site, &report) } catch { failure = error }
      if let problem = self.lastScans[site.fileID]?.problem { report.problems.append(problem) }
    }
    if let failure, report.problems.isEmpty { throw failure }
    return report
  }

  private func sites() async throws(FilesystemError) -> [FilesystemHome.Cluster] {
    let (core, home): (Filesystem, FilesystemHome) = (self.core, self.core.home)
    func onlyStores(_ path: TreePath, _ directory: FileID) async -> Bool {
      await !core.processes(in: path, directory).contains {
        $0.services.contains(.filesystem) && $0.services.contains(.sector)
      }
    }
    var sites: [FilesystemHome.Cluster] = []
    if core.isHomeStoredElsewhere(home.fileID) {
      sites.append(FilesystemHome.Cluster(generation: core.sectors.generation, path: home.path, fileID: home.fileID))
    }
    guard let member = core.role.replica(of: core.sectors.generation) else {
      if sites.isEmpty { return [] }
      return await onlyStores(home.path, home.fileID) ? sites : []
    }
    if member.isRetired { return [] }
    let children: [ChildCluster]
    do { children = try await ChildCluster.all(below: member) } catch { throw .sector(error) }
    for child in children where await onlyStores(child.path, child.directory) {
      core.volumes.note(child.generation, serving: child.path, child.directory)
      sites.append(FilesystemHome.Cluster(generation: child.generation, path: child.path, fileID: child.directory))
    }
    return sites
  }

  private mutating func scanIfDue(_ site: FilesystemHome.Cluster, _ report: inout Report) async throws(FilesystemError)
  {
    let (core, copies): (Filesystem, EntryCopies) = (self.core, self.copies)
    guard let record = try await core.newestRecord(site.fileID),
      record.attributes.part.servedByGeneration == site.generation
    else { return }
    try await core.verify(record)
    let volume: any Volume = try await core.volumes.volume(of: site.generation)
    let parent: any Volume = try await core.volumes.volume(of: site.fileID)
    let sealer: EntryCopy.Sealer = try await copies.sealer(for: record)
    let terms: [UInt64]
    do { terms = [try await volume.appliedTerm(), try await parent.appliedTerm()] } catch { throw .sector(error) }
    let conditions = Conditions(terms: terms, readers: sealer.readers, omissionCount: core.entryCopyState.omissionCount)
    if let last = self.lastScans[site.fileID], last.conditions == conditions, .now < last.expiry { return }
    guard try await copies.isServing(site.generation, record) else { return }

    var outcomes: [FileID: EntryCopies.Outcome] = [:]
    if let directory = try await self.openDirectory(site.fileID) {
      outcomes = try await Call.worker { () async throws(FilesystemError) in
        try await self.scan(directory, volume, sealer)
      }
    }
    report.repairedCount += outcomes.values.count { $0 == .repaired }
    let problem: String? = Self.problem(outcomes, at: site.path)
    var pause: Duration = problem == nil ? Self.pause : Self.pauseAfterProblem
    if outcomes.values.contains(.conflict) { pause = .zero }
    self.lastScans[site.fileID] = LastScan(conditions: conditions, expiry: .now + pause, problem: problem)
  }

  /// A directory with its present key; nil if it is cut off from this process.
  private func openDirectory(_ file: FileID) async throws(FilesystemError) -> InodeState? {
    do throws(FilesystemError) {
      return try await self.core.retryingOutdatedKeys { () throws(FilesystemError) -> InodeState? in
        guard let state = try await self.core.directory(at: file), state.key != nil else { return nil }
        return try await self.core.newestVersion(state) == nil ? nil : state
      }
    } catch {
      guard case .noKey = error else { throw error }
      return nil
    }
  }

  private func scan(
    _ directory: InodeState, _ volume: any Volume, _ sealer: EntryCopy.Sealer, until end: ContinuousClock.Instant? = nil
  ) async throws(FilesystemError) -> [FileID: EntryCopies.Outcome] {
    let numbers: [UInt64]
    do { numbers = try await volume.topLevelInodes() } catch { throw .sector(error) }
    var listed: [FileID: DirectoryEntry] = [:]
    for entry in try await self.core.newestEntries(in: directory) ?? [] { listed[entry.fileID] = entry }
    var files: [FileID] = numbers.map { FileID(generation: volume.generation, inode: InodeNumber($0)) }
    var outcomes: [FileID: EntryCopies.Outcome] = [:]
    let stored: Set<FileID> = Set(files)
    for (file, entry) in listed where file.generation == volume.generation && !stored.contains(file) {
      // Other names stay, so that `btrpc check` can report the lost files. A retired cluster answers no check.
      guard entry.name.isInTrash || self.copies.stateBeforeDrain == .retired else { continue }
      outcomes[file] = try await self.copies.removeIfDangling(entry, in: directory)
    }
    var renames: Bool = false
    while !files.isEmpty {
      for file in files {
        await LongWork.pauseIfNeeded()
        if Task.isCancelled { throw .taskStopped }
        if let end, ContinuousClock.now >= end { return outcomes }
        outcomes[file] = try await self.check(file, listed[file], in: directory, sealer, renamesIfTaken: renames)
      }
      // A repair can free the name that another file needs. So choose other names only when no repair is left.
      if renames || outcomes.values.contains(.conflict) { break }
      let blocked: [FileID] = files.filter { outcomes[$0] == .nameTaken }
      (renames, files) = (blocked.count == files.count, blocked)
    }
    return outcomes
  }

  private func check(
    _ file: FileID, _ entry: DirectoryEntry?, in directory: InodeState, _ sealer: EntryCopy.Sealer, renamesIfTaken: Bool
  ) async throws(FilesystemError) -> EntryCopies.Outcome {
    do throws(FilesystemError) {
      guard let record = try await self.core.newestRecord(file), record.foreignParent == directory.fileID else {
        return .intact
      }
      if EntryCopies.agrees(entry, with: record), sealer.hasSameReaders(as: record.entryCopy) { return .intact }
      return try await self.copies.settle(
        file, in: directory, listedAs: entry?.name, renamesIfTaken: renamesIfTaken)
    } catch {
      // Scrubs report damaged records.
      if error == .dataLoss(file, .record) { return .intact }
      guard error.isConflict else { throw error }
      return .conflict
    }
  }

  private static func problem(_ outcomes: [FileID: EntryCopies.Outcome], at path: TreePath) -> String? {
    if outcomes.values.contains(.wasCutOff) {
      return "files in \(path) were key-isolated, and stay closed until you repeat 'btrpc revoke --parent'"
    }
    let lost: [FileID] = outcomes.filter { $0.value == .lost }.keys.sorted()
    guard let first = lost.first else { return nil }
    return "a restore has left \(lost.count) of the files in \(path) without a name or key, such as \(first); to "
      + "bring them back with the root key, follow docs/recovery.md#files-are-missing-at-a-site"
  }
}
