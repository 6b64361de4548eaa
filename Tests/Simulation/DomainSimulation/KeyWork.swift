// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Linearizability

/// The owner grants the key of a directory to the guest and revokes it, while the guest tries to read a file in it.
struct KeyWork: Sendable {
  private let owner: Person
  private let guest: Person
  /// Whether the guest has the key.
  private let keys: Observations<RegisterModel<Bool>>
  private let random = WorldRandom()

  private static let directory = "/vault"
  private static let path = "\(Self.directory)/file"

  init(owner: Person, guest: Person, _ transcript: Transcript) {
    (self.owner, self.guest) = (owner, guest)
    self.keys = Observations(RegisterModel(initially: false), transcript)
  }

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory(self.directory, mode: 0o700)
    try await owner.writeBytes([1], to: self.path, mode: 0o600)
  }

  /// Lets the owner grant or revoke the key, and other people read as the guest.
  func performAny(_ person: Person) async throws {
    if person.role == .owner { try await self.setGranted(self.random.chance(50)) } else { try await self.read() }
  }

  func setGranted(_ isGranted: Bool) async throws {
    guard let principal = self.guest.role.path else { return }
    try await self.keys.observe(
      .write(isGranted), on: Self.directory, by: self.owner, isRead: false, outcome: { _ in nil }
    ) {
      if isGranted {
        try await self.owner.client.grant(Self.directory, to: principal, permission: 5, withKey: true)
      } else {
        try await self.owner.client.revoke(Self.directory, from: principal)
      }
      return .written
    }
  }

  private func read() async throws {
    try await self.keys.observe(
      .read, on: Self.directory, by: self.guest, isRead: true,
      outcome: { $0.code == .permissionDenied ? .value(false) : nil }
    ) {
      _ = try await self.guest.client.readBytes(Self.path)
      return .value(true)
    }
  }

  func check() { self.keys.check() }
}
