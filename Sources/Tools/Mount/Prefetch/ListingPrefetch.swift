// SPDX-License-Identifier: Apache-2.0

/// Decides when to list a whole directory, because programs look up its names one by one.
///
/// A single lookup does not start a listing. A directory that is too large to be listed in time costs few requests, and
/// is then left alone for a while.
struct ListingPrefetch: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// Lookups with shorter pauses belong together.
  static let relatedLookupIntervalMax = Duration.seconds(1)
  /// How long a directory is left alone after an incomplete listing.
  static let retryDelay = Duration.seconds(10)
  /// Number of names that may be listed for each lookup, because the program may continue with all of them.
  static let prefetchedNamesPerLookup = 1_000
  /// Listing this many names costs about as much as one lookup. So a listing is repeated only after one lookup for each
  /// 32 names that it had.
  static let relistedNamesPerLookup = 32

  private var relatedLookupCount = 0
  /// Number of lookups since the last listing began.
  private var lookupCountSinceListing = 0
  private var lastLookup: Instant?
  /// Number of names in the last listing.
  private var listedNameCount = 0
  private var isPrefetching = false
  private var retryAfter: Instant?
  /// Number of subdirectories that were recently listed for programs.
  private var listedSubdirectoryCount = 0
  private var lastSubdirectoryListing: Instant?

  /// Whether a program goes from one subdirectory to the next. Then the first lookup in a subdirectory starts a listing
  /// of it.
  func isTreeWalk(at now: Instant) -> Bool {
    self.listedSubdirectoryCount > 1 && Self.isWithinRelatedInterval(self.lastSubdirectoryListing, now)
  }

  /// Whether no listing runs, and nothing here is recent enough to matter. Then this value can be dropped.
  func isIdle(at now: Instant) -> Bool {
    !self.isPrefetching && !Self.isWithinRelatedInterval(self.lastLookup, now)
      && !Self.isWithinRelatedInterval(self.lastSubdirectoryListing, now)
      && now >= self.retryAfter ?? now
  }

  private static func isWithinRelatedInterval(_ last: Instant?, _ now: Instant) -> Bool {
    last.map { now - $0 < Self.relatedLookupIntervalMax } ?? false
  }

  /// Notes that a program looks up a name. Returns whether to list until ``recordPrefetchEnd(isWhole:at:)``.
  ///
  /// - Parameter isOutdated: whether a listing would provide new data.
  mutating func startsPrefetch(isOutdated: Bool, isWalk: Bool, at now: Instant) -> Bool {
    if !Self.isWithinRelatedInterval(self.lastLookup, now) {
      self.relatedLookupCount = 0
      if !self.isPrefetching { self.listedNameCount = 0 }
    }
    self.relatedLookupCount += 1
    self.lookupCountSinceListing += 1
    self.lastLookup = now
    guard isOutdated, !self.isPrefetching, now >= self.retryAfter ?? now else { return false }
    guard self.relatedLookupCount >= (isWalk ? 1 : 2),
      self.lookupCountSinceListing >= self.listedNameCount / Self.relistedNamesPerLookup
    else {
      return false
    }
    (self.isPrefetching, self.listedNameCount, self.lookupCountSinceListing) = (true, 0, 0)
    return true
  }

  mutating func recordSubdirectoryListing(at now: Instant) {
    if !Self.isWithinRelatedInterval(self.lastSubdirectoryListing, now) { self.listedSubdirectoryCount = 0 }
    self.listedSubdirectoryCount += 1
    self.lastSubdirectoryListing = now
  }

  /// Counts the names of a page. Returns whether to request the next page.
  mutating func continuesPrefetch(after count: Int, countMax: Int) -> Bool {
    self.listedNameCount += count
    return self.listedNameCount <= min(self.relatedLookupCount * Self.prefetchedNamesPerLookup, countMax)
  }

  mutating func recordPrefetchEnd(isWhole: Bool, at now: Instant) {
    self.isPrefetching = false
    if isWhole { return }
    (self.listedNameCount, self.retryAfter) = (0, now + Self.retryDelay)
  }
}
