// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support
internal import Trust

/// The ``LeaseCache`` of a mount, with its lock and its share of the memory.
final class SharedLeaseCache: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// The memory of this cache, and of the mount's other cached data.
  let memoryUsage: MemoryUsage
  private let cache: Mutex<LeaseCache>
  private let now: @Sendable () -> Instant

  init(_ size: MemoryCacheSize, now: @escaping @Sendable () -> Instant = { .now }) {
    self.memoryUsage = MemoryUsage(max: size.readAheadByteCountMax)
    self.cache = Mutex(LeaseCache(countMax: size.cachedMetadataCountMax, random: SystemRandomNumberGenerator()))
    self.now = now
  }

  /// Uses the cache. `body` also gets the present time.
  @discardableResult
  func with<Value: Sendable>(_ body: (inout LeaseCache, Instant) -> Value) -> Value {
    let (value, byteCount): (Value, Int) = self.cache.withLock { cache in
      let former: Int = cache.byteCount
      let value: Value = body(&cache, self.now())
      return (value, cache.byteCount - former)
    }
    if byteCount != 0 { self.memoryUsage.add(byteCount) }
    return value
  }

  /// The cached result of a lookup: a description, or nil if the name does not exist. Nil if the domain must be asked.
  func info(of name: PathComponent, in directory: DirectoryReference) -> FileInfo?? {
    self.with { cache, now -> FileInfo?? in
      switch cache.answer(name, in: directory, at: now) {
      case nil: return nil
      case .absent?: return .some(nil)
      case .file(let target)?: return cache.description(of: target.id, at: now).map { .some($0.info) }
      }
    }
  }

  // MARK: Listing ahead

  /// Notes a lookup in a leased directory. Returns whether to call ``prefetch(_:_:)``; see ``ListingPrefetch``.
  func startsPrefetch(of id: FileID, isOutdated: Bool) -> Bool {
    self.with { cache, now in
      let parent: FileID? = cache.directory(describing: id)
      let isWalk: Bool = parent.flatMap { cache.directories[$0]?.prefetch.isTreeWalk(at: now) } ?? false
      let begins: Bool =
        cache.update(id) { $0.prefetch.startsPrefetch(isOutdated: isOutdated, isWalk: isWalk, at: now) } ?? false
      if begins, let parent { cache.update(parent) { $0.prefetch.recordSubdirectoryListing(at: now) } }
      return begins
    }
  }

  /// Lists a directory for as long as that is useful. If this fails, names are still looked up one by one.
  ///
  /// - Parameter cachePage: requests and records the page after a cursor. Returns nil if no lease covers it.
  func prefetch(_ id: FileID, _ cachePage: ([UInt8]?) async throws -> DirectoryPage?) async {
    var (cursor, isWhole): ([UInt8]?, Bool) = (nil, false)
    while !isWhole, let page = try? await cachePage(cursor) {
      (cursor, isWhole) = (page.nextCursor, page.nextCursor == nil)
      let continues: Bool? = self.with { cache, _ in
        // Each name also has a description in the cache.
        let countMax: Int = cache.countMax / 2
        return cache.update(id) { $0.prefetch.continuesPrefetch(after: page.entries.count, countMax: countMax) }
      }
      if continues != true { break }
    }
    self.with { [isWhole] cache, now in
      _ = cache.update(id) { $0.prefetch.recordPrefetchEnd(isWhole: isWhole, at: now) }
    }
  }
}
