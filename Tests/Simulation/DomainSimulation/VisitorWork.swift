// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// A person who gets a credential, and loses it again. Afterwards, this person may read nothing.
struct VisitorWork: DomainChange {
  private let owner: Person
  private let transcript: Transcript
  private let random = WorldRandom()

  private static let path = "/visitor"
  /// Everyone with a credential may read this directory.
  private static let directory = SharedDirectory.notices.rawValue
  /// How long the processes may take to refuse the person. Without faults, it is about a second.
  private static let timeout = Duration.seconds(20)

  init(_ people: [Person], _ transcript: Transcript) {
    self.owner = Person.first(.owner, among: people)
    self.transcript = transcript
  }

  func run(during _: Workload, hasFaults _: Bool) async throws {
    await WorldTime.pass(self.random.duration(0...500))
    try await self.transcript.attempt("invite \(Self.path)", on: Self.path, by: self.owner) {
      try await Person.withVisitor(Self.path, invitedBy: self.owner.client) { visitor in
        _ = try await visitor.listPage(Self.directory)
        await WorldTime.pass(self.random.duration(0...500))
        try await self.owner.client.removeCredentialIfPresent(Self.path)
        await self.transcript.expect("\(Self.path) can read nothing", within: Self.timeout) {
          for _ in 0..<SimulatedCluster.memberCount {
            guard (try? await visitor.listPage(Self.directory)) == nil else { return false }
          }
          return true
        }
      }
    }
  }

  func check(after _: Workload) async throws {}
}
