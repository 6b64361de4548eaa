// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Transport

/// Chooses the oldest items in a write's reach whose deletion is certain to end a shortage. Deletes nothing.
///
/// It begins with the candidates of an earlier search, and searches again if they are not enough. The quota of an owner
/// covers folders that are closed to the writer. Their items do not make room below that quota.
struct EvictionPlanner: Sendable {
  typealias Freed = [Shortage.Space: UInt64]

  /// Items that free space together: one item, or several that contain names of the same file.
  struct Step: Sendable {
    var items: [EvictionExaminer.Item]
    var freed: Freed = [:]
  }

  /// The bytes that deleting items would free.
  struct Count: Sendable {
    let byteCount: UInt64
    /// False if there may be more items than were examined.
    let isComplete: Bool
  }

  /// The names of a file with several names that were found so far.
  private struct LinkedFile: Sendable {
    var directories: [FileID] = []
    var items: [EvictionExaminer.Item] = []
    var isDeletable: Bool = true
    /// The spaces for which a step counts the file already.
    var countedSpaces: Set<Shortage.Space> = []
  }

  /// The state of one pass over the candidates. Their number and the deadline limit its size.
  private struct Attempt: Sendable {
    /// The space that the steps leave missing.
    var shortage: Shortage
    var examiner: EvictionExaminer
    var quotas: QuotaLookup
    var steps: [Step] = []
    var linkedFiles: [FileID: LinkedFile] = [:]
    var examined: Set<TrashItemLocation> = []
    /// The candidates that a later plan may need. Those that get deleted are dropped then.
    var retained: [TrashItemLocation] = []
    /// The retained candidates that free nothing. A step can still take one, together with another name of its file.
    var useless: Set<TrashItemLocation> = []
  }

  private let maker: RoomMaker
  private let request: RoomRequest
  private let whole: Shortage
  private var remainingTime: Duration
  private var hasSkippedProtectedItem: Bool = false
  private var hasSkippedMovedItem: Bool = false
  /// The first failure that has hidden items which a later plan may use.
  private var failure: FilesystemError?
  /// Whether to count open files as if they were closed, for an estimate that deletes nothing.
  var ignoresOpenings: Bool = false

  private var searches: RoomSearches { self.maker.keeper.state.roomSearches }

  /// - Parameter whole: the shortage of the whole write.
  init(_ maker: RoomMaker, _ request: RoomRequest, _ whole: Shortage) {
    (self.maker, self.request, self.whole, self.remainingTime) = (maker, request, whole, maker.timeout)
  }

  /// The steps in the order of deletion; nil if the items that were examined in time are not enough.
  ///
  /// - Parameter piece: the shortage of one commit of an upload. After a plan for the whole upload, the next plans
  ///   cover only that, so that the work does not grow with the square of the upload's length.
  /// - Throws: also if the items are not enough, and a failure has hidden other items.
  mutating func plan(piece: Shortage? = nil) async throws(FilesystemError) -> [Step]? {
    let key: RoomSearches.Key = RoomSearches.Key(
      generation: self.maker.generation, writer: self.request.writer, spaces: Set(self.whole.missing.keys))
    let (start, reach): (ContinuousClock.Instant, RoomRequest.Reach) = (.now, self.request.reach)
    if var found = try await self.takeUpdatedResult(for: key) {
      defer { self.searches.keep(found, for: key) }
      if let steps = try await self.choose(from: &found, isKept: true, piece: piece) { return steps }
      if self.request.isOptional, found.candidates[reach]?.isComplete == true { return nil }
    }
    if self.searches.hasFailed(key, reach, self.whole) { return nil }
    var search: EvictionSearch = EvictionSearch(self.maker, for: self.whole, writer: self.request.writer)
    let logIndex: UInt64? = self.maker.replica?.changeFeed.lastIndex
    var found: RoomSearches.Found = try await self.searches.search(at: logIndex) { () async throws(FilesystemError) in
      try await search.run()
    }
    self.failure = search.failure
    defer { self.searches.keep(found, for: key) }
    if let steps = try await self.choose(from: &found, isKept: false, piece: nil) { return steps }
    if let failure { throw failure }
    if !self.hasSkippedProtectedItem { self.searches.noteFailure(key, reach, self.whole, after: .now - start) }
    return nil
  }

