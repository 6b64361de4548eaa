// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Making room, compared with a model")
struct RoomModelTests {
  @Test("Each write displaces exactly the oldest items that it may take and needs, or none")
  func randomWrites() async throws {
    var outcomes: Set<RoomWorld.Outcome> = []
    let seeds = Seeds.first(20, quick: 8)
    for seed in seeds {
      try await InProcessDomain.with { domain in
        try await domain.withGroup { group in
          var world = try await RoomWorld(seed: seed, group, domain)
          for _ in 0..<20 { _ = try await world.step() }
          try await world.setQuotas()
          for _ in 0..<25 { outcomes.insert(try await world.step()) }
        }
      }
    }
    #expect(seeds.count == 1 || outcomes == [.fitted, .displaced, .refused])
  }
}

/// The trash as one list, sorted by the time of removal. Sizes are in sectors.
private struct RoomModel {
  enum Reach { case own, deletable, any }

  struct Entry {
    let id: FileID
    let directory: String
    let name: PathComponent
    let isDirectory: Bool
    /// The entry's own inode, and then those below it.
    let inodes: [(owner: String, size: Int)]

    var path: String { "\(self.directory)/\(self.name)" }
    var owner: String { self.inodes[0].owner }
    var size: Int { self.inodes[0].size }
  }

  struct Write {
    let writer: String
    let reach: Reach
    let directory: String
    /// The user who pays; nil if no user's files grow.
    let owner: String?
    let growth: Int
    var file: Entry?
  }

  var live: [Entry] = []
  var items: [Entry] = []
  /// The free space of each quota, by the path of its directory or user.
  var free: [String: Int] = [:]

  static let users = ["/ann", "/bob"]

  static func covers(_ quota: String, _ directory: String) -> Bool { (directory + "/").hasPrefix(quota + "/") }

  /// A directory with a user's name is private.
  static func mayEnter(_ directory: String, _ user: String) -> Bool {
    !Self.users.contains { $0 != user && (directory + "/").contains($0 + "/") }
  }

  static func mayRemove(_ entry: Entry, _ user: String) -> Bool {
    Self.mayEnter(entry.directory, user) && (!entry.directory.hasSuffix("/sticky") || entry.owner == user)
  }

  func versions(of file: Entry) -> [Entry] {
    self.items.filter { $0.directory == file.directory && TrashName($0.name)?.original == file.name }
  }

  private func mayTake(_ item: Entry, for write: Write) -> Bool {
    if write.reach == .any || item.inodes.allSatisfy({ $0.owner == write.writer }) { return true }
    let newestVersion = write.file.flatMap { self.versions(of: $0).last { $0.owner == item.owner } }
    return write.reach == .deletable && Self.mayRemove(item, write.writer) && item.id != newestVersion?.id
  }

  /// The items that a write displaces; nil if it is refused.
  func displaced(by write: Write) -> Set<FileID>? {
    var missing = self.free.filter { $0.key == write.owner || Self.covers($0.key, write.directory) }
      .mapValues { write.growth - $0 }.filter { $0.value > 0 }
    var taken: Set<FileID> = []
    for item in self.items where self.mayTake(item, for: write) {
      // A user's quota alone costs only items that are wholly that user's.
      let isForUser = missing.keys.allSatisfy { $0 == write.owner }
      if isForUser, item.inodes.contains(where: { $0.owner != write.owner }) { continue }
      for (quota, count) in missing {
        let relieving = item.inodes.filter {
          Self.covers(quota, item.directory) || $0.owner == quota && Self.mayRemove(item, write.writer)
        }
        let freed = relieving.reduce(0) { $0 + $1.size }
        if freed > 0 { taken.insert(item.id) }
        missing[quota] = freed < count ? count - freed : nil
      }
    }
    return missing.isEmpty ? taken : nil
  }
}

/// Two users who write at random below nested quotas, for some seeds through a gateway. Each name is used once.
private struct RoomWorld {
  enum Outcome { case fitted, displaced, refused }
  private enum Action: CaseIterable {
    case upload, pipe, create, directory, symbolicLink, hardLink, moveIn
    case append, replace, replaceFromPipe, empty, remove
  }

  private static let fixed = ["/p/q", "/p/q/in", "/p/q/ann", "/p/q/in/bob", "/p/q/sticky", "/p/beside"]
  private static let actions = Action.allCases + [.upload, .append, .replace, .replace, .remove, .remove, .remove]

  private var random: SeededRandom
  private let group: SectorCluster
  private let filesystem: Filesystem
  private let clock: TestClock
  private var model = RoomModel()
  private var log: [String] = []

