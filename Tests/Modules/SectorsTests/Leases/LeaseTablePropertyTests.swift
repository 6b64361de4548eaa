// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestSupport
import Testing
import Trust

@testable import Sectors

@Suite("Leases in random histories")
struct LeaseTablePropertyTests {
  @Test("No change is applied while a holder may use data that it makes stale", arguments: Seeds.first(8))
  func neverStale(seed: UInt64) throws {
    var model = LeaseModel(random: SeededRandom(seed: seed))
    for step in 0..<10_000 {
      try model.step()
      try #require(model.staleData == [], "step \(step)")
    }
    #expect(model.coveredCount > 0 && model.delayedChangeCount > 0)
  }
}

/// Leaders, two holders that follow the rules of `HoldLeases`, and the versions of all data.
private struct LeaseModel {
  typealias Instant = ContinuousClock.Instant
  typealias Subject = CachedDataChange.Subject

  struct Datum: Hashable {
    let subject: Subject
    let directory: InodeNumber
    let version: Int
  }

  enum Message {
    case recall(LeaseRecall)
    case renewed(until: Instant)
  }

  struct Holder {
    let id: LeaseHolderID
    var stream: UInt64 = 0
    var expiry: Instant?
    var inbox: [Message] = []
    var unconfirmed: [LeaseRecall] = []
    var reads: [(read: LeasedRead, data: [Datum])] = []
    var cached: Set<Datum> = []
    /// The kernel's copies, with their expiry. They outlast a stream, and a recall until it is confirmed.
    var copies: [Datum: Instant] = [:]

    mutating func forget(where isAffected: (Datum) -> Bool) {
      self.cached = self.cached.filter { !isAffected($0) }
      self.copies = self.copies.filter { !isAffected($0.key) }
    }
  }

  struct Commit {
    let change: CachedDataChange
    let announcement: ChangeAnnouncement
    var awaited: Set<UInt64>
    var isApplied = false
  }

  /// File 21 has a name in both directories.
  private static let directories: [(inode: InodeNumber, path: [InodeNumber], files: [InodeNumber])] = [
    (10, [2, 10], [20, 21]), (11, [2, 11], [21]),
  ]
  private static let changes = [
    CachedDataChange(.description, of: 20, in: [10]), CachedDataChange(.description, of: 21, in: [10, 11]),
    CachedDataChange(.names, of: 20, in: [10]), CachedDataChange(.names, of: 21, in: [10, 11]),
    CachedDataChange(.absentNames, of: 10, in: [10]), CachedDataChange(.absentNames, of: 11, in: [11]),
    CachedDataChange(.access, of: 2), CachedDataChange(.path, of: 11),
  ]

  private var random: SeededRandom
  private var now = ContinuousClock.now
  private var table: LeaseTable
  private var holders = [Holder(id: LeaseHolderID(number: 1)), Holder(id: LeaseHolderID(number: 2))]
  private var lastStream: UInt64 = 0
  private var commits: [Commit] = []
  private var changeIndex = 0
  private var versions: [Subject: Int] = [:]
  /// Unfinished writes of summaries, in order. The table expects no result if it has removed the holder since.
  private var writes: [(summary: LeaseSummary?, holder: LeaseHolderID, isExpected: Bool)] = []
  private var summaries: [LeaseHolderID: LeaseSummary] = [:]
  private(set) var coveredCount = 0
  private(set) var delayedChangeCount = 0

  init(random: SeededRandom) {
    self.random = random
    self.table = LeaseTable(term: 1, inheriting: [:], at: self.now)
  }

  var staleData: [Datum] {
    self.holders.flatMap(\.copies).filter { $1 > self.now && $0.version != self.versions[$0.subject, default: 0] }
      .map(\.key)
  }

  mutating func step() throws {
    let index = self.random.number(0...1)
    let (id, stream) = (self.holders[index].id, self.holders[index].stream)
    switch self.random.number(0...199) {
    case 0..<20: self.beginRead(by: index)
    case 20..<45: self.finishRead(by: index)
    case 45..<55: self.announceChange(by: id)
    case 55..<90: self.continueCommit()
    case 90..<125: self.deliverMessage(to: index)
    case 125..<150: self.confirmRecall(by: index)
    case 150..<165: self.finishWrite()
    case 165..<178:
      if self.table.renew(id, over: stream, at: self.now) {
        self.holders[index].inbox.append(.renewed(until: self.now + LeaseLimits.duration))
      } else if self.random.bool() {
        try self.reconnect(index)
      }
    case 178..<195:
      self.now += .milliseconds(self.random.number(1...(self.random.chance(3) ? 8_000 : 200)))
      self.table.removeExpired(at: self.now)
      self.table.compact(at: self.now)
    case 195..<197:
      let directory = Self.directories[self.random.number(0...1)].inode
      self.holders[index].forget { $0.directory == directory }
      self.table.takeBack([directory], from: id, over: stream)
    case 197: self.table.detach(id, from: stream)
    case 198: try self.reconnect(index)
    default:
      self.table = LeaseTable(term: self.table.term + 1, inheriting: self.summaries, at: self.now)
      (self.commits, self.writes) = ([], [])
    }
    self.carryOutEffects()
  }

  // MARK: The leader

  private mutating func carryOutEffects() {
    for effect in self.table.takeEffects() {
      switch effect {
      case .send(let recall, let stream):
        for index in self.holders.indices where self.holders[index].stream == stream {
          self.holders[index].inbox.append(.recall(recall))
        }
      // The holder may not notice that its stream has ended.
      case .close: break
      case .settle(let recall): for index in self.commits.indices { self.commits[index].awaited.remove(recall) }
      case .store(let summary, let holder):
        for index in self.writes.indices where summary == nil && self.writes[index].holder == holder {
          self.writes[index].isExpected = false
        }
        self.writes.append((summary, holder, true))
      }
    }
  }

