// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema

/// Expects that files can be read and removed while the disks of a majority are full, even after a leader with a larger
/// disk has accepted a change that does not fit on them.
struct FullDiskCheck: Sendable {
  private let injector: FaultInjector
  private let owner: Person
  private let transcript: Transcript
  private let random = WorldRandom()

  private static let oldFile = "/before-full-disks"
  private static let newFile = "/on-full-disks"
  /// Needs blocks of its own.
  private static let content = [UInt8](repeating: 1, count: 20_000)
  private static let timeout = Duration.seconds(60)
  private static let transferAttemptsMax = 10

  init(_ injector: FaultInjector) {
    (self.injector, self.owner, self.transcript) = (injector, injector.recovery.owner, injector.transcript)
  }

  /// The cluster must be healthy. It may delete the trash, so run this after the checks of the trash.
  func run() async throws {
    let client = self.owner.client
    guard try await self.write(Self.oldFile) else { return }
    let members = 0..<SimulatedCluster.memberCount
    let large = self.random.element(of: members)
    try await self.injector.withoutReserves(on: members.filter { $0 != large }) {
      await self.tryToElect(large)
      let isStored = try await self.write(Self.newFile)
      await self.transcript.expect("a file is read while most disks are full", within: Self.timeout) {
        try await client.readBytes(isStored ? Self.newFile : Self.oldFile).bytes == Self.content
      }
      await self.transcript.expect("a file is removed while most disks are full", within: Self.timeout) {
        try await client.removeIfPresent(Self.oldFile)
        return true
      }
    }
    await self.injector.recovery.waitForHealth()
    await self.transcript.expect("a file is written when the disks have room again", within: Self.timeout) {
      try await client.writeBytes(Self.content, to: Self.newFile)
      return true
    }
  }

  /// - Returns: whether the write was acknowledged.
  private func write(_ path: String) async throws -> Bool {
    try await self.transcript.attempt("write \(path)", on: path, by: self.owner) {
      try await self.owner.client.writeBytes(Self.content, to: path)
    }
  }

  /// A failure is no violation: a leader must step down if the other members refuse one of its entries.
  private func tryToElect(_ member: Int) async {
    let path = "/\(SimulatedCluster.name(member))"
    for _ in 0..<Self.transferAttemptsMax {
      if (try? await self.owner.client.cluster.transferLeadership(to: path)) != nil { return }
      await WorldTime.pass(.milliseconds(200))
    }
  }
}
