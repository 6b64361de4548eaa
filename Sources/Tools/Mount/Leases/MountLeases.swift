// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Pacing
private import Support
package import Trust

/// Reads names and descriptions under leases, and answers from a ``LeaseCache`` while these last.
package final class MountLeases: Sendable {
  typealias Instant = ContinuousClock.Instant

  let holder: LeaseHolder
  let cache: SharedLeaseCache
  let prefetcher: Prefetcher
  let distance: LeaderDistance = LeaderDistance()
  private let assumesDistance: Bool
  private let client: Client
  private let root: TreePath
  private let backgroundWork: BackgroundWork

  /// - Parameters:
  ///   - root: the mounted directory. Only its cluster grants leases to the mount.
  ///   - assumesDistance: whether to fetch ahead even from a near leader.
  package init(
    _ client: Client, root: TreePath, _ cacheSize: MemoryCacheSize, _ backgroundWork: BackgroundWork,
    assumesDistance: Bool = false
  ) {
    self.assumesDistance = assumesDistance
    self.holder = LeaseHolder(client, at: root)
    self.client = client
    self.root = root
    self.backgroundWork = backgroundWork
    self.cache = SharedLeaseCache(cacheSize)
    self.prefetcher = Prefetcher(self.holder, self.cache, backgroundWork)
  }

  var prefetcherIfDistant: Prefetcher? { self.assumesDistance || self.distance.isDistant ? self.prefetcher : nil }

  /// Uses the cache. `body` also gets the present time.
  @discardableResult
  func withCache<Value: Sendable>(_ body: (inout LeaseCache, Instant) -> Value) -> Value {
    self.cache.with(body)
  }

  /// The ticket for a request; nil if it cannot get a lease yet.
  private func takeTicket() -> LeaseCache.Ticket? {
    let ticket = self.withCache { $0.takeTicket(at: $1) }
    if ticket == nil { self.holder.want() }
    return ticket
  }

  /// The directory and the name that a reference means; nil if it means a file by its id, or the mounted directory.
  func place(of path: PathAndFileID) -> (directory: DirectoryReference, name: PathComponent)? {
    if let known = path.knownFile { return known.name.map { (.id(known.file), $0) } }
    guard path.path.parent == self.root, let name = path.path.last else { return nil }
    return (.root, name)
  }

  private func directory(containing path: PathAndFileID) -> PathAndFileID {
    path.knownFile.map {
      PathAndFileID(
        path.hasStalePath ? path.path : path.path.parent ?? .root, .init($0.file), isLost: path.hasStalePath)
    } ?? PathAndFileID(self.root)
  }

  // MARK: Starting

  /// Asks for the stream, and does the work for which the first programs would otherwise wait.
  ///
  /// - Parameter renewals: has an element when the leader has renewed the leases.
  func start(opensSessions: Bool, renewals: AsyncStream<Void>) async {
    _ = self.takeTicket()
    async let sessions: Void = opensSessions ? self.client.openSessions(for: self.root) : ()
    if await renewals.first(where: { true }) != nil {
      // After a failure, programs ask for themselves.
      _ = try? await self.leasedPage(of: PathAndFileID(self.root), after: nil, includesInfo: true, waits: true)
      _ = try? await self.describe(PathAndFileID(self.root))
    }
    await sessions
  }

  // MARK: Reading

  func cachedInfo(of file: FileID) -> FileInfo? { self.withCache { $0.description(of: file, at: $1)?.info } }

  func describe(_ path: PathAndFileID) async throws -> FileInfo {
    let place = self.place(of: path)
    let isRoot = path.knownFile == nil && path.path == self.root
    if let place {
      if let cached = self.cache.info(of: place.name, in: place.directory) {
        return try cached ?? { throw Self.notFound(path) }()
      }
      if let prefetcher = self.prefetcherIfDistant,
        let listed = await prefetcher.lookUp(place.name, in: self.directory(containing: path))
      {
        return try listed ?? { throw Self.notFound(path) }()
      }
    } else if let file = isRoot ? self.withCache({ cache, _ in cache.root }) : path.knownFile?.file,
      let info = self.cachedInfo(of: file)
    {
      return info
    }
    guard let ticket = self.takeTicket() else {
      return try await self.client.at(path).stat(path.description, followsLink: false)
    }
    let sent: Instant = .now
    let (info, grant) = try await self.holder.stat(path, leasesFileItself: isRoot)
    self.distance.recordAnswer(sent: sent, at: .now)
    if let grant {
      let granted = LeaseCache.Granted(grant: grant, directory: isRoot ? .root : place?.directory, ticket: ticket)
      self.withCache { $0.record(info, named: place?.name, granted, at: $1) }
      // A listing would not help with files that are changing.
      let isCovered = info == nil ? grant.coversAbsentNames : grant.uncoveredDescriptions.isEmpty
      if place != nil, isCovered { self.prefetchIfUseful(grant.directory, containing: path) }
    }
    guard let info else { throw Self.notFound(path) }
    return info
  }

  private static func notFound(_ path: PathAndFileID) -> BlocktreeError {
    BlocktreeError(code: .notFound, reason: .notFound, message: "\(path) does not exist.")
  }

  func list(_ directory: PathAndFileID, after cursor: [UInt8]?, includesInfo: Bool) async throws -> DirectoryPage {
    let prefetcher: Prefetcher? = self.prefetcherIfDistant
    let page: DirectoryPage =
      if cursor == nil, let first = await prefetcher?.firstPage(of: directory) { first } else {
        try await self.singlePage(of: directory, after: cursor, includesInfo: includesInfo)
      }
    prefetcher?.recordOrder(of: page, in: directory, isFirst: cursor == nil)
    return page
  }

  private func singlePage(
    of directory: PathAndFileID, after cursor: [UInt8]?, includesInfo: Bool
  ) async throws -> DirectoryPage {
    let reference = DirectoryReference(directory)
    let isUseful = cursor.map { cursor in self.withCache { cache, _ in cache.awaitsPage(of: reference, after: cursor) }
    }
    guard isUseful ?? true,
      let page = try await self.leasedPage(of: directory, after: cursor, includesInfo: includesInfo)
    else {
      return try await self.client.at(directory).listPage(
        directory.description, from: cursor, includesInfo: includesInfo)
    }
    return page.page
  }

  /// Nil if the mount cannot get leases now.
  func leasedPage(
    of directory: PathAndFileID, after cursor: [UInt8]?, includesInfo: Bool, waits: Bool = false
  ) async throws -> (page: DirectoryPage, isCovered: Bool)? {
    guard let ticket = self.takeTicket() else { return nil }
    let (page, grant) = try await self.holder.list(directory, after: cursor, includesInfo: includesInfo, waits: waits)
    if let grant {
      let granted = LeaseCache.Granted(grant: grant, directory: DirectoryReference(directory), ticket: ticket)
      self.withCache { $0.record(page, after: cursor, granted, at: $1) }
    }
    return (page, grant?.isUsable ?? false)
  }

  // MARK: Listing ahead

  /// Lists a whole directory in the background if programs look up its names one by one; see ``ListingPrefetch``.
  private func prefetchIfUseful(_ id: FileID, containing path: PathAndFileID) {
    guard self.cache.startsPrefetch(of: id, isOutdated: true) else { return }
    let directory: PathAndFileID = self.directory(containing: path)
    self.backgroundWork.start {
      await self.cache.prefetch(id) { cursor in
        try await self.leasedPage(of: directory, after: cursor, includesInfo: true, waits: true)
          .flatMap { $0.isCovered ? $0.page : nil }
      }
    }
  }
}

/// Tells whether the leader's answers take longer than on a local network. Only then are guesses worth their leases.
final class LeaderDistance: Sendable {
  private let origin: ContinuousClock.Instant = .now
  private let link: Mutex<LinkEstimate> = Mutex(LinkEstimate())

  /// False until the first answer.
  var isDistant: Bool { self.link.withLock { $0.isDistant } }

  /// Records the answer to a small request.
  func recordAnswer(sent: ContinuousClock.Instant, at now: ContinuousClock.Instant) {
    self.link.withLock {
      $0.roundTrips.record(sentAt: sent.nanoseconds(since: self.origin), at: now.nanoseconds(since: self.origin))
    }
  }
}

extension ContinuousClock.Instant {
  /// Zero for a time before `origin`.
  func nanoseconds(since origin: Self) -> UInt64 { UInt64(max(self - origin, .zero) / .nanoseconds(1)) }
}
