// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// The owner replaces a file, and its former version is listed, read and restored. The guest may remove files from the
/// directory, but may use the version only if the present file is open to the guest.
struct VersionWork: Sendable {
  private let owner: Person
  private let guest: Person
  private let transcript: Transcript
  private let values: Counter
  private let random = WorldRandom()

  private static let directory = "/versions"

  init(_ people: [Person], _ transcript: Transcript, _ values: Counter) {
    (self.owner, self.guest) = (Person.first(.owner, among: people), Person.first(.guest, among: people))
    (self.transcript, self.values) = (transcript, values)
  }

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory(self.directory, mode: 0o770)
    try await owner.setAttributes(self.directory, AttributeChanges(trash: .kept(seconds: 86_400)))
  }

  /// Uses a new file, so that each step has only one right result. Ends at the first error.
  func replaceAndRestore() async throws {
    let (former, present) = (self.values.next(), self.values.next())
    let file = TreeModel.FilePath(directory: Self.directory, name: "\(former)")
    let (path, isClosed) = (file.description, self.random.chance(50))
    let text = "replace \(path), \(isClosed ? "close it, " : "")and restore its version"
    try await self.transcript.attempt(text, on: path, by: self.owner) {
      for value in [former, present] {
        try await self.owner.client.writeBytes(FileRecord.bytes(of: value), to: path, mode: 0o660)
      }
      // The version keeps its open mode.
      if isClosed { try await self.owner.client.setAttributes(path, AttributeChanges(mode: 0o600)) }
      let reader = isClosed ? self.owner : self.guest
      do {
        guard let version = try await self.onlyVersion(of: file, holding: former, by: reader) else { return }
        if isClosed { try await self.requireRefusals(version, of: path) }
        try await reader.client.restoreVersion(version, inPlaceOf: path)
        try await self.require(former, in: path, of: path, by: reader)
        _ = try await self.onlyVersion(of: file, holding: present, by: reader)
      } catch let error as BlocktreeError where error.reason == .notFound && self.transcript.hadFullDisk {
        // The version was deleted to make room.
      }
    }
  }

  /// Requires that a file has exactly one former version, with this value.
  ///
  /// - Returns: the path of the version; nil if the file has none, or several.
  private func onlyVersion(
    of file: TreeModel.FilePath, holding value: UInt64, by person: Person
  ) async throws -> String? {
    let versions = try await person.client.trash(of: Self.directory).filter { $0.trash?.versionOf == file.name }
    guard versions.count == 1 else {
      if versions.isEmpty, self.transcript.hadFullDisk { return nil }
      self.transcript.report("\(person.name) sees \(versions.count) versions of \(file), not 1", on: file.description)
      return nil
    }
    let path = "\(Self.directory)/\(versions[0].name)"
    try await self.require(value, in: path, of: file.description, by: person)
    return path
  }

  private func require(_ value: UInt64, in path: String, of file: String, by person: Person) async throws {
    let bytes = try await person.client.readBytes(path).bytes
    if bytes != FileRecord.bytes(of: value) { self.transcript.report("\(path) does not hold \(value)", on: file) }
  }

  private func requireRefusals(_ version: String, of path: String) async throws {
    let client = self.guest.client
    try await self.requireRefusal("read", of: path) { _ = try await client.readBytes(version) }
    try await self.requireRefusal("restored", of: path) { try await client.restoreVersion(version, inPlaceOf: path) }
    try await self.requireRefusal("moved", of: path) { try await client.rename(version, to: "\(path)-taken") }
  }

  private func requireRefusal(_ verb: String, of path: String, _ body: () async throws -> Void) async throws {
    do { try await body() } catch let error as BlocktreeError where error.code == .permissionDenied { return }
    self.transcript.report("\(self.guest.name) has \(verb) a version of the closed file \(path)", on: path)
  }
}
