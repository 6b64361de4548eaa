// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Glibc
import Synchronization

/// Programs in both mounts that use one file as a database does: they lock a record, read it, write it without `fsync`,
/// and unlock it while the file stays open. Each transaction reads the value of the transaction before it.
final class DatabaseWork: Sendable {
  private struct Transaction {
    let program: String
    let record: Int
    /// When the program got the lock.
    let moment: UInt64
    let read: [UInt8]
    let written: [UInt8]
  }

  private struct State {
    /// Transactions whose writes were stored. Such a write proves that the program still had its lock.
    var committed: [Transaction] = []
    /// Values that may be stored at any time, or never, because their program got an error.
    var uncertainValues: Set<[UInt8]> = []
  }

  private let mountUsers: [Person]
  private let transcript: Transcript
  /// Numbers values and moments.
  private let numbers: Counter
  private let state = Mutex(State())
  private let random = WorldRandom()

  private static let file = TreeModel.FilePath(directory: "/database", name: "file")
  private static let path = DatabaseWork.file.description
  private static let records = 0..<2
  private static let recordByteCount = MemoryLayout<UInt64>.size
  private static let emptyRecord = [UInt8](repeating: 0, count: DatabaseWork.recordByteCount)
  private static let emptyFile = DatabaseWork.records.flatMap { _ in DatabaseWork.emptyRecord }
  private static let transactionCount = 2

  init(_ people: [Person], _ transcript: Transcript, _ numbers: Counter) {
    (self.mountUsers, self.transcript, self.numbers) = (people.filter { $0.folder != nil }, transcript, numbers)
  }

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory(self.file.directory, mode: 0o755)
    try await owner.writeBytes(self.emptyFile, to: self.path, mode: 0o666)
  }

  /// Empties all records.
  static func removeAll(_ owner: Client) async throws {
    try await owner.withOpenFile(self.path, writes: true) { _ = try await $0.write(self.emptyFile, at: 0) }
  }

  private static func range(of record: Int) -> Range<UInt64> {
    UInt64(record * self.recordByteCount)..<UInt64((record + 1) * self.recordByteCount)
  }

  /// Runs a program in each mount.
  func performAny() async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      for person in self.mountUsers { group.addTask { try await self.runProgram(of: person) } }
      try await group.waitForAll()
    }
  }

  private func runProgram(of person: Person) async throws {
    var transactions: [Transaction] = []
    // Only `close` tells whether the writes were stored. Unlocking succeeds even if they have failed.
    let isStored = try await self.transcript.attempt("use the database", on: Self.path, by: person) {
      try await person.folder?.withFile(Self.file, O_RDWR) { file in
        for _ in 0..<Self.transactionCount {
          transactions.append(try await self.update(self.random.element(of: Self.records), in: file, by: person))
          try await Task.sleep(for: self.random.duration(0...200))
        }
      }
    }
    guard isStored else { return }
    self.state.withLock { [transactions] state in
      state.committed += transactions
      state.uncertainValues.subtract(transactions.map(\.written))
    }
  }

  private func update(_ record: Int, in file: MountedFile, by person: Person) async throws -> Transaction {
    let (range, value) = (Self.range(of: record), withUnsafeBytes(of: self.numbers.next()) { Array($0) })
    let event = self.transcript.begin("set record \(record) to \(value)", by: person.name, on: Self.path)
    var outcome = "failed"
    defer { self.transcript.end(event, outcome) }
    try await file.setLock(.exclusive, range, waits: true)
    let moment = self.numbers.next()
    let read = try await file.read(range)
    self.state.withLock { _ = $0.uncertainValues.insert(value) }
    try await file.write(value, at: range.lowerBound)
    try await file.setLock(nil, range, waits: false)
    outcome = "it was \(read)"
    return Transaction(program: person.name, record: record, moment: moment, read: read, written: value)
  }

  // MARK: Checks

  /// Reads all records with a client. All programs must have ended.
  func readAll(by person: Person) async throws {
    try await self.transcript.attempt("read the database", on: Self.path, by: person) {
      let bytes = try await person.client.readBytes(Self.path).bytes
      for record in Self.records {
        let value = Array(bytes.dropFirst(record * Self.recordByteCount).prefix(Self.recordByteCount))
        let read = Transaction(
          program: person.name, record: record, moment: self.numbers.next(), read: value, written: value)
        self.state.withLock { $0.committed.append(read) }
      }
    }
  }

  func check() {
    let state = self.state.withLock { $0 }
    var values = Self.records.map { _ in Self.emptyRecord }
    for transaction in state.committed.sorted(by: { $0.moment < $1.moment }) {
      let (record, read) = (transaction.record, transaction.read)
      guard read == values[record] || state.uncertainValues.contains(read) else {
        return self.transcript.report(
          "\(transaction.program) read \(read) in record \(record) of \(Self.path), "
            + "but the last holder of its lock wrote \(values[record])", on: Self.path)
      }
      values[record] = transaction.written
    }
  }
}
