// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support
internal import Trust

/// Makes the calls that `DirectoryPrefetch` and `ContentPrefetch` plan.
///
/// No method throws. After nil, the caller makes an ordinary request, which reports any error.
final class Prefetcher: Sendable {
  typealias Instant = ContinuousClock.Instant

  private struct State: StateWithWaiters {
    var directories: DirectoryPrefetch = DirectoryPrefetch(at: .now)
    var contents: ContentPrefetch = ContentPrefetch(at: .now)
    /// When the nearest member has last failed to deliver a content.
    var lastFailedRead: Instant?
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    var lastWaiterID: UInt64 = 0
  }

  /// A member that lags is not asked for this time.
  private static let pauseAfterFailedRead: Duration = .seconds(2)

  private let holder: LeaseHolder
  private let cache: SharedLeaseCache
  private let backgroundWork: BackgroundWork
  private let state: Mutex<State> = Mutex(State())
  /// The progress of all guesses, for the requests that wait for one.
  private let progress: AwaitedTransferProgress = AwaitedTransferProgress()

  init(_ holder: LeaseHolder, _ cache: SharedLeaseCache, _ backgroundWork: BackgroundWork) {
    (self.holder, self.cache, self.backgroundWork) = (holder, cache, backgroundWork)
  }

  // MARK: Names

  /// Looks up a name that is not cached. Returns a description, or `.some(nil)` if the name does not exist.
  func lookUp(_ name: PathComponent, in directory: PathAndFileID) async -> FileInfo?? {
    let reference: DirectoryReference = DirectoryReference(directory)
    await self.wait { $0.directories.pending.contains(reference) }
    if let cached = self.cache.info(of: name, in: reference) { return cached }
    guard let listing = await self.list(directory, toward: name), let grant = listing.grant, !listing.page.isStale
    else {
      return nil
    }
    // The answer is current for this request, even in the parts that the lease does not cover.
    guard let entry = listing.page.entries.first(where: { (try? PathComponent($0.name)) == name }) else {
      return listing.page.nextCursor == nil ? .some(nil) : nil
    }
    guard let info = entry.info, info.id.generation == grant.directory.generation else { return nil }
    return info
  }

  /// Lists the beginning of a directory that is not cached.
  func firstPage(of directory: PathAndFileID) async -> DirectoryPage? {
    let reference: DirectoryReference = DirectoryReference(directory)
    // Use the cache only after a guess: a program that goes back in a long listing needs the domain's order again.
    if self.state.withLock({ $0.directories.pending.contains(reference) }) {
      await self.wait { $0.directories.pending.contains(reference) }
      if let entries = self.cache.with({ $0.entries(of: reference, at: $1) }) { return DirectoryPage(entries: entries) }
    }
    return await self.list(directory, toward: nil)?.page
  }

  /// Notes the order of a page that a program gets.
  func recordOrder(of page: DirectoryPage, in directory: PathAndFileID, isFirst: Bool) {
    self.update { state, cache, _ in
      guard let id = cache.id(of: DirectoryReference(directory)) else { return }
      state.directories.walk.recordOrder(of: page, in: id, isFirst: isFirst)
      state.contents.walk.recordOrder(of: page, in: id, isFirst: isFirst)
    }
  }

  func recordLossOfLeases() { self.state.withLock { $0.directories.recordLossOfLeases() } }

  private func list(_ directory: PathAndFileID, toward name: PathComponent?) async -> LeasedListing? {
    let requests: [DirectoryPrefetch.Request] = self.update { state, cache, now in
      state.directories.requests(for: directory, name: name, in: &cache, at: now)
    }
    guard let first = requests.first else { return nil }
    for request in requests.dropFirst() { self.startGuess { _ = await self.perform(request) } }
    return await self.perform(first)
  }

  private func perform(_ request: DirectoryPrefetch.Request) async -> LeasedListing? {
    let listings: [LeasedListing] =
      (try? await self.holder.listTree(request.directory, toward: request.name, limits: request.limits)) ?? []
    self.update { state, cache, now in state.directories.record(listings, for: request, in: &cache, at: now) }
    self.resumeWaiters()
    return listings.first
  }

  // MARK: Contents

