// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization

/// People write into files at offsets, shrink and grow them, and read them. They take turns with each file, so each
/// read has only one right result. A file is abandoned when a change fails, because that change can take effect later.
struct ContentWork: Sendable {
  private struct File {
    let path: String
    var content = ExpectedContent()
  }

  private final class Table: Sendable {
    /// The files that have a known content, and are not in use.
    let idle = Mutex<[File]>([])
  }

  private let transcript: Transcript
  private let numbers: Counter
  private let table = Table()
  private let random = WorldRandom()

  private static let directory = "/contents"
  private static let sectorSize = 4_096
  private static let writeByteCountMax = 2 * Self.sectorSize
  /// The source of all written bytes. It has no zeros, and its period does not divide the size of a sector.
  private static let pattern = (0..<Self.writeByteCountMax + Self.period).map { UInt8(1 + $0 % Self.period) }
  private static let period = 251

  init(_ transcript: Transcript, _ numbers: Counter) { (self.transcript, self.numbers) = (transcript, numbers) }

  static func prepare(_ owner: Client) async throws { try await owner.makeDirectory(self.directory, mode: 0o770) }

  /// Changes a file, and reads it.
  func performAny(_ person: Person) async throws {
    let idle = self.table.idle.withLock { $0.popLast() }
    var file = idle ?? File(path: "\(Self.directory)/\(self.numbers.next())")
    let isChanged = idle == nil ? try await self.create(&file, by: person) : try await self.change(&file, by: person)
    guard isChanged else { return }
    switch self.random.number(0...9) {
    case 0 where file.content.size > 0: try await self.findHole(in: file, by: person)
    case 1...2:
      let offset = self.anyOffset(in: file)
      try await self.read(offset..<offset + self.anyByteCount(), of: file, by: person)
    default: try await self.readAll(of: file, by: person)
    }
    self.table.idle.withLock { [file] in $0.append(file) }
  }

  /// Reads each file that has a known content.
  func readAll(by owner: Person) async throws {
    for file in self.table.idle.withLock({ $0 }) { try await self.readAll(of: file, by: owner) }
  }

  // MARK: Changes

  private func create(_ file: inout File, by person: Person) async throws -> Bool {
    let (path, bytes) = (file.path, self.anyBytes())
    file.content.write(bytes, at: 0)
    return try await self.transcript.attempt("create \(path) with \(bytes.count) bytes", on: path, by: person) {
      try await person.client.writeBytes(bytes, to: path, mode: 0o660)
    }
  }

  private func change(_ file: inout File, by person: Person) async throws -> Bool {
    let (path, offset) = (file.path, self.anyOffset(in: file))
    if self.random.chance(55) {
      file.content.resize(to: offset)
      return try await self.transcript.attempt("truncate \(path) to \(offset) bytes", on: path, by: person) {
        try await person.client.truncate(path, to: UInt64(offset))
      }
    }
    let (bytes, appends) = (self.anyBytes(), self.random.chance(20))
    let text = appends ? "append \(bytes.count) bytes to \(path)" : "write \(bytes.count) bytes to \(path) at \(offset)"
    file.content.write(bytes, at: appends ? file.content.size : offset)
    return try await self.transcript.attempt(text, on: path, by: person) {
      try await person.client.writeBytes(bytes, to: path, appends ? .append : .at(offset: UInt64(offset)))
    }
  }

  /// An offset that is often near the end of the file, or at the edge of a sector. The sizes cover files with and
  /// without tree nodes: a record holds the leaves of four sectors.
  private func anyOffset(in file: File) -> Int {
    switch self.random.number(0...9) {
    case 0...3: max(0, file.content.size + self.random.number(-100...100))
    case 4...5: self.random.number(0...file.content.size)
    case 6...7: max(0, self.random.number(0...6) * Self.sectorSize + self.random.number(-1...1))
    default: self.random.number(0...6 * Self.sectorSize)
    }
  }

  private func anyByteCount() -> Int {
    self.random.element(of: [
      self.random.number(1...40), self.random.number(1...Self.writeByteCountMax), Self.sectorSize,
    ])
  }

  private func anyBytes() -> [UInt8] {
    let start = self.random.number(0...Self.period)
    return Array(Self.pattern[start..<start + self.anyByteCount()])
  }

  // MARK: Reads

  private func readAll(of file: File, by person: Person) async throws {
    try await self.read(0..<file.content.size + 1, of: file, by: person)
  }

  private func read(_ range: Range<Int>, of file: File, by person: Person) async throws {
    try await self.transcript.attempt("read \(range) of \(file.path)", on: file.path, by: person) {
      let found = try await person.client.readBytes(file.path, at: UInt64(range.lowerBound), count: range.count)
      if found.info.size != UInt64(file.content.size) {
        self.transcript.report("\(file.path) has \(found.info.size) bytes, not \(file.content.size)", on: file.path)
      } else if let mismatch = file.content.mismatch(of: found.bytes, in: range) {
        self.transcript.report("\(person.name) has read \(range) of \(file.path): \(mismatch)", on: file.path)
      }
    }
  }

  /// Requires that a reported hole covers only zeros. Zeros need not be a hole.
  private func findHole(in file: File, by person: Person) async throws {
    let offset = self.random.number(0...file.content.size - 1)
    try await self.transcript.attempt("look for a hole at \(offset) of \(file.path)", on: file.path, by: person) {
      let extent = try await person.client.dataOrHole(in: file.path, at: UInt64(offset))
      guard extent.isHole else { return }
      let hole = offset..<Int(clamping: extent.end)
      guard let mismatch = file.content.mismatch(of: [UInt8](repeating: 0, count: hole.count), in: hole) else { return }
      self.transcript.report("\(file.path) has a hole at \(hole): \(mismatch)", on: file.path)
    }
  }
}
