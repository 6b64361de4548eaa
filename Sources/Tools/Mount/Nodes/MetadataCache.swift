// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
internal import Trust

/// A cache of recent answers of the domain: the files of names, and their descriptions.
///
/// Each answer expires after ``validity``, counted from the moment before its request. Changes made through this mount
/// count at once: answers to requests that were sent before such a change are ignored.
struct MetadataCache: Sendable {
  typealias Instant = ContinuousClock.Instant
  typealias EntryName = NodeTable.EntryName

  enum CachedLookup: Sendable {
    /// With the moments before the name and the description were requested.
    case file(FileInfo, named: Instant, described: Instant)
    case notFound
  }

  private struct File {
    /// Nil if unknown.
    var info: FileInfo?
    var requestTime: Instant
    /// Answers to requests before this moment are ignored.
    var earliestValidRequest: Instant
  }

  private struct Name {
    struct Target {
      var id: FileID
      var type: FileType
    }

    /// The file of the name. Nil if the name does not exist, or if `requestTime` is nil.
    var target: Target?
    /// The moment before the answer was requested. Nil if there is no valid answer, so that the domain must be asked.
    var requestTime: Instant?
    var earliestValidRequest: Instant

    var latest: Instant { max(self.requestTime ?? self.earliestValidRequest, self.earliestValidRequest) }
  }

  private struct Directory {
    var names: [PathComponent: Name] = [:]
    /// The moment before all names were requested; other names do not exist. Nil if some names may be missing.
    var completeListingTime: Instant?
    /// Answers about any name that were requested before this moment are ignored.
    var earliestValidRequest: Instant?
    var prefetch = ListingPrefetch()
  }

  /// How long an answer is valid; zero turns the cache off.
  let validity: Duration
  private let countMax: Int
  private var descriptionsByFile: [FileID: File] = [:]
  private var directories: [FUSENode: Directory] = [:]
  private var nameCount = 0
  private var earliestValidRequest: Instant?
  private var noSweepBefore: Instant?

  /// - Parameter countMax: maximum number of names and descriptions together. Beyond that, the cache is cleared.
  init(_ time: Duration, countMax: Int) {
    self.validity = time
    self.countMax = countMax
  }

  /// Approximate size in memory.
  var byteCount: Int { self.count * Self.entryByteCount }

  private var count: Int { self.descriptionsByFile.count + self.nameCount + self.directories.count }

  static let entryByteCount = 512

  private var isEnabled: Bool { self.validity > .zero }

  private func isValid(_ asked: Instant?, _ now: Instant) -> Bool { asked.map { now - $0 < self.validity } ?? false }

  // MARK: Cached answers

  func info(of file: FileID, at now: Instant) -> (info: FileInfo, asked: Instant)? {
    guard let known = self.descriptionsByFile[file], let info = known.info, self.isValid(known.requestTime, now) else {
      return nil
    }
    return (info, known.requestTime)
  }

  /// The file of a name; nil if the domain must be asked.
  func answer(_ place: EntryName, at now: Instant) -> CachedLookup? {
    guard let directory = self.directories[place.directory] else { return nil }
    guard let name = directory.names[place.name] else {
      return self.isValid(directory.completeListingTime, now) ? .notFound : nil
    }
    guard let named = name.requestTime, self.isValid(named, now) else { return nil }
    guard let target = name.target else { return .notFound }
    return self.info(of: target.id, at: now).map { .file($0.info, named: named, described: $0.asked) }
  }

  /// All names of a directory, if they are known, with their known descriptions.
  func entries(of directory: FUSENode, at now: Instant) -> [DirectoryEntry]? {
    guard let directory = self.directories[directory], self.isValid(directory.completeListingTime, now) else {
      return nil
    }
    var entries: [DirectoryEntry] = []
    entries.reserveCapacity(directory.names.count)
    for (name, known) in directory.names {
      guard self.isValid(known.requestTime, now) else { return nil }
      guard let target = known.target else { continue }
      entries.append(
        DirectoryEntry(
          name: name.description, id: target.id, type: target.type, info: self.info(of: target.id, at: now)?.info))
    }
    return entries
  }

  // MARK: Answers of the domain

