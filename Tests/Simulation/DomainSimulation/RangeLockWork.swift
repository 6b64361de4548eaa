// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Glibc
import Synchronization

/// Programs in both mounts, and clients, that lock, upgrade, downgrade and unlock ranges of one file at the same time.
/// No two programs have conflicting locks on a byte.
final class RangeLockWork: Sendable {
  /// A time during which a program could rely on its lock on one byte.
  private struct Holding {
    let byte: UInt64
    let kind: FileLockKind
    let moments: ClosedRange<UInt64>

    func conflicts(with other: Holding) -> Bool {
      self.byte == other.byte && self.moments.overlaps(other.moments)
        && (self.kind == .exclusive || other.kind == .exclusive)
    }
  }

  /// The present and former locks of one program.
  private struct Locks {
    private var present: [UInt64: (kind: FileLockKind, since: UInt64)] = [:]
    private var former: [Holding] = []

    var isEmpty: Bool { self.present.isEmpty }

    func hasLock(outside range: Range<UInt64>) -> Bool { self.present.keys.contains { !range.contains($0) } }

    /// Notes a successful request. A lock gets weaker when the request begins, and stronger when it ends.
    mutating func set(_ kind: FileLockKind?, _ range: Range<UInt64>, during moments: ClosedRange<UInt64>) {
      for byte in range where self.present[byte]?.kind != kind {
        let old = self.present[byte]
        let moment = kind == nil || old?.kind == .exclusive ? moments.lowerBound : moments.upperBound
        if let old { self.former.append(Holding(byte: byte, kind: old.kind, moments: old.since...moment)) }
        self.present[byte] = kind.map { ($0, moment) }
      }
    }

    func holdings(until end: UInt64) -> [Holding] {
      self.former
        + self.present.sorted { $0.key < $1.key }.map {
          Holding(byte: $0.key, kind: $0.value.kind, moments: $0.value.since...end)
        }
    }
  }

  private let mountUsers: [Person]
  private let transcript: Transcript
  private let moments = Counter()
  /// The locks of all programs that have ended without losing them.
  private let confirmed = Mutex<[(program: String, holding: Holding)]>([])
  private let programNumbers = Counter()
  private let random = WorldRandom()

  private static let file = TreeModel.FilePath(directory: "/ranges", name: "file")
  private static let path = RangeLockWork.file.description
  private static let byteCount = 5
  private static let requestCount = 4
  /// Nil unlocks.
  private static let kinds: [FileLockKind?] = [.shared, .shared, .exclusive, .exclusive, nil]

  init(_ people: [Person], _ transcript: Transcript) {
    (self.mountUsers, self.transcript) = (people.filter { $0.folder != nil }, transcript)
  }

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory(self.file.directory, mode: 0o755)
    try await owner.writeBytes([1], to: self.path, mode: 0o666)
  }

  /// Runs a program of this person, and one in each mount.
  func performAny(_ person: Person) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      for person in self.mountUsers + [person] { group.addTask { try await self.runProgram(of: person) } }
      try await group.waitForAll()
    }
  }

  private func runProgram(of person: Person) async throws {
    let name = "\(person.name), program \(self.programNumbers.next())"
    try await self.transcript.attempt("lock ranges of \(Self.path)", on: Self.path, by: person) {
      if let folder = person.folder {
        return try await folder.withFile(Self.file, O_RDWR | O_SYNC) { try await self.changeLocks(of: $0, as: name) }
      }
      try await person.client.withOpenFile(Self.path, writes: true) { try await self.changeLocks(of: $0, as: name) }
    }
  }

  private func changeLocks(of file: some LockableFile, as name: String) async throws {
    var locks = Locks()
    for _ in 0..<Self.requestCount {
      let (kind, range) = (self.random.element(of: Self.kinds), self.anyRange())
      // Keep one lock until the end: a program that has released all locks never learns that it had lost them.
      guard kind != nil || locks.hasLock(outside: range) else { continue }
      // Programs that wait while they have locks could deadlock.
      let waits = locks.isEmpty && self.random.chance(30)
      let start = self.moments.next()
      if try await self.request(kind, range, waits: waits, of: file, as: name) {
        locks.set(kind, range, during: start...self.moments.next())
      }
      try await Task.sleep(for: self.random.duration(0...40))
    }
    if locks.isEmpty { return }
    let holdings = locks.holdings(until: self.moments.next())
    // This write fails if the locks were lost.
    try await file.storeByte()
    self.confirm(holdings, of: name)
  }

  private func anyRange() -> Range<UInt64> {
    let start = self.random.number(0...(Self.byteCount - 1))
    return UInt64(start)..<UInt64(min(start + self.random.element(of: [1, 1, 2, 3]), Self.byteCount))
  }

  /// - Returns: false if the lock is refused. The program then keeps its former locks.
  private func request(
    _ kind: FileLockKind?, _ range: Range<UInt64>, waits: Bool, of file: some LockableFile, as name: String
  ) async throws -> Bool {
    let event = self.transcript.begin("\(kind.map { "lock \($0)" } ?? "unlock") \(range)", by: name, on: Self.path)
    do {
      try await file.setLock(kind, range, waits: waits)
      self.transcript.end(event, "done")
      return true
    } catch {
      self.transcript.end(event, "\(error)")
      guard kind != nil, (error as? BlocktreeError)?.reason == .locked else { throw error }
      return false
    }
  }

  private func confirm(_ holdings: [Holding], of program: String) {
    let others = self.confirmed.withLock { confirmed in
      defer { confirmed += holdings.map { (program, $0) } }
      return confirmed
    }
    for own in holdings {
      guard let other = others.first(where: { $0.holding.conflicts(with: own) }) else { continue }
      return self.transcript.report(
        "\(program) (\(own.kind)) and \(other.program) (\(other.holding.kind)) had conflicting locks on byte "
          + "\(own.byte) of \(Self.path)", on: Self.path)
    }
  }
}

private protocol LockableFile {
  func setLock(_ kind: FileLockKind?, _ range: Range<UInt64>, waits: Bool) async throws
  /// Writes a byte, which is stored when this returns.
  func storeByte() async throws
}

extension MountedFile: LockableFile {
  fileprivate func storeByte() async throws { try await self.write([1], at: 0) }
}

extension OpenFile: LockableFile {
  fileprivate func setLock(_ kind: FileLockKind?, _ range: Range<UInt64>, waits: Bool) async throws {
    if let kind {
      _ = try await self.lock(kind, range, patience: waits ? Person.timeout : .zero)
    } else {
      try await self.unlock(range)
    }
  }

  fileprivate func storeByte() async throws { _ = try await self.write([1], at: 0) }
}
