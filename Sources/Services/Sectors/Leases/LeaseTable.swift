// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Trust

/// The leases that the leader of one term has granted or inherited. It decides on grants and recalls, and performs no
/// I/O: the caller must carry out ``takeEffects()`` in order after each call.
struct LeaseTable: Sendable {
  typealias Instant = ContinuousClock.Instant
  /// Identifies one stream of a holder.
  typealias StreamNumber = UInt64

  enum Effect: Hashable, Sendable {
    case send(LeaseRecall, StreamNumber)
    case close(StreamNumber)
    /// A recall was confirmed, or the lease has expired.
    case settle(recall: UInt64)
    /// Store a holder's summary, or remove it. Report the result of a summary with ``noteStored(_:of:succeeded:)``.
    case store(LeaseSummary?, LeaseHolderID)
  }

  struct Holder: Sendable {
    /// Nil for an inherited holder, until it opens a stream.
    var principal: TreePath?
    var stream: StreamNumber?
    var expiry: Instant
    /// Whether this leader has renewed the holder's leases.
    var wasRenewed = false
    /// For each leased directory: itself, the directories above it, and the principal's credential.
    var paths: [InodeNumber: [InodeNumber]] = [:]
    /// For each leased directory that the holder may only pass: the inodes that the lease covers. Recalls of other ones
    /// would reveal hidden files.
    var filters: [InodeNumber: Set<InodeNumber>] = [:]
    /// When leases end that the holder has stopped using. Until then, its kernel may have names from them.
    var leaseEnds: [InodeNumber: Instant] = [:]
    /// The summary that was last written to the log, and the bits that are known to be durable.
    var proposed = LeaseSummary()
    var stored = LeaseSummary()
    var hasFact = false
    var unfinishedWriteCount = 0
    /// Whether leases were returned since the summary was last made anew.
    var hasReturnedLeases = false
    /// The unconfirmed recalls of all data from an earlier leader. Only the summary describes that data.
    var recallOfAllDescriptions: UInt64?
    var recallOfAllNames: UInt64?
    var unconfirmed: Set<UInt64> = []

    var hasUnknownData: Bool { self.recallOfAllDescriptions != nil || self.recallOfAllNames != nil }
  }

  struct UnconfirmedRecall: Sendable {
    let recall: LeaseRecall
    let holder: LeaseHolderID
    /// Nil for a recall of all data.
    let subject: CachedDataChange.Subject?
    let issued: Instant
    /// When the holder stops using the data, even if it never gets the recall. Later renewals do not move this time,
    /// because the holder gets their answers after the recall.
    let deadline: Instant
  }

  struct Penalty: Hashable, Sendable {
    let principal: TreePath
    let directory: InodeNumber
  }

  let term: UInt64
  var holders: [LeaseHolderID: Holder] = [:]
  var holdersByDirectory: [InodeNumber: Set<LeaseHolderID>] = [:]
  var holdersWithUnknownData: Set<LeaseHolderID> = []
  var leaseCount = 0
  var recalls: [UInt64: UnconfirmedRecall] = [:]
  var recallsBySubject: [CachedDataChange.Subject: Set<UInt64>] = [:]
  /// Inodes that holders have moved to another directory, and until when their kernels may have cached the new names.
  var movedInodes: [InodeNumber: [LeaseHolderID: Instant]] = [:]
  var recentChanges = RecentChanges()
  /// The number of unfinished commits that began without any holder, and are not in ``recentChanges``.
  var unrecordedChangeCount = 0
  var lastUnrecordedChangeEnd: Instant?
  /// When each penalty ends.
  var penalties: [Penalty: Instant] = [:]
  var effects: [Effect] = []
  private var lastRecallNumber: UInt64 = 0

  /// - Parameter summaries: the holders of earlier leaders. Each may use its leases for one more lease duration.
  init(term: UInt64, inheriting summaries: [LeaseHolderID: LeaseSummary], at now: Instant) {
    self.term = term
    for (id, summary) in summaries {
      self.holders[id] = Holder(expiry: now + LeaseLimits.duration, proposed: summary, stored: summary, hasFact: true)
      self.recallEverything(from: id, at: now)
    }
  }

  mutating func takeEffects() -> [Effect] {
    defer { self.effects = [] }
    return self.effects
  }

  /// Whether any client may still answer from its cache.
  func hasLeases(at now: Instant) -> Bool { self.holders.values.contains { $0.hasFact && $0.expiry > now } }

  // MARK: Streams

