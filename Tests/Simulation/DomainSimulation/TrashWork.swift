// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization

/// The owner replaces, renames and discards files in a directory with a trash. No content may be lost.
struct TrashWork: Sendable {
  private final class Table: Sendable {
    let acknowledged = Mutex<Set<UInt64>>([])
    let changeCounts: Mutex<[UInt64: Int]> = Mutex([:])
  }

  private let transcript: Transcript
  private let values: Counter
  /// Files are renamed only within a group. Each group's number is part of its names, and differs from the warm-up's.
  private let groups: [UInt64]
  private let table = Table()
  private let random = WorldRandom()

  private static let directory = "/kept"
  /// The trash drops some versions of a file that gets more than eight in ten minutes. Renames can bring all versions
  /// of a group together.
  private static let changesPerGroupMax: Int = 8
  private static let groupCount: Int = 3

  init(_ transcript: Transcript, _ values: Counter) {
    (self.transcript, self.values) = (transcript, values)
    self.groups = (0..<Self.groupCount).map { _ in values.next() }
  }

  static func prepare(_ owner: Client) async throws {
    // All may write here, because only they may list the trash. The sticky bit lets them see only their own items.
    try await owner.makeDirectory(self.directory, mode: 0o1777)
    try await owner.setAttributes(self.directory, AttributeChanges(trash: .kept(seconds: 86_400)))
  }

  /// Lets the owner change files, and other people look into the trash.
  func performAny(_ person: Person) async throws {
    guard person.role == .owner else { return try await self.lookIntoTrash(person) }
    let group = self.random.element(of: self.groups)
    guard self.reserveChange(in: group) else { return }
    let paths = ["a", "b"].map { TreeModel.FilePath(directory: Self.directory, name: "\($0)\(group)") }
    let (file, other) = self.random.chance(50) ? (paths[0], paths[1]) : (paths[1], paths[0])
    switch self.random.number(0...9) {
    case 0...4:
      let value = self.values.next()
      try await self.attempt("write \(value) to \(file)", by: person) {
        try await person.client.writeBytes(FileRecord.bytes(of: value), to: file.description)
        self.table.acknowledged.withLock { _ = $0.insert(value) }
      }
    case 5...7:
      try await self.attempt("rename \(file) to \(other)", by: person) {
        try await person.client.rename(file.description, to: other.description)
      }
    default: try await self.attempt("discard \(file)", by: person) { try await person.client.discard(file.description) }
    }
  }

  /// Counts a change that may move a file of a group to the trash.
  ///
  /// - Returns: whether the trash is sure to keep the file.
  private func reserveChange(in group: UInt64) -> Bool {
    self.table.changeCounts.withLock { counts in
      counts[group, default: 0] += 1
      return counts[group, default: 0] <= Self.changesPerGroupMax
    }
  }

  private func attempt(_ text: String, by person: Person, _ body: () async throws -> Void) async throws {
    try await self.transcript.attempt(text, on: Self.directory, by: person, permitting: [.notFound], body)
  }

  /// People see only items that they may remove.
  private func lookIntoTrash(_ person: Person) async throws {
    try await self.attempt("list the trash", by: person) {
      let items = try await person.client.trash(of: Self.directory)
      guard !items.isEmpty else { return }
      self.transcript.report("\(person.name) sees \(items.count) items in the trash of others", on: Self.directory)
    }
  }

  /// Requires that each acknowledged content still exists, in a file or in the trash.
  func check(by owner: Person) async throws {
    try await self.attempt("look for all contents", by: owner) {
      var found: Set<UInt64> = []
      var names = try await owner.client.trash(of: Self.directory).map(\.name)
      for try await entry in owner.client.list(Self.directory) { names.append(entry.name) }
      for name in names {
        let bytes = try await owner.client.readBytes("\(Self.directory)/\(name)").bytes
        found.formUnion(try FileRecord.validValues(in: bytes, of: .init(directory: Self.directory, name: name)))
      }
      let lost = self.table.acknowledged.withLock { $0.subtracting(found) }.sorted()
      if !lost.isEmpty { self.transcript.report("neither the files nor the trash have \(lost)", on: Self.directory) }
    }
  }
}
