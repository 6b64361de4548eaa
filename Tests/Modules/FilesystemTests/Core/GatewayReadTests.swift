// SPDX-License-Identifier: Apache-2.0

import Actors
import BlocktreeSchema
import Foundation
import Inodes
import Sectors
import SwiftProtobuf
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Reads through a gateway, which cannot keep a version")
struct GatewayReadTests {
  private static let byteCount = 20_000

  /// Runs `body` with a gateway, the gate to its cluster, and the filesystem service of a member.
  private func withGateway(_ body: (Filesystem, Gate, _ member: Filesystem) async throws -> Void) async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let (gate, process) = (Gate(), domain.process)
        gate.dropsPins.withLock { $0 = true }
        let gateway = try await FilesystemParts(
          gatewayTo: GatedVolume(base: group, gate: gate, caller: process.credential), signatures: group.signatures,
          identity: process.credential, keys: process.keys, pool: domain.pool, home: nil, volumes: InProcessVolumes(),
          neighbours: RemoteLookups(), now: presentTime
        ).core
        try await body(gateway, gate, try await domain.filesystem(group))
      }
    }
  }

  @Test("A file that is replaced at any moment of a read has its old or its new content")
  func replacedAtAnyMoment() async throws {
    try await self.withGateway { gateway, gate, member in
      let handler = FilesystemServiceHandler(
        gateway.parts, OpenFiles(gateway.parts, in: ActorRuntime(process: "/node1")),
        introduction: .init(rootCertificate: [], startFrom: { [] }))
      let (old, new) = ([UInt8](repeating: 1, count: Self.byteCount), [UInt8](repeating: 2, count: Self.byteCount))
      for moment in 0... {
        try await member.put("/f", old)
        gate.interrupt(after: moment) { await #expect(throws: Never.self) { try await member.put("/f", new) } }
        let response = try await handler.readInOneMessage(
          .with { $0.path = "/f" }, Invocation(caller: InProcessDomain.owner))
        #expect([old, new].contains(Array(response.data)), "at moment \(moment)")
        guard gate.endInterruption() else { return #expect(moment > 1) }
      }
    }
  }

  @Test("A read that has begun reports a replaced file as a version that is gone, not as a missing file")
  func replacedLater() async throws {
    try await self.withGateway { gateway, _, member in
      try await member.put("/f", [UInt8](repeating: 1, count: Self.byteCount))
      var reader = try await gateway.openForReading(path("/f"), for: InProcessDomain.owner)
      try await member.put("/f", [2])
      let error = await #expect(throws: FilesystemError.self) { try await reader.read(offset: 0, count: 1) }
      guard case .sector(.versionGone) = error else { throw TestError("\(String(describing: error))") }
    }
  }
}
