// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import Trust

@testable import BlocktreeClient
@testable import Mount

/// A program on a mount that fetches ahead, with a tree in memory behind a link in virtual time.
struct DistantWalker {
  typealias Step = TreeWalk.Step
  static let root = Step(id: FileID(generation: 1, inode: 1), path: .root)

  var cache = LeaseCache(countMax: 64_000, random: SeededRandom(seed: 1))
  var directories: DirectoryPrefetch
  var contents: ContentPrefetch
  var now = ContinuousClock.now
  var bytesPerSecond = 10_000_000
  var memoryByteCount = 32 << 20
  /// The number of sequential calls.
  private(set) var roundCount = 0
  /// The bytes of guessed content in each round that has read a file.
  private(set) var guessedByteCounts: [Int] = []
  private var tree: [FileID: [String: FileInfo]] = [:]

  init(_ paths: [String]) {
    (self.directories, self.contents) = (DirectoryPrefetch(at: self.now), ContentPrefetch(at: self.now))
    self.cache.renew(until: self.now + .seconds(86_400), returned: [], at: self.now)
    var inode: UInt64 = 1
    for names in paths.map({ $0.split(separator: "/").map(String.init) }) {
      var directory = Self.root.id
      for (index, name) in names.enumerated() {
        inode += 1
        var info = self.tree[directory]?[name] ?? .leased(inode, type: index == names.count - 1 ? .file : .directory)
        info.size = 4_096
        self.tree[directory, default: [:]][name] = info
        directory = info.id
      }
    }
  }

  /// The files of a tree with these numbers of subdirectories on its levels.
  static func paths(_ fanOuts: [Int], files: Int, in top: String = "tree") -> [String] {
    (0..<files).map { "\(top)/f\($0)" }
      + (0..<(fanOuts.first ?? 0)).flatMap { Self.paths(Array(fanOuts.dropFirst()), files: files, in: "\(top)/d\($0)") }
  }

  @discardableResult
  mutating func stat(_ path: String) throws -> Step {
    var step = Self.root
    for name in try path.split(separator: "/").map({ try PathComponent(String($0)) }) {
      if self.cache.answer(name, in: .id(step.id), at: self.now) == nil { self.fetch(step, toward: name) }
      let info = try #require(self.tree[step.id]?[name.description])
      step = Step(id: info.id, path: try step.path.appending(name))
    }
    return step
  }

  mutating func walk(_ path: String, reads: Bool, sorts: Bool = false) throws {
    let step = try self.stat(path)
    if self.cache.entries(of: .id(step.id), at: self.now) == nil { self.fetch(step, toward: nil) }
    let cached = self.cache.entries(of: .id(step.id), at: self.now)
    let entries = try #require(cached)
    for entry in sorts ? entries.sorted(by: { $0.name < $1.name }) : entries {
      if entry.type == .directory {
        try self.walk("\(path)/\(entry.name)", reads: reads, sorts: sorts)
      } else if reads {
        try self.read("\(path)/\(entry.name)")
      }
    }
  }

  /// Returns whether the file was read ahead.
  @discardableResult
  mutating func read(_ path: String) throws -> Bool {
    let step = try self.stat(path)
    if let content = self.contents.open(step, in: self.cache, at: self.now) {
      #expect(content.bytes == Self.bytes(of: step.id))
      return true
    }
    let free = self.memoryByteCount - self.contents.byteCount
    let batches = self.contents.batches(freeByteCount: free, in: &self.cache, at: self.now)
    self.beginRound()
    self.guessedByteCounts.append(batches.reduce(0) { $0 + $1.files.count * 4_096 })
    for batch in batches {
      self.now += .seconds(batch.files.count * 4_096) / self.bytesPerSecond
      self.contents.record(batch.files.map { Self.bytes(of: $0.info.id) }, for: batch, at: self.now)
    }
    return false
  }

  /// Lists a directory again, as an ordinary request does.
  mutating func relist(_ directory: FileID) throws {
    let ticket = self.cache.takeTicket(at: self.now)
    let granted = LeaseCache.Granted(
      grant: LeaseGrant(of: directory), directory: .id(directory), ticket: try #require(ticket))
    self.cache.record(self.page(of: directory), after: nil, granted, at: self.now)
  }

  mutating func change(_ name: String, in directory: FileID) { self.tree[directory]?[name]?.version += 1 }

  private static func bytes(of file: FileID) -> [UInt8] {
    Array(repeating: UInt8(truncatingIfNeeded: file.inode), count: 4_096)
  }

  private mutating func beginRound() {
    self.roundCount += 1
    self.now += .milliseconds(150)
  }

  private func page(of directory: FileID) -> DirectoryPage {
    let files = (self.tree[directory] ?? [:]).sorted { $0.key < $1.key }
    return DirectoryPage(entries: files.map { DirectoryEntry(name: $0, id: $1.id, type: $1.type, info: $1) })
  }

  private mutating func fetch(_ directory: Step, toward name: PathComponent?) {
    let requests = self.directories.requests(for: directory.reference, name: name, in: &self.cache, at: self.now)
    self.beginRound()
    for request in requests {
      var (queue, listings, entryCount) = ([request.directory.knownFile?.file ?? Self.root.id], [LeasedListing](), 0)
      while !queue.isEmpty, listings.count < request.limits.directoryCount {
        let id = queue.removeFirst()
        let page = self.page(of: id)
        guard listings.isEmpty || entryCount + page.entries.count <= request.limits.entryCount else { break }
        let only = listings.isEmpty ? request.name?.description : nil
        queue += page.entries.filter { $0.type == .directory && $0.name == only ?? $0.name }.map(\.id)
        entryCount += page.entries.count
        listings.append(LeasedListing(names: [], page: page, grant: LeaseGrant(of: id)))
      }
      self.now += .seconds(entryCount * 160) / self.bytesPerSecond
      self.directories.record(listings, for: request, in: &self.cache, at: self.now)
    }
  }
}