  /// Gives a holder a new stream, and closes its former one. The leases of that stream are no longer renewed.
  mutating func attach(
    _ id: LeaseHolderID, of principal: TreePath, to stream: StreamNumber, at now: Instant
  ) throws(SectorError) {
    if self.holders[id] == nil {
      guard self.holders.count < LeaseLimits.holdersMax else {
        throw .limitReached("lease holders", limit: LeaseLimits.holdersMax)
      }
      guard
        self.holders.count < LeaseLimits.holdersPerPrincipalMax
          || self.holders.values.count(where: { $0.principal == principal }) < LeaseLimits.holdersPerPrincipalMax
      else {
        throw .limitReached("lease holders of a user", limit: LeaseLimits.holdersPerPrincipalMax)
      }
      self.holders[id] = Holder(expiry: now + LeaseLimits.duration)
    }
    self.closeStream(of: id)
    self.stopRenewing(self.holders[id].map { Array($0.paths.keys) } ?? [], of: id)
    self.holders[id]?.principal = principal
    self.holders[id]?.stream = stream
    for number in self.holders[id]?.unconfirmed.sorted() ?? [] {
      if let recall = self.recalls[number]?.recall { self.effects.append(.send(recall, stream)) }
    }
  }

  /// Notes that a stream has ended. The holder may not know that, so its leases stay until they expire.
  mutating func detach(_ id: LeaseHolderID, from stream: StreamNumber) {
    guard self.holders[id]?.stream == stream else { return }
    self.closeStream(of: id)
  }

  /// Returns false if the stream is no longer the holder's.
  mutating func renew(_ id: LeaseHolderID, over stream: StreamNumber, at now: Instant) -> Bool {
    guard self.holders[id]?.stream == stream else { return false }
    self.holders[id]?.expiry = now + LeaseLimits.duration
    self.holders[id]?.wasRenewed = true
    return true
  }

  mutating func confirm(_ numbers: [UInt64], by id: LeaseHolderID, over stream: StreamNumber, at now: Instant) {
    guard self.holders[id]?.stream == stream else { return }
    for number in numbers {
      guard let confirmed = self.recalls[number], confirmed.holder == id else { continue }
      self.settle(number)
      guard now - confirmed.issued > LeaseLimits.confirmationTimeMax else { continue }
      self.penalize(confirmed, at: now)
      let renewed = confirmed.recall.directories.filter { self.holders[id]?.leaseEnds[$0] == nil }
      guard let first = renewed.first else { continue }
      self.recall(.data(.access, of: first), of: .init(.access, of: first), in: renewed, from: id, at: now)
      self.stopRenewing(renewed, of: id)
    }
  }

  private mutating func penalize(_ late: UnconfirmedRecall, at now: Instant) {
    guard let principal = self.holders[late.holder]?.principal, self.penalties.count < LeaseLimits.leasesMax else {
      return
    }
    for directory in late.recall.directories {
      self.penalties[Penalty(principal: principal, directory: directory)] = now + LeaseLimits.penalty
    }
  }

  /// Lets leases end at the holder's present expiry, unless they are granted again.
  mutating func stopRenewing(_ directories: [InodeNumber], of id: LeaseHolderID) {
    guard let expiry = self.holders[id]?.expiry else { return }
    for directory in directories
    where self.holders[id]?.paths[directory] != nil && self.holders[id]?.leaseEnds[directory] == nil {
      self.holders[id]?.leaseEnds[directory] = expiry
    }
  }

  mutating func takeBack(_ directories: [InodeNumber], from id: LeaseHolderID, over stream: StreamNumber) {
    guard self.holders[id]?.stream == stream else { return }
    for directory in directories { self.removeLease(of: directory, from: id) }
  }

  /// Removes a holder that has forgotten all data.
  mutating func release(_ id: LeaseHolderID, over stream: StreamNumber) {
    if self.holders[id]?.stream == stream { self.remove(id) }
  }

  private mutating func closeStream(of id: LeaseHolderID) {
    guard let stream = self.holders[id]?.stream else { return }
    self.holders[id]?.stream = nil
    self.effects.append(.close(stream))
  }

  private mutating func remove(_ id: LeaseHolderID) {
    guard let holder = self.holders[id] else { return }
    self.closeStream(of: id)
    for number in holder.unconfirmed { self.settle(number) }
    for directory in holder.paths.keys { self.removeLease(of: directory, from: id) }
    if holder.hasFact { self.effects.append(.store(nil, id)) }
    self.holders[id] = nil
  }

  private mutating func removeLease(of directory: InodeNumber, from id: LeaseHolderID) {
    guard self.holders[id]?.paths.removeValue(forKey: directory) != nil else { return }
    self.holders[id]?.leaseEnds[directory] = nil
    self.holders[id]?.filters[directory] = nil
    self.holders[id]?.hasReturnedLeases = true
    self.leaseCount -= 1
    self.holdersByDirectory[directory]?.remove(id)
    if self.holdersByDirectory[directory]?.isEmpty == true { self.holdersByDirectory[directory] = nil }
  }

  // MARK: Recalls

