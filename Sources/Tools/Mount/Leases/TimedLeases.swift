// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// The leases that a mount with a cache time grants itself. No leader recalls them, so they end after that time.
///
/// The parameter `asked` is the moment before a request. It begins the lease, and serves as the request's ticket.
struct TimedLeases: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// Stands for the mounted directory, whose id the mount does not know. No file has generation 0.
  private static let root: FileID = FileID(generation: 0, inode: 0)
  /// Holds the descriptions that have come without a name.
  private static let unknownDirectory: FileID = FileID(generation: 0, inode: 1)

  let cache: SharedLeaseCache
  private let duration: Duration
  private let start: Instant

  /// Nil for a duration of zero.
  init?(_ duration: Duration, in cache: SharedLeaseCache) {
    guard duration > .zero else { return nil }
    (self.cache, self.duration) = (cache, duration)
    self.start = cache.with { cache, now in
      cache.renew(until: now, returned: [], at: now)
      return now
    }
  }

  private func ticket(_ time: Instant) -> LeaseCache.Ticket {
    1 + LeaseCache.Ticket(clamping: (time - self.start).attoseconds / 1_000_000_000)
  }

  private func id(of directory: DirectoryReference) -> FileID {
    if case .id(let id) = directory { id } else { Self.root }
  }

  private func grant(_ directory: DirectoryReference, asked: Instant) -> LeaseCache.Granted {
    LeaseCache.Granted(
      grant: LeaseGrant(of: self.id(of: directory)), directory: directory, ticket: self.ticket(asked),
      end: asked + self.duration)
  }

  private func change(_ body: (inout LeaseCache, Instant) -> Void) {
    self.cache.with { cache, now in
      cache.fences.advance(to: self.ticket(now))
      // No leader limits the number of these leases.
      if cache.directories.count > cache.countMax / 2 { cache.loseLeases() }
      cache.renew(until: now + self.duration, returned: [], at: now)
      cache.root = Self.root
      body(&cache, now)
      cache.evictIfFull()
    }
  }

  // MARK: Cached answers

  func info(of file: FileID) -> (info: FileInfo, asked: Instant)? {
    guard let known = self.cache.with({ $0.description(of: file, at: $1) }), let end = known.end else { return nil }
    return (known.info, end - self.duration)
  }

  /// When a name and a description were requested; nil unless both are cached.
  func requestTimes(
    of info: FileInfo, named name: PathComponent, in directory: DirectoryReference
  ) -> (named: Instant, described: Instant)? {
    let end: Instant? = self.cache.with { cache, now in
      guard cache.answer(name, in: directory, at: now) == .file(.init(id: info.id, type: info.type)) else { return nil }
      return cache.directories[self.id(of: directory)]?.end
    }
    guard let end, let known = self.info(of: info.id), known.info == info else { return nil }
    return (end - self.duration, known.asked)
  }

  /// Notes a lookup. Returns the id for ``SharedLeaseCache/prefetch(_:_:)`` if the directory should be listed now.
  func startPrefetch(of directory: DirectoryReference, isNameCached: Bool) -> FileID? {
    let id: FileID = self.id(of: directory)
    var isOutdated: Bool = !isNameCached
    self.change { cache, now in
      cache.addLease(of: id, until: now + self.duration, at: now)
      // Renew a listing before it expires, so that the program need not wait.
      if cache.directories[id]?.isComplete == true {
        isOutdated = cache.directories[id]?.hasEnded(at: now + self.duration / 2) == true
      }
    }
    return self.cache.startsPrefetch(of: id, isOutdated: isOutdated) ? id : nil
  }

  // MARK: Answers of the domain

  func record(_ info: FileInfo, asked: Instant) {
    self.change { cache, now in
      guard !info.isStale, !cache.fences.stops(self.ticket(asked), about: .description(info.id)) else { return }
      self.store(info, asked: asked, in: &cache, at: now)
    }
  }

  /// - Parameter info: nil if the name does not exist.
  func record(_ info: FileInfo?, named name: PathComponent, in directory: DirectoryReference, asked: Instant) {
    self.change { $0.record(info, named: name, self.grant(directory, asked: asked), at: $1) }
  }

  func record(_ page: DirectoryPage, after cursor: [UInt8]?, of directory: DirectoryReference, asked: Instant) {
    if page.isStale { return }
    self.change { cache, now in
      // A listing begins a new lease, because the earlier names may be gone.
      if cursor == nil { cache.update(self.id(of: directory)) { $0.end = now } }
      cache.record(page, after: cursor, self.grant(directory, asked: asked), at: now)
    }
  }

  private func store(_ info: FileInfo, asked: Instant, in cache: inout LeaseCache, at now: Instant) {
    let directory: FileID = cache.directory(describing: info.id) ?? Self.unknownDirectory
    cache.addLease(of: directory, until: now + self.duration, at: now)
    cache.store(info, under: directory, until: asked + self.duration, at: now)
  }

  // MARK: Own changes

  /// Stores the result of a change, and ignores the answers to earlier requests.
  func recordChange(_ info: FileInfo, asked: Instant) {
    self.change { cache, now in
      // Of concurrent changes, the highest version counts. Without a description, that version is unknown.
      if cache.description(of: info.id, at: now) != nil
        || !cache.fences.stops(self.ticket(asked), about: .description(info.id))
      {
        self.store(info, asked: asked, in: &cache, at: now)
      }
      cache.fences.set(.description(info.id))
    }
  }

  /// - Parameter info: nil if the change has removed the name.
  func recordChange(of name: PathComponent, in directory: DirectoryReference, to info: FileInfo?, asked: Instant) {
    self.forget(name, in: directory)
    self.change { cache, now in
      let id: FileID = self.id(of: directory)
      cache.addLease(of: id, until: asked + self.duration, at: now)
      cache.update(id) { $0.set(name, to: info.map { .file(.init(id: $0.id, type: $0.type)) } ?? .absent) }
    }
    if let info { self.recordChange(info, asked: asked) }
  }

  func forget(_ name: PathComponent, in directory: DirectoryReference) {
    self.change { $0.end($0.beginChange(of: name, in: directory, at: $1), as: .unknown) }
  }

  func forgetDescription(of file: FileID) { self.change { $0.forget(.description(file, in: []), at: $1) } }

  func forgetContents(of directory: DirectoryReference) {
    self.change { $0.forget(.access(to: [self.id(of: directory)]), at: $1) }
  }
}
