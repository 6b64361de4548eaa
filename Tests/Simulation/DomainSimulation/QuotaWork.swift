// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Sectors
import Synchronization

/// A directory gets a limit on space, and three people try to store more in it than fits.
final class QuotaWork: DomainChange {
  private struct File {
    /// The file has at least so many sectors.
    var sectorCount: Int
    /// False while the file is changed, and for good after a change with an unknown result.
    var isCertain: Bool
  }

  private let owner: Person
  private let writers: [Person]
  private let transcript: Transcript
  private let files = Mutex<[String: File]>([:])
  private let numbers = Counter()
  private let random = WorldRandom()

  private static let directory = "/limited"
  private static let sectorSize = 4096
  private static let sectorCountMax = 16
  private static let changesPerWriter = 15
  private static let timeout = Duration.seconds(100)

  init(_ people: [Person], _ transcript: Transcript) {
    self.owner = Person.first(.owner, among: people)
    self.writers = [Role.owner, .resident, .guest].map { Person.first($0, among: people) }
    self.transcript = transcript
  }

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory(self.directory, mode: 0o770)
    // Replaced files count, too, until the cluster deletes them to make room.
    try await owner.setAttributes(self.directory, AttributeChanges(trash: .kept(seconds: 86_400)))
    // The cluster must count this file when the limit is set.
    try await owner.writeBytes([1], to: "\(self.directory)/older")
  }

  func run(during _: Workload, hasFaults _: Bool) async throws {
    self.files.withLock { $0["\(Self.directory)/older"] = File(sectorCount: 1, isCertain: true) }
    let cluster = self.owner.client.cluster
    await self.transcript.expect("\(Self.directory) has a limit", within: Self.timeout) {
      if let limit = try await cluster.spaceLimits().first { return !limit.isCounting }
      try await cluster.setSpaceLimit(below: Self.directory, to: UInt64(Self.sectorCountMax * Self.sectorSize))
      return false
    }
    try await withThrowingTaskGroup(of: Void.self) { group in
      for writer in self.writers { group.addTask { try await self.changeFiles(by: writer) } }
      try await group.waitForAll()
    }
  }

  /// Creates, replaces and removes files that no other person uses.
  private func changeFiles(by person: Person) async throws {
    var own: [String] = []
    for _ in 0..<Self.changesPerWriter {
      await WorldTime.pass(self.random.duration(0...200))
      let path = own.isEmpty || self.random.chance(50) ? self.newPath() : own.removeFirst()
      if self.files.withLock({ $0[path] }) != nil, self.random.chance(50) {
        try await self.remove(path, by: person)
      } else {
        try await self.write(self.random.number(1...5), to: path, by: person)
      }
      if self.files.withLock({ $0[path]?.isCertain }) == true { own.append(path) }
    }
  }

  private func newPath() -> String { "\(Self.directory)/\(self.numbers.next())" }

  /// - Returns: whether the write was acknowledged.
  @discardableResult
  private func write(_ sectorCount: Int, to path: String, by person: Person) async throws -> Bool {
    let former = self.files.withLock { files in
      files.updateValue(
        File(sectorCount: min(files[path]?.sectorCount ?? 0, sectorCount), isCertain: false), forKey: path)
    }
    let text = "write \(sectorCount) sectors to \(path)"
    return try await self.transcript.attempt(text, on: Self.directory, by: person, permitting: [.limitReached]) {
      let bytes = [UInt8](repeating: 1, count: sectorCount * Self.sectorSize - 1)
      do { try await person.client.writeBytes(bytes, to: path) } catch let error as BlocktreeError {
        if error.exceededSpaceLimit != nil { self.files.withLock { $0[path] = former } }
        throw error
      }
      let total = self.files.withLock { files in
        files[path] = File(sectorCount: sectorCount, isCertain: true)
        return files.values.reduce(0) { $0 + $1.sectorCount }
      }
      if total > Self.sectorCountMax { self.report("the files have \(total) sectors, which is above the limit") }
    }
  }

  private func remove(_ path: String, by person: Person) async throws {
    self.files.withLock { $0[path] = File(sectorCount: 0, isCertain: false) }
    try await self.transcript.attempt("remove \(path)", on: Self.directory, by: person) {
      do { try await person.client.discard(path) } catch let error as BlocktreeError {
        if error.reason == .limitReached { self.report("the limit keeps \(person.name) from removing \(path)") }
        throw error
      }
      self.files.withLock { $0[path] = nil }
    }
  }

  /// Fills the directory. Then a person must be able to remove a file, and to use its space.
  func check(after _: Workload) async throws {
    // A new leader assumes for one lease that all files are open. Files that were deleted meanwhile count until the
    // next cleanup.
    await WorldTime.pass(LockLimits.lease + .seconds(1))
    await self.transcript.expect("only the files and the trash are counted", within: Self.timeout) {
      // Each count takes many calls.
      await WorldTime.pass(.seconds(1))
      return try await self.usedSectorCount() == self.storedSectorCounts().total
    }
    let person = self.random.element(of: self.writers)
    for _ in 0...Self.sectorCountMax {
      guard try await self.write(1, to: self.newPath(), by: person) else { break }
    }
    let total = try await self.storedSectorCounts().total
    if total != Self.sectorCountMax { self.report("the full directory has \(total) sectors") }
    if let path = self.files.withLock({ $0.filter(\.value.isCertain).keys.min() }) {
      try await self.remove(path, by: person)
      if try await !self.write(1, to: self.newPath(), by: person) { self.report("removing \(path) has made no room") }
    }
    try await RecoveryCheck(owner: self.owner, transcript: self.transcript).withEachLeader {
      try await self.checkCounts()
    }
  }

  /// Requires that the leader counts exactly the files and the trash, and that no refused write has changed a file.
  private func checkCounts() async throws {
    try await self.transcript.attempt("count the files", on: Self.directory, by: self.owner) {
      let (found, total) = try await self.storedSectorCounts()
      let used = try await self.usedSectorCount()
      if used != total { self.report("\(used) sectors are counted, not \(total)") }
      let files = self.files.withLock { $0 }
      for path in Set(files.keys).union(found.keys).sorted() where files[path]?.isCertain != false {
        guard files[path]?.sectorCount != found[path] else { continue }
        self.report("\(path) has \(found[path] ?? 0) sectors, not \(files[path]?.sectorCount ?? 0)")
      }
    }
  }

  /// The use that the leader reports; -1 unless it is a number of whole sectors.
  private func usedSectorCount() async throws -> Int {
    guard let used = try await self.owner.client.cluster.spaceLimits().first?.usedByteCount,
      used % UInt64(Self.sectorSize) == 0
    else { return -1 }
    return Int(used / UInt64(Self.sectorSize))
  }

  /// The sectors of each file by its path, and those of all files and the trash together.
  private func storedSectorCounts() async throws -> (files: [String: Int], total: Int) {
    var (files, total): ([String: Int], Int) = ([:], 0)
    for name in try await self.owner.client.fileNames(in: Self.directory).sorted() {
      let sectorCount = try await self.sectorCount(of: name)
      files["\(Self.directory)/\(name)"] = sectorCount
      total += sectorCount
    }
    for item in try await self.owner.client.trash(of: Self.directory) {
      total += try await self.sectorCount(of: item.name)
    }
    return (files, total)
  }

  private func sectorCount(of name: String) async throws -> Int {
    let size = try await self.owner.client.stat("\(Self.directory)/\(name)").size
    return (Int(size) + Self.sectorSize - 1) / Self.sectorSize
  }

  private func report(_ violation: String) { self.transcript.report(violation, on: Self.directory) }
}