  /// - Parameter asked: the moment before the request.
  mutating func recordInfo(_ info: FileInfo, asked: Instant, at now: Instant) {
    guard self.isEnabled, !info.isStale, asked >= self.earliestValidRequest ?? asked, self.isValid(asked, now) else {
      return
    }
    var file = File(info: info, requestTime: asked, earliestValidRequest: asked)
    if let known = self.descriptionsByFile[info.id] {
      // Answers can arrive out of order.
      guard asked >= known.earliestValidRequest, info.version >= known.info?.version ?? 0 else { return }
      if info.version == known.info?.version { file.requestTime = max(asked, known.requestTime) }
      file.earliestValidRequest = known.earliestValidRequest
    }
    self.descriptionsByFile[info.id] = file
    self.sweepOrClearAll(at: now)
  }

  /// Stores that a name leads to a file, or does not exist.
  mutating func recordLookup(_ info: FileInfo?, at place: EntryName, asked: Instant, now: Instant) {
    self.recordLookup(info.map { Name.Target(id: $0.id, type: $0.type) }, at: place, asked: asked, now: now)
    if let info { self.recordInfo(info, asked: asked, at: now) }
  }

  private mutating func recordLookup(_ target: Name.Target?, at place: EntryName, asked: Instant, now: Instant) {
    guard self.isEnabled, asked >= self.earliestValidRequest ?? asked, self.isValid(asked, now) else { return }
    // Change the dictionary in place. A copy of the directory would be duplicated for each new name.
    if let fence = self.directories[place.directory]?.earliestValidRequest, asked < fence { return }
    if let whole = self.directories[place.directory]?.completeListingTime, asked < whole { return }
    let known = self.directories[place.directory]?.names[place.name]
    if let known, asked < known.latest { return }
    self.put(
      Name(target: target, requestTime: asked, earliestValidRequest: known?.earliestValidRequest ?? asked), at: place)
    self.sweepOrClearAll(at: now)
  }

  mutating func recordListedEntries(_ entries: [DirectoryEntry], in directory: FUSENode, asked: Instant, now: Instant) {
    guard self.isEnabled else { return }
    for entry in entries {
      guard let name = try? PathComponent(entry.name) else { continue }
      self.recordLookup(
        Name.Target(id: entry.id, type: entry.type), at: EntryName(directory, name), asked: asked, now: now)
      if let info = entry.info { self.recordInfo(info, asked: asked, at: now) }
    }
  }

  /// Notes that all pages of a directory were listed.
  ///
  /// - Parameter asked: the moment before the first page was requested.
  mutating func recordCompleteListing(of directory: FUSENode, asked: Instant, now: Instant) {
    guard self.isEnabled, asked >= self.earliestValidRequest ?? asked, self.isValid(asked, now) else { return }
    var known = self.directories[directory] ?? Directory()
    guard asked >= known.completeListingTime ?? asked, asked >= known.earliestValidRequest ?? asked else { return }
    self.nameCount -= known.names.count
    // Keep only names that were listed, looked up or changed since the listing began.
    known.names = known.names.filter { $0.value.latest >= asked }
    self.nameCount += known.names.count
    known.completeListingTime = asked
    self.directories[directory] = known
  }

  // MARK: Changes through this mount

  /// Stores the description of a file after a change.
  ///
  /// - Parameter asked: the moment before the change was requested.
  mutating func recordChange(_ info: FileInfo, asked: Instant, at now: Instant) {
    guard self.isEnabled else { return }
    var file = File(info: info, requestTime: asked, earliestValidRequest: now)
    if let known = self.descriptionsByFile[info.id] {
      // The answers to concurrent changes can arrive out of order.
      if let present = known.info, present.version > info.version {
        (file.info, file.requestTime) = (present, known.requestTime)
      } else if known.info == nil, asked < known.earliestValidRequest {
        file.info = nil
      }
    }
    // The cache was cleared since the request, and a later change may have been forgotten.
    if asked < self.earliestValidRequest ?? asked { file.info = nil }
    self.descriptionsByFile[info.id] = file
    self.sweepOrClearAll(at: now)
  }

  /// Stores that a name leads to a file after a change, or does not exist any more.
  ///
  /// - Parameter asked: the moment before the change was requested.
  mutating func recordChange(_ place: EntryName, to info: FileInfo?, asked: Instant, at now: Instant) {
    guard self.isEnabled else { return }
    self.put(
      Name(target: info.map { Name.Target(id: $0.id, type: $0.type) }, requestTime: asked, earliestValidRequest: now),
      at: place)
    if let info { self.recordChange(info, asked: asked, at: now) }
    self.sweepOrClearAll(at: now)
  }

