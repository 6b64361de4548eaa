// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// The resident removes a file, and restores it from the trash. The guest may write to the directory, but may not take
/// the file.
struct RestorationWork: Sendable {
  private let resident: Person
  private let guest: Person
  private let transcript: Transcript
  private let values: Counter
  private let random = WorldRandom()

  private static let directory = "/removed"

  init(_ people: [Person], _ transcript: Transcript, _ values: Counter) {
    (self.resident, self.guest) = (Person.first(.resident, among: people), Person.first(.guest, among: people))
    (self.transcript, self.values) = (transcript, values)
  }

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory(self.directory, mode: 0o1770)
    try await owner.setAttributes(self.directory, AttributeChanges(trash: .kept(seconds: 86_400)))
  }

  /// Uses a new file, so that each step has only one right result. Ends at the first error.
  func removeAndRestore() async throws {
    let (client, value) = (self.resident.client, self.values.next())
    let (name, bytes) = ("\(value)", FileRecord.bytes(of: value))
    let path = "\(Self.directory)/\(name)"
    try await self.transcript.attempt("remove \(path), and restore it", on: path, by: self.resident) {
      let original = try await client.writeBytes(bytes, to: path, mode: 0o640)
      try await client.discard(path)
      let items = try await self.trashItems(named: name)
      guard items.count == 1 else {
        if items.isEmpty, self.transcript.hadFullDisk { return }
        return self.transcript.report("the trash has \(path) \(items.count) times", on: path)
      }
      do {
        if self.random.chance(30) { try await self.requireGuestIsRefused(items[0], path) }
        // `btrpc trash restore` does the same.
        try await client.rename(items[0], to: path, replaces: false)
      } catch let error as BlocktreeError where error.reason == .notFound && self.transcript.hadFullDisk {
        // The file was deleted to make room.
        return
      }
      let file = try await client.readBytes(path)
      if file.bytes != bytes || (file.info.id, file.info.mode) != (original.id, original.mode) {
        self.transcript.report("\(path) is not the file that was removed: \(file.info)", on: path)
      }
      if try await !self.trashItems(named: name).isEmpty {
        self.transcript.report("\(path) was restored, but is still in the trash", on: path)
      }
    }
  }

  /// The paths of the items that had this name.
  private func trashItems(named name: String) async throws -> [String] {
    try await self.resident.client.trash(of: Self.directory).filter { $0.trash?.originalName == name }
      .map { "\(Self.directory)/\($0.name)" }
  }

  private func requireGuestIsRefused(_ item: String, _ path: String) async throws {
    do { try await self.guest.client.rename(item, to: path, replaces: false) } catch let error as BlocktreeError {
      if error.code == .permissionDenied || error.code == .notFound { return }
      throw error
    }
    self.transcript.report("\(self.guest.name) has restored \(path), which belongs to \(self.resident.name)", on: path)
  }
}