  /// Sends a recall, or keeps it for the holder's next stream. Returns its number.
  @discardableResult
  mutating func recall(
    _ kind: LeaseRecall.Kind, of subject: CachedDataChange.Subject? = nil, in directories: [InodeNumber] = [],
    from id: LeaseHolderID, at now: Instant
  ) -> UInt64? {
    guard let expiry = self.holders[id]?.expiry else { return nil }
    self.lastRecallNumber += 1
    let recall = LeaseRecall(number: self.lastRecallNumber, kind: kind, directories: directories)
    self.recalls[recall.number] = UnconfirmedRecall(
      recall: recall, holder: id, subject: subject, issued: now, deadline: expiry)
    self.holders[id]?.unconfirmed.insert(recall.number)
    if let subject { self.recallsBySubject[subject, default: []].insert(recall.number) }
    if let stream = self.holders[id]?.stream { self.effects.append(.send(recall, stream)) }
    return recall.number
  }

  /// Names have a recall of their own, because a mount may be unable to drop them until its present change has ended.
  private mutating func recallEverything(from id: LeaseHolderID, at now: Instant) {
    let (descriptions, names) = (
      self.recall(.allDescriptions, from: id, at: now), self.recall(.allNames, from: id, at: now)
    )
    self.holders[id]?.recallOfAllDescriptions = descriptions
    self.holders[id]?.recallOfAllNames = names
    self.holdersWithUnknownData.insert(id)
    self.holders[id]?.hasReturnedLeases = true
  }

  private mutating func settle(_ number: UInt64) {
    guard let settled = self.recalls.removeValue(forKey: number) else { return }
    let id = settled.holder
    self.holders[id]?.unconfirmed.remove(number)
    self.effects.append(.settle(recall: number))
    if let subject = settled.subject {
      self.recallsBySubject[subject]?.remove(number)
      if self.recallsBySubject[subject]?.isEmpty == true { self.recallsBySubject[subject] = nil }
      return
    }
    if self.holders[id]?.recallOfAllDescriptions == number { self.holders[id]?.recallOfAllDescriptions = nil }
    if self.holders[id]?.recallOfAllNames == number { self.holders[id]?.recallOfAllNames = nil }
    if self.holders[id]?.hasUnknownData != true { self.holdersWithUnknownData.remove(id) }
  }

  // MARK: Time

  /// Ends recalls and holders whose time is over. Call this every second, and at the deadlines of awaited recalls.
  mutating func removeExpired(at now: Instant) {
    for (number, late) in self.recalls where late.deadline <= now {
      self.penalize(late, at: now)
      // The holder may have renewed its other leases, so they stay.
      self.closeStream(of: late.holder)
      self.settle(number)
    }
    for (id, holder) in self.holders where holder.expiry <= now { self.remove(id) }
  }

  /// Frees memory, and removes returned leases from the stored summaries. Call this every second.
  mutating func compact(at now: Instant) {
    self.recentChanges.forgetChanges(before: now - LeaseLimits.readDurationMax - LeaseLimits.quietTime)
    self.penalties = self.penalties.filter { $0.value > now }
    self.movedInodes = self.movedInodes.mapValues { $0.filter { $0.value > now } }.filter { !$0.value.isEmpty }
    for (id, holder) in self.holders {
      for (directory, end) in holder.leaseEnds where end <= now { self.removeLease(of: directory, from: id) }
    }
    let movers = Set(self.movedInodes.values.lazy.flatMap(\.keys))
    for (id, holder) in self.holders
    where holder.hasReturnedLeases && holder.unfinishedWriteCount == 0 && !holder.hasUnknownData && !movers.contains(id)
    {
      var summary = LeaseSummary()
      for (directory, path) in holder.paths { summary.insert(directory, path: path) }
      self.holders[id]?.hasReturnedLeases = false
      guard summary != holder.proposed else { continue }
      // The summary in the store contains the remaining leases only if its last write has succeeded.
      self.holders[id]?.stored = holder.stored == holder.proposed ? summary : LeaseSummary()
      self.store(summary, of: id)
    }
  }

  // MARK: Summaries

  mutating func store(_ summary: LeaseSummary, of id: LeaseHolderID) {
    self.holders[id]?.proposed = summary
    self.holders[id]?.hasFact = true
    self.holders[id]?.unfinishedWriteCount += 1
    self.effects.append(.store(summary, id))
  }

  mutating func noteStored(_ summary: LeaseSummary, of id: LeaseHolderID, succeeded: Bool) {
    self.holders[id]?.unfinishedWriteCount -= 1
    if succeeded { self.holders[id]?.stored.formUnion(summary) }
  }
}

/// Tells a holder to forget cached data.
package struct LeaseRecall: Hashable, Sendable {
  package enum Kind: Hashable, Sendable {
    case data(CachedData, of: InodeNumber)
    /// All data from an earlier leader, except for names and paths.
    case allDescriptions
    /// All names and paths from an earlier leader.
    case allNames
  }

  package let number: UInt64
  package let kind: Kind
  /// The leased directories that the recall concerns.
  package let directories: [InodeNumber]
}
