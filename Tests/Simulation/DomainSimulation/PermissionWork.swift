// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Linearizability

/// Files that the owner opens to the guest and closes again, while the guest tries to read them.
struct PermissionWork: Sendable {
  private let owner: Person
  private let guest: Person
  /// Whether the guest may read each file.
  private let files: Observations<RegisterModel<Bool>>
  private let random = WorldRandom()

  private static let directory = "/lent"
  private static let paths = (1...3).map { "\(Self.directory)/\($0)" }

  init(_ people: [Person], _ transcript: Transcript) {
    (self.owner, self.guest) = (Person.first(.owner, among: people), Person.first(.guest, among: people))
    self.files = Observations(RegisterModel(initially: false), transcript)
  }

  static func prepare(_ people: [Person]) async throws {
    try await people[0].client.makeDirectory(self.directory, mode: 0o755)
    for path in self.paths { try await people[0].client.writeBytes([1], to: path, mode: 0o600) }
  }

  /// Closes all files again.
  static func reset(_ people: [Person]) async throws {
    for path in self.paths { try await people[0].client.setAttributes(path, AttributeChanges(mode: 0o600)) }
  }

  func performAny(_ person: Person) async throws {
    let path = self.random.element(of: Self.paths)
    if person.role == .owner {
      try await self.setReadable(path, self.random.chance(50))
    } else {
      try await self.read(path)
    }
  }

  private func setReadable(_ path: String, _ isReadable: Bool) async throws {
    try await self.files.observe(
      .write(isReadable), on: path, by: self.owner, isRead: false, outcome: { _ in nil }
    ) {
      try await self.owner.client.setAttributes(path, AttributeChanges(mode: isReadable ? 0o644 : 0o600))
      return .written
    }
  }

  private func read(_ path: String) async throws {
    try await self.files.observe(
      .read, on: path, by: self.guest, isRead: true,
      outcome: { $0.code == .permissionDenied ? .value(false) : nil }
    ) {
      _ = try await self.guest.client.readBytes(path)
      return .value(true)
    }
  }

  func check() { self.files.check() }
}