  init(seed: UInt64, _ group: SectorCluster, _ domain: InProcessDomain) async throws {
    let (clock, process) = (TestClock(), domain.process)
    (self.random, self.group, self.clock) = (SeededRandom(seed: seed), group, clock)
    let member = try await FilesystemParts(
      sectors: group, identity: process.credential, keys: process.keys, pool: domain.pool, now: { clock.now }
    ).core
    try await member.makeDirectory("/p", mode: 0o777)
    var change = AttributeChange()
    change.trash = try TrashRule(keptSeconds: 86_400)
    _ = try await member.setAttributes(path("/p"), follow: true, change, member.asOwner)
    for directory in Self.fixed {
      let user = RoomModel.users.first { directory.hasSuffix($0) }
      let mode: UInt32 = user != nil ? 0o700 : directory.hasSuffix("/sticky") ? 0o1777 : 0o777
      try await member.makeDirectory(directory, mode: mode, as: user.map { Person($0, member).request })
    }
    let gateway = try await FilesystemParts(
      gatewayTo: GatedVolume(base: group, gate: Gate(), caller: process.credential), signatures: group.signatures,
      identity: process.credential, keys: process.keys, pool: domain.pool, home: nil, volumes: InProcessVolumes(),
      neighbours: RemoteLookups(), now: { clock.now }
    ).core
    self.filesystem = seed.isMultiple(of: 3) ? gateway : member
  }

  /// Sets quotas that are full, or nearly.
  mutating func setQuotas() async throws {
    for name in ["/p/q", "/p/q/in"] + RoomModel.users where name == "/p/q" || self.random.bool() {
      try await self.limit(name, to: 1 << 40)
      try await self.group.countAll()
      let used = try #require(try await self.group.quotas.all().first { $0.path == path(name).bytes }).used
      try await self.limit(name, to: used + UInt64(self.random.number(1...3)) * 4_096)
    }
    try await self.observe()
  }

  private func limit(_ name: String, to limit: UInt64) async throws {
    if RoomModel.users.contains(name) { return try await self.group.quotas.setQuota(ofOwner: path(name), limit: limit) }
    let directory = try await self.filesystem.stat(path(name), follow: true, for: InProcessDomain.owner)
    try await self.group.quotas.setQuota(below: directory.fileID, path: path(name), limit: limit)
  }

  /// Performs one action, and compares its effect on the trash with the model's.
  mutating func step() async throws -> Outcome {
    // All times of removal differ, and each truncation keeps a version.
    self.clock.advance(seconds: 2)
    let (before, user, size) = (self.model, self.pick(RoomModel.users), self.pick([1, 1, 2, 3]))
    var action = self.pick(Self.actions)
    let files = before.live.filter { self.allows(action, on: $0, by: user) }
    let file = files.isEmpty ? nil : self.pick(files)
    if file == nil, [.append, .replace, .replaceFromPipe, .empty, .remove].contains(action) { action = .upload }
    let made = action == .hardLink ? [] : before.live.filter(\.isDirectory).map(\.path)
    let directories = (Self.fixed + made.filter { !Self.fixed.contains($0) }).filter { RoomModel.mayEnter($0, user) }
    let directory = file?.directory ?? self.pick(directories)
    let target = file?.path ?? "\(directory)/\(action)\(self.log.count)"
    self.log.append("\(user) \(action) \(target) \(size)")
    func displaced(_ reach: RoomModel.Reach, _ growth: Int, for owner: String?) -> Set<FileID>? {
      before.displaced(
        by: .init(writer: user, reach: reach, directory: directory, owner: owner, growth: growth, file: file))
    }
    let expected: Set<FileID>?
    switch action {
    case .upload: expected = displaced(.any, size, for: user)
    case .pipe: expected = displaced(.own, size, for: user)
    case .create: expected = displaced(.deletable, 1, for: user)
    case .directory, .symbolicLink: expected = displaced(.any, 1, for: user)
    case .hardLink: expected = displaced(.any, size, for: nil)
    case .moveIn: expected = displaced(.deletable, size, for: nil)
    case .append: expected = displaced(.deletable, size, for: file?.owner)
    case .replace, .replaceFromPipe:
      // If the version does not fit, the file is replaced without one.
      let reach: RoomModel.Reach = action == .replace ? .any : .own
      expected =
        displaced(reach, size, for: file?.owner) ?? displaced(reach, size - (file?.size ?? 0), for: file?.owner)
    case .empty: expected = displaced(file?.owner == user ? .deletable : .any, 1, for: nil) ?? []
    case .remove: expected = []
    }
    var isRefused = false
    do { try await self.perform(action, at: target, size, by: user) } catch FilesystemError.sector(.quotaExceeded) {
      isRefused = true
    }
    try await self.observe()
    // The items in a removed directory become part of it.
    let gone = before.items.filter { item in
      !self.model.items.contains { $0.id == item.id }
        && !(action == .remove && RoomModel.covers(target, item.directory))
    }
    let wanted = before.items.filter { expected?.contains($0.id) == true }
    let comment: Comment = "\(self.log.joined(separator: "\n"))\nFree: \(before.free). \(Seeds.again(self.random.seed))"
    try #require(isRefused == (expected == nil), comment)
    try #require(gone.map(\.path) == wanted.map(\.path), comment)
    try #require(self.model.free.values.allSatisfy { $0 >= 0 }, comment)
    return isRefused ? .refused : gone.isEmpty ? .fitted : .displaced
  }