  /// The result of an earlier search, with the changes that the log shows since then. Nil if a new search is needed.
  private func takeUpdatedResult(for key: RoomSearches.Key) async throws(FilesystemError) -> RoomSearches.Found? {
    guard var found = self.searches.take(key) else { return nil }
    guard let member = self.maker.replica, let logIndex = found.logIndex else { return found }
    var search: EvictionSearch = EvictionSearch(self.maker, for: self.whole, writer: self.request.writer)
    guard let changes = try? await TrashChanges(in: member, after: logIndex, except: found.addedFiles),
      let candidates = try await search.update(found.candidates, after: changes)
    else { return nil }
    (found.candidates, found.logIndex) = (candidates, changes.logIndex)
    return found
  }

  /// Counts the items that would reduce the shortage. Searches anew, and leaves nothing behind for other plans.
  mutating func count() async throws(FilesystemError) -> Count {
    var search: EvictionSearch = EvictionSearch(self.maker, for: self.whole, writer: self.request.writer)
    var candidates: EvictionCandidates = try await search.run()[self.request.reach] ?? EvictionCandidates()
    let hasFoundAll: Bool = !search.isLate && search.failure == nil && candidates.isComplete
    if !hasFoundAll {
      // In a large tree, users still expect their latest deletions to count.
      for item in self.searches.newItems { candidates.collect(item) }
      candidates.finishSearch()
    }
    self.ignoresOpenings = true
    let rest: Shortage = try await self.examine(&candidates, isKept: false, piece: nil).shortage
    return Count(
      byteCount: self.whole.missing.reduce(0) { $0 + ($1.value - (rest.missing[$1.key] ?? 0)) },
      isComplete: hasFoundAll && self.failure == nil && !self.hasSkippedMovedItem && self.remainingTime > .zero)
  }

  /// `isKept` means that the candidates are from an earlier search.
  private mutating func choose(from found: inout RoomSearches.Found, isKept: Bool, piece: Shortage?)
    async throws(FilesystemError) -> [Step]?
  {
    var candidates: EvictionCandidates = found.candidates.removeValue(forKey: self.request.reach) ?? .init()
    defer { found.candidates[self.request.reach] = candidates }
    let attempt: Attempt = try await self.examine(&candidates, isKept: isKept, piece: piece)
    guard attempt.shortage.isEmpty else { return nil }
    if !self.ignoresOpenings, let upload = self.request.upload, upload.remainingByteCount > 0 {
      candidates.coveredUploads.insert(upload.file)
    }
    return attempt.steps
  }

  /// Examines the oldest candidates until they end the shortage. Drops those that turn out to be useless.
  private mutating func examine(_ candidates: inout EvictionCandidates, isKept: Bool, piece: Shortage?)
    async throws(FilesystemError) -> Attempt
  {
    let isCovered: Bool = self.request.upload.map { candidates.coveredUploads.contains($0.file) } ?? false
    let deadline: ContinuousClock.Instant = .now + self.remainingTime
    var attempt: Attempt = Attempt(
      shortage: isCovered ? piece ?? self.whole : self.whole,
      examiner: EvictionExaminer(self.maker.filesystem, for: self.request, until: deadline), quotas: .init(self.maker))
    defer {
      for item in attempt.retained.reversed() where !attempt.useless.contains(item) { candidates.insert(item) }
      self.remainingTime = deadline - .now
    }
    let checksRights: Bool = self.whole.missing.keys.contains(where: \.isOwnerQuota)
    while !attempt.shortage.isEmpty, .now < deadline, let location = candidates.takeOldest() {
      guard attempt.examined.insert(location).inserted else { continue }
      await LongWork.pauseIfNeeded()
      var outcome: EvictionExaminer.Outcome?
      do { outcome = try await attempt.examiner.examine(location, checksRights: checksRights) } catch {
        self.skip(after: error)
      }
      switch outcome {
      case .unusable?: break
      // The item may still be the oldest, and only a search can find it.
      case .moved?:
        self.hasSkippedMovedItem = true
        if isKept { candidates.discard() }
      case .protected?:
        self.hasSkippedProtectedItem = true
        attempt.retained.append(location)
      case .late?, nil: attempt.retained.append(location)
      case .present(let item, let contents)?:
        // One user's quota must not cost the files of another.
        guard contents.files.values.allSatisfy({ self.whole.concerns(owner: $0.inode.owner) }) else { continue }
        attempt.retained.append(location)
        guard contents.files.values.allSatisfy({ attempt.shortage.concerns(owner: $0.inode.owner) }) else { continue }
        if try await !self.add(item, contents, to: &attempt) { attempt.useless.insert(location) }
      }
    }
    return attempt
  }

