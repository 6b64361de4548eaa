// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// The names and descriptions that a mount may use without asking, because leases cover them. It performs no I/O.
struct LeaseCache: Sendable {
  typealias Instant = ContinuousClock.Instant
  typealias Ticket = LeaseFences.Ticket

  /// A description, and the directory whose lease covers it.
  struct Description: Sendable {
    let info: FileInfo
    let directory: FileID
    /// When it expires; nil if it lasts until the leader recalls it.
    let end: Instant?

    func hasEnded(at now: Instant) -> Bool { self.end.map { $0 <= now } ?? false }
  }

  /// The approximate memory for one name or description.
  static let entryByteCount: Int = 512
  /// A lease is returned after this time without use.
  static let idleTime = Duration.seconds(60)
  /// A lease that only delays other clients is returned earlier: after this many recalls, and this time without use.
  /// The time exceeds a lease duration, so that the kernel has nothing cached from the directory.
  static let uselessLease = (recallCount: 16, idleTime: Duration.seconds(6))
  /// The stream ends after this time without use, once all leases are returned.
  static let streamIdleTime = Duration.seconds(10)
  private static let pauseAfterOwnChange: Duration = .milliseconds(200)
  private static let fencePeriod = Duration.seconds(10)
  /// The most directories to return with one renewal.
  private static let returnedCountMax = 4_096

  /// The most names and descriptions together. Beyond that, the cache evicts directories.
  let countMax: Int
  private var random: any RandomNumberGenerator & Sendable
  /// Until when the leases last; nil without a stream.
  private(set) var expiry: Instant?
  private(set) var directories: [FileID: LeasedDirectory] = [:]
  /// The directory at the mounted path, while a lease covers that path.
  var root: FileID?
  var fences = LeaseFences()
  private var descriptions: [FileID: Description] = [:]
  /// Directories that were returned, until the leader has answered.
  private(set) var returning: Set<FileID> = []
  private(set) var count = 0
  /// When this mount has changed files, for the last seconds.
  var ownChangeTimes: [FileID: Instant] = [:]
  private var lastUse: Instant?
  private var fencePeriodStart: Instant?

  /// - Parameter random: chooses the directories to evict.
  init(countMax: Int, random: any RandomNumberGenerator & Sendable) {
    (self.countMax, self.random) = (countMax, random)
  }

  /// The number of names and descriptions that one eviction makes room for.
  private var evictedCount: Int { self.countMax / 8 }

  /// The number of names and descriptions that prefetching may count on. A full cache makes this room by evicting.
  var availableCount: Int { max(self.countMax - self.count, self.evictedCount) }

  /// Approximate size in memory.
  var byteCount: Int { (self.count + self.directories.count) * Self.entryByteCount }

  func id(of reference: DirectoryReference) -> FileID? {
    switch reference {
    case .root: self.root
    case .id(let id): id
    }
  }

  /// Changes a leased directory. Returns nil if it has no lease.
  @discardableResult
  mutating func update<Value>(_ id: FileID, _ change: (inout LeasedDirectory) -> Value) -> Value? {
    guard let index = self.directories.index(forKey: id) else { return nil }
    let former = self.directories.values[index].count
    let value = change(&self.directories.values[index])
    self.count += self.directories.values[index].count - former
    return value
  }

  // MARK: Answers

  private func isValid(at now: Instant) -> Bool {
    self.expiry.map { now < $0 } ?? false
  }

  mutating func noteUse(of directory: FileID?, at now: Instant) {
    self.lastUse = now
    if let directory { self.update(directory) { $0.noteUse(at: now) } }
  }

  /// A description for a guess, which must not prolong the lease.
  func descriptionWithoutUse(of file: FileID, at now: Instant) -> Description? {
    guard self.isValid(at: now), let description = self.descriptions[file], !description.hasEnded(at: now) else {
      return nil
    }
    return description
  }

  mutating func description(of file: FileID, at now: Instant) -> Description? {
    guard let description = self.descriptionWithoutUse(of: file, at: now) else { return nil }
    self.noteUse(of: description.directory, at: now)
    return description
  }

  /// Nil if the domain must be asked.
  mutating func answer(
    _ name: PathComponent, in reference: DirectoryReference, at now: Instant
  ) -> LeasedDirectory.Answer? {
    guard self.isValid(at: now), let id = self.id(of: reference) else { return nil }
    self.lastUse = now
    // Reading through the subscript would copy the directory.
    return self.update(id) { directory in
      directory.noteUse(at: now)
      return directory.hasEnded(at: now) ? nil : directory.answer(name)
    } ?? nil
  }

  /// All entries of a directory, with the cached descriptions; nil if the domain must be asked.
  mutating func entries(of reference: DirectoryReference, at now: Instant) -> [DirectoryEntry]? {
    guard self.isValid(at: now), let id = self.id(of: reference), self.directories[id]?.knowsAllNames == true,
      self.directories[id]?.hasEnded(at: now) == false
    else {
      return nil
    }
    self.noteUse(of: id, at: now)
    return self.directories[id]?.files.map {
      DirectoryEntry(
        name: $0.key.description, id: $0.value.id, type: $0.value.type, info: self.descriptions[$0.value.id]?.info)
    }
  }

  /// The directory whose lease covers the description of a file, even if that has expired.
  func directory(describing file: FileID) -> FileID? { self.descriptions[file]?.directory }

  /// Whether this mount has just changed a file. A copy in the kernel would delay the next change.
  func isChanging(_ file: FileID, at now: Instant) -> Bool {
    self.ownChangeTimes[file].map { now - $0 < Self.pauseAfterOwnChange } ?? false
  }

