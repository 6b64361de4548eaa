// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// Decides which directories to list when a program needs one that is not cached. It performs no I/O.
struct DirectoryPrefetch: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// One call, which lists a directory and some below it. Pass it to ``record(_:for:in:at:)`` once.
  struct Request: Sendable {
    let directory: PathAndFileID
    /// The only entry below which the leader should guess; nil for all.
    let name: PathComponent?
    let limits: TreeListingLimits
    fileprivate let isGuess: Bool
    fileprivate let lossCount: Int
    fileprivate let ticket: LeaseCache.Ticket
    fileprivate let transfer: DownloadWindow.Transfer
  }

  /// A guessed lease is returned after this time without use, because it can delay other writers.
  static let unusedLeaseTime: Duration = .seconds(10)
  /// The directories that a lookup may guess below its name even without credit, to resolve the rest of a path.
  static let pathGuessCount: Int = 12
  static let initialGuessCount: Int = 48
  /// A directory that is missing again within this time is changing or gets no lease, so it is not listed again.
  private static let pauseAfterListing: Duration = .seconds(10)
  /// The pause for a directory that is too large for one call.
  private static let pauseForLargeDirectory: Duration = .seconds(60)
  /// Larger bursts can delay the heartbeats of a busy leader.
  private static let callCountMax: Int = 24
  /// Guesses leave the rest of the leader's limit to the directories that programs ask for.
  private static let leaseCountMax: Int = 7_680
  private static let pauseCountMax: Int = 8_192
  /// The approximate size of an entry with its description in an answer.
  private static let entryByteCount: Int = 160
  /// The size that the answer for a waiting program may have even if the window is full.
  private static let neededByteCountMin: Int = 32 << 10

  var walk: TreeWalk = TreeWalk()
  private var credit: GuessCredit = GuessCredit(initial: Self.initialGuessCount, limit: 1_024)
  private var window: DownloadWindow
  /// The directories whose calls are in flight.
  private(set) var pending: Set<DirectoryReference> = []
  private var pauses: [DirectoryReference: (end: Instant, stopsOnlyGuesses: Bool)] = [:]
  /// The time of arrival of each guess that no program has used yet.
  private var unusedGuesses: [FileID: Instant] = [:]
  /// The path of the last miss if that was a lookup. A miss below it is no sign of a walk.
  private var lastLookup: TreePath?
  /// How often all leases were lost.
  private var lossCount: Int = 0
  /// The size of recent listings.
  private var typicalByteCount: Int = 2 << 10

  init(at now: Instant) { self.window = DownloadWindow(at: now) }

  /// Plans the calls for a miss. The program waits for the first one. Empty if an ordinary request is better.
  ///
  /// - Parameter name: the name that the program looks up; nil if it lists the directory.
  mutating func requests(
    for directory: PathAndFileID, name: PathComponent?, in cache: inout LeaseCache, at now: Instant
  ) -> [Request] {
    let reference: DirectoryReference = DirectoryReference(directory)
    guard self.isWorthListing(reference, for: name, in: cache, at: now), let ticket = cache.takeTicket(at: now) else {
      return []
    }
    self.rewardUsedGuesses(in: cache)
    self.credit.recordAccess(at: now)
    // Each entry takes a name and a description, and guesses may fill half of the available space.
    let byteCount: Int = min(self.window.room(at: now), cache.availableCount / 4 * Self.entryByteCount)
    let freeLeaseCount: Int = max(Self.leaseCountMax - cache.directories.count, 0)
    let continuesPath: Bool = self.lastLookup.map { directory.path.prefix(depth: $0.depth) == $0 } ?? false
    self.lastLookup = name.flatMap { try? directory.path.appending($0) }
    var next: [TreeWalk.Step] = []
    if let id = cache.id(of: reference) {
      self.walk.visit(TreeWalk.Step(id: id, path: directory.path), at: now)
      if name == nil || !continuesPath {
        // One guess is always allowed, so that a new walk can earn credit.
        let countMax: Int = min(max(self.credit.balance, 1), freeLeaseCount, byteCount / self.typicalByteCount)
        next = self.unlistedDirectories(min(countMax, Self.callCountMax - self.pending.count), in: cache, at: now)
      }
    }
    self.credit.spend(next.count)
    let callCount: Int = next.count + 1
    return ([directory] + next.map(\.reference)).enumerated().map { index, directory in
      let isGuess: Bool = index > 0
      let guessCount: Int = max(self.credit.balance / callCount, isGuess || name == nil ? 0 : Self.pathGuessCount)
      let byteCountMax: Int = max(byteCount / callCount, isGuess ? 3 * self.typicalByteCount : Self.neededByteCountMin)
      self.pending.insert(DirectoryReference(directory))
      // The leader overestimates sizes. Its limit on bytes should matter only for long names and access lists.
      return Request(
        directory: directory, name: next.isEmpty ? name : nil,
        limits: TreeListingLimits(
          directoryCount: 1 + min(guessCount, freeLeaseCount / callCount),
          entryCount: byteCountMax / Self.entryByteCount, byteCount: 2 * byteCountMax),
        isGuess: isGuess, lossCount: self.lossCount, ticket: ticket,
        transfer: self.window.begin(expecting: byteCount / callCount, at: now))
    }
  }

  /// Caches an answer.
  ///
  /// - Parameter listings: empty if the call has failed.
  mutating func record(_ listings: [LeasedListing], for request: Request, in cache: inout LeaseCache, at now: Instant) {
    let reference: DirectoryReference = DirectoryReference(request.directory)
    self.pending.remove(reference)
    let pause: Duration = listings.first?.page.nextCursor == nil ? Self.pauseAfterListing : Self.pauseForLargeDirectory
    if self.pauses.count >= Self.pauseCountMax { self.pauses = [:] }
    if request.lossCount == self.lossCount { self.pauses[reference] = (now + pause, request.isGuess) }
    self.credit.spend(listings.dropFirst().count)
    var totalByteCount: Int = 0
    for (index, listing) in listings.enumerated() {
      let byteCount: Int = (listing.page.entries.count + 1) * Self.entryByteCount
      totalByteCount += byteCount
      self.typicalByteCount = max((7 * self.typicalByteCount + byteCount) / 8, 1 << 10)
      guard let grant = listing.grant else { continue }
      let id: FileID = grant.directory
      let lastUse: Instant? = cache.directories[id]?.lastUse
      let granted: LeaseCache.Granted = LeaseCache.Granted(
        grant: grant, directory: index == 0 ? reference : .id(id), ticket: request.ticket)
      let isGuess: Bool = request.isGuess || index > 0
      // The cache may know the results of own changes, which this answer would make unknown.
      if isGuess, cache.directories[id]?.knowsAllNames == true { continue }
      cache.record(listing.page, after: nil, granted, at: now)
      guard isGuess else { continue }
      let backdated: Instant = now - LeaseCache.idleTime + Self.unusedLeaseTime
      cache.update(id) { $0.lastUse = max(lastUse ?? backdated, backdated) }
      self.unusedGuesses[id] = now
    }
    self.window.end(request.transfer, byteCount: totalByteCount, at: now)
  }

  /// Lets a walk list its directories again, because earlier results say nothing about new leases.
  mutating func recordLossOfLeases() { (self.pauses, self.lossCount) = ([:], self.lossCount + 1) }

  private func isWorthListing(
    _ reference: DirectoryReference, for name: PathComponent?, in cache: LeaseCache, at now: Instant
  ) -> Bool {
    if self.pending.contains(reference) { return false }
    if let pause = self.pauses[reference], now < pause.end, !pause.stopsOnlyGuesses { return false }
    guard let id = cache.id(of: reference) else { return true }
    guard let directory = cache.directories[id] else {
      // Only one cluster grants leases.
      return cache.directories.keys.first.map { $0.generation == id.generation } ?? true
    }
    // Otherwise, only this one file has changed.
    return name.map { !directory.isComplete && directory.answer($0) == nil } ?? true
  }

  private mutating func rewardUsedGuesses(in cache: LeaseCache) {
    for (id, arrival) in self.unusedGuesses {
      if let lastUse = cache.directories[id]?.lastUse {
        guard lastUse >= arrival else { continue }
        self.credit.recordUse(ofCost: 1)
      }
      self.unusedGuesses[id] = nil
    }
  }

  private mutating func unlistedDirectories(_ countMax: Int, in cache: LeaseCache, at now: Instant) -> [TreeWalk.Step] {
    guard countMax > 0 else { return [] }
    var steps: [TreeWalk.Step] = []
    self.walk.predict(.directory, in: cache) { [pending, pauses] step in
      // A directory without a cached description is changing, or belongs to another cluster.
      if cache.directories[step.id]?.isComplete != true, cache.directory(describing: step.id) != nil,
        !pending.contains(.id(step.id)), now >= pauses[.id(step.id)]?.end ?? now
      {
        steps.append(step)
      }
      return steps.count < countMax
    }
    return steps
  }
}