  /// Whether an action applies to an existing entry. Hard links and emptied files stay as they are.
  private func allows(_ action: Action, on entry: RoomModel.Entry, by user: String) -> Bool {
    guard RoomModel.mayRemove(entry, user), !Self.fixed.contains(entry.path), !entry.path.contains("hardLink") else {
      return false
    }
    if action == .remove { return true }
    let isWritten = ["upload", "pipe", "moveIn"].contains { "\(entry.name)".hasPrefix($0) }
    let wasEmptied = self.log.contains { $0.contains(" empty \(entry.path) ") }
    // Many versions would be thinned out.
    guard isWritten, !wasEmptied, self.model.versions(of: entry).count < 5 else { return false }
    // Only then do the copy and the empty file need the same space, whichever is stored first.
    if action == .empty { return entry.size == 1 && self.model.free[entry.owner] == nil }
    return [.append, .replace, .replaceFromPipe].contains(action)
  }

  private func perform(_ action: Action, at target: String, _ size: Int, by user: String) async throws {
    let (files, person) = (self.filesystem, Person(user, self.filesystem))
    let (bytes, mode) = ([UInt8](repeating: UInt8(self.log.count), count: size * 4_096), Mode(truncating: 0o666))
    switch action {
    case .upload, .pipe, .replace, .replaceFromPipe:
      var upload = try await files.beginUpload(path(target), mode: mode, mustBeNew: false, person.request)
      if action == .upload || action == .replace { upload.announcedByteCount = UInt64(bytes.count) }
      try await upload.append(bytes)
      _ = try await upload.finish(modified: nil)
    case .create:
      _ = try await files.parts.uploads.makeFileAfterPreparing(
        path(target), mode: mode, takesName: false, person.request
      ) { _ in }
    case .directory: try await person.mkdir(target)
    case .symbolicLink: _ = try await files.makeSymbolicLink(path(target), target: [97], person.request)
    case .hardLink, .moveIn:
      let source = "/p/source\(self.log.count)"
      try await files.put(source, bytes, mode: 0o666)
      if action == .hardLink { return try await person.link(source, target) }
      _ = try await files.rename(path(source), to: path(target), noReplace: true, person.request)
    case .append: _ = try await files.write(bytes[...], to: path(target), at: nil, person.request)
    case .empty: _ = try await files.truncate(path(target), to: 0, person.request)
    case .remove: try await person.remove(target)
    }
  }

  private mutating func pick<Value>(_ values: [Value]) -> Value { values[self.random.number(0...values.count - 1)] }

  /// Reads the model's state from the filesystem.
  private mutating func observe() async throws {
    var entries: [RoomModel.Entry] = []
    let top = try await self.filesystem.resolvedPath(of: path("/p"), for: InProcessDomain.owner, follow: false)
    _ = try await self.read(#require(top.found).state, at: "/p", into: &entries)
    entries.removeAll { $0.directory == "/p" || $0.directory.contains("/.trash-") }
    self.model.live = entries.filter { !$0.name.isInTrash }.sorted { $0.path < $1.path }
    self.model.items = entries.compactMap { entry in TrashName(entry.name).map { (entry, $0.removalTimeMilliseconds) } }
      .sorted { $0.1 < $1.1 }.map(\.0)
    for quota in try await self.group.quotas.all() {
      self.model.free[String(decoding: quota.path, as: UTF8.self)] = (Int(quota.limit) - Int(quota.used)) / 4_096
    }
  }

  /// Returns all inodes below a directory.
  private func read(_ directory: InodeState, at place: String, into entries: inout [RoomModel.Entry]) async throws
    -> [(owner: String, size: Int)]
  {
    var all: [(owner: String, size: Int)] = []
    for entry in try await self.filesystem.newestEntries(in: directory, where: { _ in true }) ?? [] {
      let record = try #require(try await self.filesystem.newestRecord(entry.fileID))
      var inodes = [(owner: "\(record.attributes.part.rules.owner)", size: Int(record.countedByteCount) / 4_096)]
      if entry.type == .directory {
        inodes += try await self.read(self.filesystem.state(of: entry), at: "\(place)/\(entry.name)", into: &entries)
      }
      entries.append(
        .init(
          id: entry.fileID, directory: place, name: entry.name, isDirectory: entry.type == .directory, inodes: inodes))
      all += inodes
    }
    return all
  }
}