  // MARK: Storing

  mutating func addLease(of directory: FileID, until end: Instant? = nil, at now: Instant) {
    if self.directories[directory] == nil { self.directories[directory] = LeasedDirectory(at: now) }
    if let end { self.update(directory) { $0.limit(to: end, at: now) } }
    self.noteUse(of: directory, at: now)
  }

  mutating func store(_ info: FileInfo, under directory: FileID, until end: Instant? = nil, at now: Instant) {
    // Without recalls, an older answer can follow a newer one.
    if end != nil, let known = self.description(of: info.id, at: now), known.info.version > info.version { return }
    let description: Description = Description(info: info, directory: directory, end: end)
    if let former = self.descriptions.updateValue(description, forKey: info.id) {
      if former.directory == directory { return }
      self.update(former.directory) { _ = $0.describedFiles.remove(info.id) }
    }
    self.update(directory) { _ = $0.describedFiles.insert(info.id) }
  }

  /// Evicts the contents of random directories if the cache is over its limit. Their leases continue.
  ///
  /// A directory goes as a whole, because a name that is missing from a complete listing would look absent. The choice
  /// is random, because a repeated walk of a large tree needs the oldest directory next.
  mutating func evictIfFull() {
    guard self.count > self.countMax else { return }
    // Sort them, so that the choice depends only on the random numbers.
    let candidates: [FileID] = self.directories.compactMap { $0.value.count > 0 ? $0.key : nil }.sorted()
    for id in candidates.shuffled(using: &self.random) {
      if self.count <= self.countMax - self.evictedCount { break }
      self.removeContents(of: id)
    }
  }

  // MARK: Recalls

  mutating func forget(_ recall: LeaseRecall, at now: Instant) {
    switch recall {
    case .description(let file, let directories):
      self.fences.set(.description(file))
      self.removeDescription(of: file)
      for id in directories { self.update(id) { $0.recallCount += 1 } }
    case .names(let file, let directories):
      self.fences.set(.names(file))
      for id in directories {
        self.update(id) {
          $0.forgetNames(of: file)
          $0.lastRecallOfNames = now
        }
      }
    case .absentNames(let directories):
      for id in directories {
        self.fences.set(.absentNames(id))
        self.update(id) { $0.forgetAbsentNames() }
      }
    case .access(let directories), .paths(let directories):
      for id in directories {
        self.forgetContents(of: id)
        self.update(id) { $0.usableSince = nil }
      }
    case .allDescriptions, .everything:
      self.fences.setForEverything()
      self.forgetAllContents()
    }
  }

  @discardableResult
  mutating func removeDescription(of file: FileID) -> Description? {
    guard let former = self.descriptions.removeValue(forKey: file) else { return nil }
    self.update(former.directory) { _ = $0.describedFiles.remove(file) }
    return former
  }

  /// Frees the memory of leases that have ended by time.
  private mutating func removeEnded(at now: Instant) {
    for (id, directory) in self.directories where directory.end != nil {
      for file in directory.describedFiles where self.descriptions[file]?.hasEnded(at: now) == true {
        self.removeDescription(of: file)
      }
      guard directory.hasEnded(at: now), directory.prefetch.isIdle(at: now),
        self.directories[id]?.describedFiles.isEmpty == true
      else { continue }
      self.count -= self.directories.removeValue(forKey: id)?.count ?? 0
    }
  }

  private mutating func forgetContents(of id: FileID) {
    self.fences.set(.directory(id))
    self.removeContents(of: id)
  }

  private mutating func removeContents(of id: FileID) {
    for file in self.directories[id]?.describedFiles ?? [] { self.descriptions[file] = nil }
    self.update(id) { $0.forgetContents() }
  }

  private mutating func forgetAllContents() {
    for index in self.directories.indices { self.directories.values[index].forgetContents() }
    (self.descriptions, self.count) = ([:], 0)
  }

  // MARK: The stream

  mutating func renew(until expiry: Instant, returned: [FileID], at now: Instant) {
    if self.expiry == nil { self.fences.setForEverything() }
    self.expiry = expiry
    self.ownChangeTimes = self.ownChangeTimes.filter { self.isChanging($0.key, at: now) }
    for id in returned {
      self.returning.remove(id)
      self.fences.set(.directory(id))
    }
    guard now - (self.fencePeriodStart ?? now - Self.fencePeriod) >= Self.fencePeriod else { return }
    self.fences.beginPeriod()
    self.fencePeriodStart = now
    self.removeEnded(at: now)
  }

  mutating func loseLeases() {
    self.fences.setForEverything()
    (self.expiry, self.root, self.directories, self.descriptions, self.returning) = (nil, nil, [:], [:], [])
    self.count = 0
  }

  /// Forgets the directories that are no longer used, and returns them.
  mutating func takeUnusedDirectories(at now: Instant) -> [FileID] {
    let unused = Array(
      self.directories.lazy.filter { _, directory in
        let isUseless = directory.recallCount >= Self.uselessLease.recallCount
        return now - directory.lastUse >= (isUseless ? Self.uselessLease.idleTime : Self.idleTime)
      }.map(\.key).prefix(Self.returnedCountMax))
    for id in unused {
      self.forgetContents(of: id)
      self.directories[id] = nil
      self.returning.insert(id)
      if self.root == id { self.root = nil }
    }
    return unused
  }

  func isIdle(at now: Instant) -> Bool {
    self.directories.isEmpty && self.lastUse.map { now - $0 >= Self.streamIdleTime } ?? true
  }
}
