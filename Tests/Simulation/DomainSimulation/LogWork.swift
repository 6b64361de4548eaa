// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// People who append to the same files, through mounts and with the client. No acknowledged record may be missing.
struct LogWork: Sendable {
  private let files: Observations<TreeModel>
  private let values: Counter
  private let random = WorldRandom()

  static let readPercent = 40
  private static let directory = "/logs"
  private static let paths = ["1", "2"].map { TreeModel.FilePath(directory: Self.directory, name: $0) }

  init(_ transcript: Transcript, _ values: Counter) {
    self.files = Observations(TreeModel(), transcript)
    self.values = values
  }

  static func prepare(_ owner: Client) async throws { try await owner.makeDirectory(self.directory, mode: 0o770) }

  func performAny(_ person: Person) async throws {
    let file = self.random.element(of: Self.paths)
    if self.random.chance(Self.readPercent) { return try await self.read(file, by: person) }
    let value = self.values.next()
    try await self.files.observe(
      .append(file, value), on: file.description, by: person, isRead: false, outcome: { _ in nil }
    ) {
      let bytes = FileRecord.bytes(of: value)
      if let folder = person.folder, try await folder.appendIfPresent(bytes, to: file) { return .done }
      try await person.client.writeBytes(bytes, to: file.description, .append, mode: 0o660)
      return .done
    }
  }

  private func read(_ file: TreeModel.FilePath, by person: Person) async throws {
    try await self.files.observe(
      .read(file), on: file.description, by: person, isRead: true,
      outcome: { $0.reason == .notFound ? .missing : nil }
    ) {
      .values(try FileRecord.validValues(in: await person.client.readBytes(file.description).bytes, of: file))
    }
  }

  static func removeAll(_ owner: Client) async throws {
    for file in self.paths { try await owner.removeIfPresent(file.description) }
  }

  func readAll(by owner: Person) async throws {
    for file in Self.paths { try await self.read(file, by: owner) }
  }

  func check() { self.files.check() }
}
