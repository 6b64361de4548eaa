// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Linearizability

/// People who read a file, and save a new version only if the file has not changed since.
struct SaveWork: Sendable {
  private let files: Observations<RegisterModel<UInt64>>
  private let values: Counter
  private let random = WorldRandom()

  /// How often a person writes without reading first.
  static let plainWritePercent = 15
  private static let directory = "/saves"
  private static let path = "\(Self.directory)/file"

  init(_ transcript: Transcript, _ values: Counter) {
    self.files = Observations(RegisterModel(), transcript)
    self.values = values
  }

  static func prepare(_ owner: Client) async throws { try await owner.makeDirectory(self.directory, mode: 0o770) }

  func performAny(_ person: Person) async throws {
    if self.random.chance(Self.plainWritePercent) { return try await self.write(by: person) }
    guard let (expected, info) = try await self.read(by: person), self.random.chance(70) else { return }
    // Give other people time to change the file.
    try await Task.sleep(for: .microseconds(self.random.number(0...20_000)))
    let value = self.values.next()
    try await self.files.observe(
      .compareAndSet(expected: expected, new: value), on: Self.path, by: person, isRead: false,
      isTransfer: true, outcome: { $0.reason == .fileChanged ? .swapped(false) : nil }
    ) {
      let bytes = FileRecord.bytes(of: value)
      try await person.client.write(to: Self.path, replacing: ReplacedFile(info)) { try await $0.write(bytes) }
      return .swapped(true)
    }
  }

  private func write(by person: Person) async throws {
    let value = self.values.next()
    try await self.files.observe(.write(value), on: Self.path, by: person, isRead: false, outcome: { _ in nil }) {
      try await person.client.writeBytes(FileRecord.bytes(of: value), to: Self.path, mode: 0o660)
      return .written
    }
  }

  /// - Returns: nil if there is no file, or if it could not be read.
  private func read(by person: Person) async throws -> (value: UInt64, info: FileInfo)? {
    var found: (value: UInt64, info: FileInfo)?
    try await self.files.observe(
      .read, on: Self.path, by: person, isRead: true, outcome: { $0.reason == .notFound ? .value(nil) : nil }
    ) {
      let file = try await person.client.readBytes(Self.path)
      guard let values = FileRecord.values(in: file.bytes), let value = values.first, values.count == 1 else {
        throw BlocktreeError(code: .dataLoss, message: "The file does not have the content that a person saved.")
      }
      found = (value, file.info)
      return .value(value)
    }
    return found
  }

  static func removeAll(_ owner: Client) async throws { try await owner.removeIfPresent(self.path) }

  func readAll(by owner: Person) async throws { _ = try await self.read(by: owner) }

  func check() { self.files.check() }
}
