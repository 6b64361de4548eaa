// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Synchronization

/// People fill a directory until it is converted to the format for large directories, and then empty it, so that it
/// gets the first format again. Meanwhile they rename files, look names up, and list the directory in small pages.
final class LargeDirectoryWork: Sendable {
  private struct State {
    var ledger = NameLedger()
    /// The names that a running request removes or renames.
    var claimed: Set<Int> = []
  }

  private let owner: Person
  private let writers: [Person]
  private let transcript: Transcript
  private let random = WorldRandom()
  private let longestPauseInMilliseconds = WorldRandom().element(of: [10, 100, 300])
  private let state = Mutex(State())

  private static let directory = "/large"
  private static let preparedNameCount = ProcessLimits.smallDirectoryNameCountMax - 2
  /// With these steps, the directory gets about 35 names, which fill three or four sectors.
  private static let growingStepsPerWriter = 10
  private static let finalStepsPerWriter = 2
  /// Far more than a listing needs, even if it begins again after a conversion.
  private static let pageCountMax = 200

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory(self.directory, mode: 0o770)
    for name in 0..<self.preparedNameCount { try await owner.writeBytes([], to: self.path(name), .create, mode: 0o660) }
  }

  /// The work for half of the worlds; nil in the others. Call this before the first fault.
  static func inSomeWorlds(_ people: [Person], _ transcript: Transcript) async throws -> LargeDirectoryWork? {
    guard WorldRandom().chance(50) else { return nil }
    return try await LargeDirectoryWork(people, transcript)
  }

  private init(_ people: [Person], _ transcript: Transcript) async throws {
    self.owner = Person.first(.owner, among: people)
    // The last people use a gateway, if the world has one.
    self.writers = people.filter { $0.role != .anonymous && $0.folder == nil }.suffix(3)
    self.transcript = transcript
    self.state.withLock { for _ in 0..<Self.preparedNameCount { _ = $0.ledger.beginCreation() } }
    try await self.readAll()
  }

  func run() async throws {
    try await self.withEachWriter { for _ in 0..<Self.growingStepsPerWriter { try await self.performAny($0) } }
    // Some directories stay large, so that each member must read one at the end.
    let keptCount = self.random.chance(70) ? 0 : 10
    let doomed = Mutex(self.state.withLock { $0.ledger.remainingNames }.dropFirst(keptCount))
    try await self.withEachWriter { person in
      while let name = doomed.withLock({ $0.popFirst() }) {
        try await self.pause()
        try await self.remove(name, by: person)
        if self.random.chance(20) { try await self.readAny(person) }
      }
    }
    try await self.withEachWriter { for _ in 0..<Self.finalStepsPerWriter { try await self.performAny($0) } }
  }

  func readAll() async throws { try await self.list(pageSize: 1_000, by: self.owner) }

  private func withEachWriter(_ body: @escaping @Sendable (Person) async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      for writer in self.writers { group.addTask { try await body(writer) } }
      try await group.waitForAll()
    }
  }

  private func pause() async throws {
    try await Task.sleep(for: self.random.duration(0...self.longestPauseInMilliseconds))
  }

  private func performAny(_ person: Person) async throws {
    try await self.pause()
    switch self.random.number(0...99) {
    case 0..<50: try await self.create(by: person)
    case 50..<55: try await self.withUnclaimedName { try await self.remove($0, by: person) }
    case 55..<70: try await self.withUnclaimedName { try await self.rename($0, by: person) }
    default: try await self.readAny(person)
    }
  }

  /// Runs `body` with a name that may exist, and that no other request removes meanwhile.
  private func withUnclaimedName(_ body: (Int) async throws -> Void) async throws {
    let name: Int? = self.state.withLock { state in
      let free = state.ledger.remainingNames.filter { !state.claimed.contains($0) }
      return free.isEmpty ? nil : state.claimed.insert(self.random.element(of: free)).memberAfterInsert
    }
    guard let name else { return }
    defer { self.state.withLock { _ = $0.claimed.remove(name) } }
    try await body(name)
  }

  // MARK: Changes

  private func create(by person: Person) async throws {
    let (name, began) = self.state.withLock { ($0.ledger.beginCreation(), $0.ledger.now()) }
    try await self.transcript.attempt("create name \(name)", on: Self.directory, by: person) {
      let file = try await person.client.writeBytes([], to: Self.path(name), .create, mode: 0o660)
      self.note(name, inode: file.id.inode, since: began)
    }
  }

  private func remove(_ name: Int, by person: Person) async throws {
    try await self.attemptRemoval(of: name, "remove name \(name)", by: person) {
      try await person.client.remove(Self.path(name))
    }
  }

  private func rename(_ name: Int, by person: Person) async throws {
    let (target, began) = self.state.withLock { ($0.ledger.beginCreation(from: name), $0.ledger.now()) }
    try await self.attemptRemoval(of: name, "rename name \(name) to \(target)", by: person) {
      let file = try await person.client.rename(Self.path(name), to: Self.path(target), replaces: false)
      self.note(target, inode: file.id.inode, since: began)
    }
  }

  private func attemptRemoval(
    of name: Int, _ text: String, by person: Person, _ body: () async throws -> Void
  ) async throws {
    let (mustExist, began) = self.state.withLock { ($0.ledger.beginRemoval(of: name), $0.ledger.now()) }
    try await self.transcript.attempt(text, on: Self.directory, by: person, permitting: mustExist ? [] : [.notFound]) {
      do { try await body() } catch let error as BlocktreeError where error.reason == .notFound {
        self.note(name, inode: nil, since: began)
        throw error
      }
      self.state.withLock { $0.ledger.noteRemoval(of: name) }
    }
  }

  // MARK: Reads

  private func readAny(_ person: Person) async throws {
    if self.random.chance(50) { return try await self.list(pageSize: self.random.number(5...20), by: person) }
    let (name, began) = self.state.withLock { (self.random.element(of: $0.ledger.names), $0.ledger.now()) }
    try await self.transcript.attempt("look up name \(name)", on: Self.directory, by: person, permitting: [.notFound]) {
      do {
        self.note(name, inode: try await person.client.stat(Self.path(name)).id.inode, since: began)
      } catch let error as BlocktreeError where error.reason == .notFound {
        self.note(name, inode: nil, since: began)
        throw error
      }
    }
  }

  private func list(pageSize: Int, by person: Person) async throws {
    let (text, began) = ("list in pages of \(pageSize)", self.state.withLock { $0.ledger.now() })
    let event = self.transcript.begin(text, by: person.name, on: Self.directory)
    do {
      let (entries, cursors) = try await self.readPages(of: pageSize, by: person)
      // An unknown name gets a number that was never created.
      let listing = entries.map { (name: Self.number(of: $0.name) ?? -1, inode: $0.id.inode) }
      let largeCount = cursors.count(where: Self.isOfLargeDirectory)
      self.transcript.end(event, "\(listing.map(\.name)), \(largeCount) of \(cursors.count) cursors in format 2")
      let problems = self.state.withLock {
        $0.ledger.note(listing: listing, since: began, mayRepeat: largeCount < cursors.count)
      }
      if !problems.isEmpty { self.report("in a listing, \(problems.joined(separator: "; "))") }
    } catch let error as BlocktreeError {
      self.transcript.end(event, "\(error)")
      self.transcript.judge(error, of: event, text, on: Self.directory, by: person)
    }
  }

  private func readPages(
    of pageSize: Int, by person: Person
  ) async throws -> (entries: [DirectoryEntry], cursors: [[UInt8]]) {
    var (entries, cursors): ([DirectoryEntry], [[UInt8]]) = ([], [])
    while cursors.count < Self.pageCountMax {
      let page = try await person.client.listPage(Self.directory, from: cursors.last, count: pageSize)
      entries += page.entries
      guard let cursor = page.nextCursor else { return (entries, cursors) }
      cursors.append(cursor)
      // Let other people change the directory between two pages.
      try await self.pause()
    }
    self.report("a listing has not ended after \(Self.pageCountMax) pages")
    return (entries, cursors)
  }

  /// Whether a cursor contains a hash. The filesystem service marks such cursors with their highest bit.
  private static func isOfLargeDirectory(_ cursor: [UInt8]) -> Bool { cursor.first ?? 0 >= 0x80 }

  private func note(_ name: Int, inode: UInt64?, since began: UInt64) {
    if let problem = self.state.withLock({ $0.ledger.note(name, inode: inode, since: began) }) { self.report(problem) }
  }

  private func report(_ violation: String) { self.transcript.report(violation, on: Self.directory) }

  // MARK: Names

  /// Names are long, so that about 14 of them fill a sector.
  private static func text(_ name: Int) -> String { "\(name)" + String(repeating: "x", count: 210 - name % 4 * 10) }

  private static func path(_ name: Int) -> String { "\(self.directory)/\(self.text(name))" }

  private static func number(of text: String) -> Int? {
    Int(text.prefix { $0 != "x" }).flatMap { self.text($0) == text ? $0 : nil }
  }
}