  /// The whole content of a small file that a program opens, if a lease covers its description.
  func smallFile(_ path: PathAndFileID) async -> FileBytes? {
    guard let id = path.knownFile?.file else { return nil }
    await self.wait { $0.contents.pending.contains(id) }
    let step: TreeWalk.Step = TreeWalk.Step(id: id, path: path.path)
    if let content = self.update({ state, cache, now in state.contents.open(step, in: cache, at: now) }) {
      return content
    }
    let sizeMax: Int = MountLimits.preloadedFileSizeMax
    guard let info = self.readableInfo(of: path), info.size <= UInt64(sizeMax) else { return nil }
    let batches: [ContentPrefetch.Batch] = self.update { state, cache, now in
      state.contents.batches(freeByteCount: self.cache.memoryUsage.remainingByteCount, in: &cache, at: now)
    }
    for batch in batches { self.startGuess { await self.perform(batch) } }
    return await self.read(path, info, at: 0, count: sizeMax)
  }

  /// Reads a part of a file from the nearest member, if a lease covers its description.
  func read(_ path: PathAndFileID, at offset: UInt64, count: Int, since oldestVersion: UInt64) async -> FileBytes? {
    guard let info = self.readableInfo(of: path), info.version >= oldestVersion, offset < info.size else { return nil }
    return await self.read(path, info, at: offset, count: count)
  }

  func dropUnusedContents() { self.update { state, _, now in state.contents.dropUnused(at: now) } }

  /// The leased description of a file; nil if the nearest member should not be asked for the content.
  private func readableInfo(of path: PathAndFileID) -> FileInfo? {
    self.update { state, cache, now in
      if let last = state.lastFailedRead, now - last < Self.pauseAfterFailedRead { return nil }
      return path.knownFile.flatMap { cache.description(of: $0.file, at: now)?.info }
    }
  }

  private func read(_ path: PathAndFileID, _ info: FileInfo, at offset: UInt64, count: Int) async -> FileBytes? {
    let count: Int = min(count, Int(clamping: info.size - offset))
    let bytes: [UInt8]? =
      (try? await self.holder.readKnown([KnownContent(path, info, offset: offset, count: count)]))?.first ?? nil
    // After a recall, the kernel must get no bytes of the former version.
    guard self.cache.with({ $0.description(of: info.id, at: $1)?.info }) == info else { return nil }
    if let bytes, bytes.count == count { return FileBytes(info: info, bytes: bytes) }
    self.update { state, _, now in state.lastFailedRead = now }
    return nil
  }

  private func perform(_ batch: ContentPrefetch.Batch) async {
    let wanted: [KnownContent] = batch.files.map { KnownContent($0.path, $0.info, count: Int(clamping: $0.info.size)) }
    let contents: [[UInt8]?] = (try? await self.holder.readKnown(wanted)) ?? []
    self.update { state, _, now in state.contents.record(contents, for: batch, at: now) }
    self.resumeWaiters()
  }

  // MARK: Shared state

  private func update<Value: Sendable>(_ body: (inout State, inout LeaseCache, Instant) -> Value) -> Value {
    self.state.withLock { state in
      let former: Int = state.contents.byteCount
      let value: Value = self.cache.with { body(&state, &$0, $1) }
      self.cache.memoryUsage.add(state.contents.byteCount - former)
      return value
    }
  }

  private func startGuess(_ call: @escaping @Sendable () async -> Void) {
    self.backgroundWork.start { await AwaitedTransferProgress.$current.withValue(self.progress, operation: call) }
  }

  private func wait(while isPending: @Sendable (State) -> Bool) async {
    while !Task.isCancelled, self.state.withLock({ isPending($0) }) {
      let token: AwaitedTransferProgress.WaitToken? = AwaitedTransferProgress.beginWaitingIfMeasured(self.progress)
      await self.state.wait { !isPending($0) }
      token?.end()
    }
  }

  private func resumeWaiters() {
    let waiters: [CheckedContinuation<Void, Never>] = self.state.withLock { state in
      defer { state.waiters = [:] }
      return Array(state.waiters.values)
    }
    for waiter in waiters { waiter.resume() }
  }
}