  /// The other items may still be enough.
  private mutating func skip(after error: FilesystemError) {
    if !error.rulesOutDeleting { self.failure = self.failure ?? error }
  }

  /// Adds a step for an item if deleting it reduces the shortage.
  ///
  /// - Returns: false if the item cannot help a later plan either.
  private mutating func add(
    _ item: EvictionExaminer.Item, _ contents: EvictionExaminer.Contents, to attempt: inout Attempt
  )
    async throws(FilesystemError) -> Bool
  {
    let files: [FileID] = Array(contents.files.keys)
    let closed: Set<FileID> = self.ignoresOpenings ? Set(files) : try await self.maker.filesNotOpen(among: files)
    var step = Step(items: [item])
    var mayHelp: Bool = closed.count < files.count
    for (file, names) in contents.files where file.generation == self.maker.generation {
      await LongWork.pauseIfNeeded()
      var linked: LinkedFile = attempt.linkedFiles[file] ?? LinkedFile()
      linked.directories += names.directories
      if !contents.isDeletable { linked.isDeletable = false }
      var freed: Freed
      do {
        freed = try await self.freed(of: names.inode, linked, isOpen: !closed.contains(file), &attempt.quotas)
      } catch {
        // An item stays if the effect is unknown, as for a file with another name outside this node's home.
        self.skip(after: error)
        return true
      }
      freed = freed.filter { !linked.countedSpaces.contains($0.key) && (linked.isDeletable || !$0.key.isOwnerQuota) }
      if self.whole.isReduced(by: freed) { mayHelp = true }
      if attempt.shortage.isReduced(by: freed) {
        step.freed.merge(freed) { UInt64(clamping: Int128($0) + Int128($1)) }
        step.items += linked.items
        linked.countedSpaces.formUnion(freed.keys)
      }
      linked.items.append(item)
      if names.inode.directories.count > 1 { attempt.linkedFiles[file] = linked }
    }
    if step.freed.isEmpty { return mayHelp }
    attempt.shortage.subtract(step.freed)
    attempt.steps.append(step)
    attempt.useless.subtract(step.items.map(\.location))
    return true
  }

  /// The space that is freed when an inode loses the names that were found so far.
  private func freed(
    of inode: DeletableInode, _ linked: LinkedFile, isOpen: Bool, _ quotas: inout QuotaLookup
  ) async throws(FilesystemError) -> Freed {
    var remaining: [FileID] = inode.directories
    for directory in linked.directories {
      if let index = remaining.firstIndex(of: directory) { remaining.remove(at: index) }
    }
    // An open file keeps its space after it has lost its last name.
    if remaining.isEmpty, isOpen { return [:] }
    var freed: Freed = remaining.isEmpty ? [.disk: inode.diskByteCount] : [:]
    let kept: Set<QuotaScope> = try await quotas.scopes(of: inode.owner, in: remaining)
    for scope in try await quotas.scopes(of: inode.owner, in: inode.directories).subtracting(kept) {
      freed[.quota(scope)] = inode.countedByteCount
    }
    return freed
  }
}
