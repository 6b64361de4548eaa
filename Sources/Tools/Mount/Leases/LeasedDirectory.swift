// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// The names that a mount knows in one leased directory.
struct LeasedDirectory: Sendable {
  struct Target: Hashable, Sendable {
    let id: FileID
    let type: FileType
  }

  enum Answer: Hashable, Sendable {
    case file(Target)
    case absent
  }

  /// A listing whose pages so far have all covered absent names.
  struct UnfinishedListing: Sendable {
    var nextCursor: [UInt8]
    /// The ticket of the earliest request among its pages.
    var ticket: LeaseFences.Ticket
  }

  private(set) var files: [PathComponent: Target] = [:]
  private var namesByFile: [FileID: [PathComponent]] = [:]
  private var absentNames: Set<PathComponent> = []
  /// Names that a complete or unfinished listing cannot answer for.
  private var unknownNames: Set<PathComponent> = []
  /// Whether all other names are absent.
  private(set) var isComplete = false
  var unfinishedListing: UnfinishedListing?
  /// The files whose descriptions this lease covers.
  var describedFiles: Set<FileID> = []

  /// Requests with a later ticket were sent while the lease was usable; nil while it is not.
  var usableSince: LeaseFences.Ticket?
  /// The same for the time in which the leader must recall absent names.
  var absentNamesCoveredSince: LeaseFences.Ticket?
  /// When the names expire; nil if they last until the leader recalls them.
  var end: ContinuousClock.Instant?
  var lastUse: ContinuousClock.Instant
  /// The number of recalls since the last use.
  var recallCount = 0
  /// When another client has last removed or renamed a file here.
  var lastRecallOfNames: ContinuousClock.Instant?
  /// When this mount has last begun to change a name here.
  var lastOwnChange: ContinuousClock.Instant?
  var prefetch = ListingPrefetch()

  init(at now: ContinuousClock.Instant) { self.lastUse = now }

  /// The number of names and descriptions.
  var count: Int { self.files.count + self.absentNames.count + self.unknownNames.count + self.describedFiles.count }

  var knowsAllNames: Bool { self.isComplete && self.unknownNames.isEmpty }

  func hasEnded(at now: ContinuousClock.Instant) -> Bool { self.end.map { $0 <= now } ?? false }

  /// Prepares for names that expire at `end`. All names expire with the oldest one.
  mutating func limit(to end: ContinuousClock.Instant, at now: ContinuousClock.Instant) {
    if self.hasEnded(at: now) {
      self.forgetAbsentNames()
      (self.files, self.namesByFile, self.end) = ([:], [:], nil)
    }
    self.end = min(self.end ?? end, end)
  }

  mutating func noteUse(at now: ContinuousClock.Instant) { (self.lastUse, self.recallCount) = (now, 0) }

  /// Whether the kernel should cache a name here.
  ///
  /// A program that changes the directory holds its lock in the kernel, and waits for earlier changes of other clients.
  /// Their recalls need that lock, so they wait until the name has expired.
  func mayLendName(of type: FileType, at now: ContinuousClock.Instant) -> Bool {
    if let last = self.lastOwnChange, now - last < Self.pauseAfterOwnChange { return false }
    return type == .directory || self.lastRecallOfNames.map { now - $0 >= Self.pauseAfterRecall } ?? true
  }

  private static let pauseAfterOwnChange = Duration.seconds(1)
  private static let pauseAfterRecall = Duration.seconds(10)

  /// Nil if the domain must be asked.
  func answer(_ name: PathComponent) -> Answer? {
    if let target = self.files[name] { return .file(target) }
    return self.absentNames.contains(name) || self.isComplete && !self.unknownNames.contains(name) ? .absent : nil
  }

  /// - Parameter answer: nil if the domain must be asked for the name.
  mutating func set(_ name: PathComponent, to answer: Answer?) {
    if let former = self.files[name] {
      if answer == .file(former) { return }
      self.files[name] = nil
      self.namesByFile[former.id]?.removeAll { $0 == name }
      if self.namesByFile[former.id]?.isEmpty == true { self.namesByFile[former.id] = nil }
    }
    self.absentNames.remove(name)
    self.unknownNames.remove(name)
    switch answer {
    case .file(let target)?:
      self.files[name] = target
      self.namesByFile[target.id, default: []].append(name)
    case .absent?: if !self.isComplete { self.absentNames.insert(name) }
    case nil: if self.isComplete || self.unfinishedListing != nil { self.unknownNames.insert(name) }
    }
  }

  /// Keeps a listing from counting a name as absent, unless the name is known from another answer.
  mutating func excludeFromListing(_ name: PathComponent) {
    if self.files[name] == nil, !self.absentNames.contains(name) { self.unknownNames.insert(name) }
  }

  mutating func beginListing(ticket: LeaseFences.Ticket) {
    (self.isComplete, self.unknownNames) = (false, [])
    self.unfinishedListing = UnfinishedListing(nextCursor: [], ticket: ticket)
  }

  mutating func completeListing() { (self.isComplete, self.unfinishedListing, self.absentNames) = (true, nil, []) }

  mutating func forgetNames(of file: FileID) {
    for name in self.namesByFile[file] ?? [] { self.set(name, to: nil) }
  }

  mutating func forgetAbsentNames() {
    (self.absentNames, self.unknownNames, self.isComplete, self.unfinishedListing) = ([], [], false, nil)
    self.absentNamesCoveredSince = nil
  }

  /// Forgets all names and descriptions. The lease continues.
  mutating func forgetContents() {
    self.forgetAbsentNames()
    (self.files, self.namesByFile, self.describedFiles) = ([:], [:], [])
  }
}