  private mutating func finishWrite() {
    guard !self.writes.isEmpty else { return }
    let (write, succeeds) = (self.writes.removeFirst(), self.random.chance(80))
    // A failed write may have been applied.
    if succeeds || self.random.bool() { self.summaries[write.holder] = write.summary }
    guard let summary = write.summary, write.isExpected else { return }
    self.table.noteStored(summary, of: write.holder, succeeded: succeeds)
  }

  private mutating func announceChange(by holder: LeaseHolderID) {
    guard self.commits.count < 4 else { return }
    // Repeat changes, so that some fall into the quiet time.
    if self.random.chance(30) { self.changeIndex = self.random.number(0...(Self.changes.count - 1)) }
    var change = Self.changes[self.changeIndex]
    if [.names, .absentNames].contains(change.subject.data), self.random.bool() { change.origin = holder }
    let (announcement, awaited) = self.table.announce([change], at: self.now)
    self.commits.append(Commit(change: change, announcement: announcement, awaited: awaited))
    if !awaited.isEmpty { self.delayedChangeCount += 1 }
  }

  private mutating func continueCommit() {
    guard let index = self.commits.indices.randomElement(using: &self.random), self.commits[index].awaited.isEmpty
    else { return }
    if self.commits[index].isApplied {
      return self.table.end(self.commits.remove(at: index).announcement, at: self.now)
    }
    let change = self.commits[index].change
    self.commits[index].isApplied = true
    self.versions[change.subject, default: 0] += 1
    for index in self.holders.indices where self.holders[index].id == change.origin {
      self.holders[index].forget { $0.subject == change.subject }
      self.holders[index].reads = []
    }
  }

  // MARK: Holders

  private mutating func reconnect(_ index: Int) throws {
    self.lastStream += 1
    let former = self.holders[index]
    self.holders[index] = Holder(id: former.id, stream: self.lastStream, copies: former.copies)
    // Each stream has another principal, because penalties would prevent most grants.
    let principal = try TreePath(parsing: "/\(self.lastStream)")
    try self.table.attach(former.id, of: principal, to: self.lastStream, at: self.now)
  }

  private mutating func beginRead(by index: Int) {
    guard self.holders[index].expiry != nil else { return }
    let (directory, path, files) = Self.directories[self.random.number(0...1)]
    var subjects = [Subject(.absentNames, of: directory)]
    for file in files { subjects += [Subject(.description, of: file), Subject(.names, of: file)] }
    for inode in path { subjects += [Subject(.access, of: inode), Subject(.path, of: inode)] }
    let read = LeasedRead(
      of: .local(directory), dependingOn: path.map(FileID.local), files: files.map(FileID.local),
      ticket: LeaseTicket(term: self.table.term, start: self.now), for: self.holders[index].id)
    let data = subjects.map { Datum(subject: $0, directory: directory, version: self.versions[$0, default: 0]) }
    self.holders[index].reads.append((read, data))
  }

  private mutating func finishRead(by index: Int) {
    guard let position = self.holders[index].reads.indices.randomElement(using: &self.random) else { return }
    let (read, data) = self.holders[index].reads.remove(at: position)
    guard let grant = self.table.grant([read], at: self.now)[0],
      self.table.isStored(read.directory.inode, path: read.path, for: read.holder)
    else { return }
    for datum in data {
      switch datum.subject.data {
      case .description where grant.uncoveredDescriptions.contains(.local(datum.subject.inode)): continue
      case .names where grant.uncoveredNames.contains(.local(datum.subject.inode)): continue
      case .absentNames where !grant.coversAbsentNames: continue
      default: break
      }
      self.holders[index].cached.insert(datum)
      self.holders[index].copies[datum] = self.holders[index].expiry
      self.coveredCount += 1
    }
  }

  private mutating func deliverMessage(to index: Int) {
    guard !self.holders[index].inbox.isEmpty else { return }
    switch self.holders[index].inbox.removeFirst() {
    case .renewed(let expiry):
      self.holders[index].expiry = expiry
      for datum in self.holders[index].cached { self.holders[index].copies[datum] = expiry }
    case .recall(let recall):
      self.holders[index].cached = self.holders[index].cached.filter { !Self.concerns(recall, $0) }
      // These leases are no longer renewed. The kernel keeps its other copies until they expire.
      if case .data(let data, _) = recall.kind, [.access, .path].contains(data) {
        self.holders[index].cached = self.holders[index].cached.filter { !recall.directories.contains($0.directory) }
      }
      self.holders[index].unconfirmed.append(recall)
    }
  }

  private mutating func confirmRecall(by index: Int) {
    guard let position = self.holders[index].unconfirmed.indices.randomElement(using: &self.random) else { return }
    let recall = self.holders[index].unconfirmed.remove(at: position)
    self.holders[index].copies = self.holders[index].copies.filter { !Self.concerns(recall, $0.key) }
    self.table.confirm([recall.number], by: self.holders[index].id, over: self.holders[index].stream, at: self.now)
  }

  private static func concerns(_ recall: LeaseRecall, _ datum: Datum) -> Bool {
    switch recall.kind {
    case .data(let data, let inode):
      datum.subject == Subject(data, of: inode) && recall.directories.contains(datum.directory)
    case .allDescriptions: ![.names, .path].contains(datum.subject.data)
    case .allNames: [.names, .path].contains(datum.subject.data)
    }
  }
}