  /// Forgets a name after an unknown change, so that the domain is asked for it.
  mutating func forget(_ place: EntryName, at now: Instant) {
    guard self.isEnabled else { return }
    self.put(Name(target: nil, requestTime: nil, earliestValidRequest: now), at: place)
    self.sweepOrClearAll(at: now)
  }

  /// Forgets the description of the file that a name leads to, if known. The name itself stays.
  mutating func forgetDescription(ofFileAt place: EntryName, now: Instant) {
    if let target = self.directories[place.directory]?.names[place.name]?.target {
      self.forgetDescription(of: target.id, at: now)
    }
  }

  /// Forgets the description of a file, so that the domain is asked for it.
  mutating func forgetDescription(of file: FileID, at now: Instant) {
    guard self.isEnabled else { return }
    self.descriptionsByFile[file] = File(info: nil, requestTime: now, earliestValidRequest: now)
    self.sweepOrClearAll(at: now)
  }

  /// Forgets all names of a directory.
  mutating func forgetNames(of directory: FUSENode, at now: Instant) {
    guard self.isEnabled else { return }
    var known = self.directories[directory] ?? Directory()
    self.nameCount -= known.names.count
    (known.names, known.completeListingTime, known.earliestValidRequest) = ([:], nil, now)
    self.directories[directory] = known
  }

  private mutating func put(_ name: Name, at place: EntryName) {
    if self.directories[place.directory, default: Directory()].names.updateValue(name, forKey: place.name) == nil {
      self.nameCount += 1
    }
  }

  // MARK: Memory

  /// Removes expired entries from time to time, and everything if the cache is too large.
  private mutating func sweepOrClearAll(at now: Instant) {
    if self.count > self.countMax {
      (self.descriptionsByFile, self.nameCount, self.earliestValidRequest) = ([:], 0, now)
      self.directories = self.directories.compactMapValues { directory in
        directory.prefetch.isIdle(at: now) ? nil : Directory(prefetch: directory.prefetch)
      }
    }
    guard now >= self.noSweepBefore ?? now else { return }
    self.noSweepBefore = now + max(self.validity, .seconds(1))
    self.descriptionsByFile = self.descriptionsByFile.filter {
      self.isValid(max($0.value.requestTime, $0.value.earliestValidRequest), now)
    }
    self.nameCount = 0
    for (node, var directory) in self.directories {
      directory.names = directory.names.filter { self.isValid($0.value.latest, now) }
      let isUsed =
        !directory.names.isEmpty || self.isValid(directory.completeListingTime, now)
        || self.isValid(directory.earliestValidRequest, now)
        || !directory.prefetch.isIdle(at: now)
      self.directories[node] = isUsed ? directory : nil
      self.nameCount += directory.names.count
    }
  }

  // MARK: Listing ahead

  /// Notes that a program looks up a name. Returns whether to list the whole directory now.
  ///
  /// - Parameters:
  ///   - parent: the parent directory.
  ///   - isKnown: whether the cache has the answer.
  mutating func startsPrefetch(in node: FUSENode, below parent: FUSENode?, isKnown: Bool, at now: Instant) -> Bool {
    guard self.isEnabled else { return false }
    let isWalk = parent.flatMap { self.directories[$0]?.prefetch.isTreeWalk(at: now) } ?? false
    let whole = self.directories[node]?.completeListingTime
    // Renew the listing before it expires, so that the program need not wait.
    let isOutdated = self.isValid(whole, now) ? !self.isValid(whole, now + self.validity / 2) : !isKnown
    let begins = self.directories[node, default: Directory()].prefetch.startsPrefetch(
      isOutdated: isOutdated, isWalk: isWalk, at: now)
    if begins, let parent { self.directories[parent, default: Directory()].prefetch.recordSubdirectoryListing(at: now) }
    return begins
  }

  /// Counts the names of a page. Returns whether to request the next page.
  mutating func continuesPrefetch(in node: FUSENode, after count: Int) -> Bool {
    // Each name also has a description in the cache.
    let countMax = self.countMax / 2
    return self.directories[node]?.prefetch.continuesPrefetch(after: count, countMax: countMax) ?? false
  }

  mutating func recordPrefetchEnd(of node: FUSENode, isWhole: Bool, at now: Instant) {
    self.directories[node]?.prefetch.recordPrefetchEnd(isWhole: isWhole, at: now)
  }
}
