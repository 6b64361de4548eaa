// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Transport

@Suite("Uploads at a server", .timeLimit(.minutes(10)))
struct UploadTurnTests {
  private static let piece = [UInt8](repeating: 1, count: 64 << 10)

  private final class Flows: Sendable { let all = Mutex<[RequestFlow]>([]) }

  private func withConnection(
    as kind: VerifiedCredential.PrincipalKind = .user, hooks: ServerCallHooks = ServerCallHooks(),
    _ body: @escaping @Sendable (NodeConnection, BytesService) async throws -> Void
  ) async throws {
    let domain = try TestDomain()
    let security = try TransportSecurity(root: domain.root, identity: domain.identity(.process, "/node1"))
    let caller = dialer(try TransportSecurity(root: domain.root, identity: domain.identity(kind, "/caller")))
    try await withServer(security, hooks: hooks) { server in
      try await caller.withConnection(to: server.address) { try await body($0, server.service) }
    }
  }

  /// Sends an empty first message, and then pieces of 64 KiB.
  private static func upload(pieceCount: Int, _ connection: NodeConnection) async throws {
    let answers = try await connection.stream(TestMethod.upload) { writer in
      try await writer.write([])
      for _ in 0..<pieceCount { try await writer.write(Self.piece) }
    }
    #expect(answers == [Array("\(pieceCount << 16)".utf8)])
  }

  @Test(
    "Before its handler reads, a client can send 256 KiB, but a node or a session a full window",
    arguments: [(VerifiedCredential.PrincipalKind.user, false), (.process, false), (.user, true)])
  func windows(kind: VerifiedCredential.PrincipalKind, isSession: Bool) async throws {
    let (flows, mayRun) = (Flows(), Flag())
    var hooks = ServerCallHooks()
    hooks.admit = { context in
      guard context.descriptor != TestMethod.caller, let flow = context.requestFlow else { return }
      flows.all.withLock { $0.append(flow) }
      await mayRun.wait()
    }
    try await self.withConnection(as: kind, hooks: hooks) { connection, _ in
      try await withThrowingTaskGroup(of: Void.self) { group in
        defer { mayRun.set() }
        group.addTask {
          _ = try await connection.stream(isSession ? TestMethod.echoDirectly : TestMethod.echo) { writer in
            for _ in 0..<64 { try await writer.write(Self.piece) }
          }
        }
        func received() async throws -> Int { try await flows.all.withLock { $0.first }?.arrivals.byteCount ?? 0 }
        let expected = kind == .user && !isSession ? 256 << 10 : TransportLimits().streamWindowByteCount
        try await eventually { try await received() >= expected }
        for _ in 0..<10 { _ = try await connection.call(TestMethod.caller) }
        let byteCount = try await received()
        #expect(byteCount <= expected + (expected > 256 << 10 ? TransportLimits().readAheadByteCount : 0))
        group.cancelAll()
      }
    }
  }

  @Test("Slow streams never wait, and neither does an upload beside them")
  func slowStreams() async throws {
    try await self.withConnection { connection, service in
      service.mayCollect.set()
      let mayEnd = Flag()
      try await withThrowingTaskGroup(of: Void.self) { group in
        for _ in 0..<160 {
          group.addTask {
            let answers = try await connection.stream(TestMethod.upload) { writer in
              try await writer.write(contentsOf: [[], [1], [2]])
              await mayEnd.wait()
            }
            #expect(answers == [Array("2".utf8)])
          }
        }
        try await eventually {
          #expect(service.uploadStarts.waitingCount == 0)
          return service.uploaded.value == 3 * 160
        }
        group.addTask {
          defer { mayEnd.set() }
          try await Self.upload(pieceCount: 48, connection)
        }
        try await group.waitForAll()
      }
    }
  }

  @Test("Large uploads wait while the server is behind, and small ones pass them")
  func backlog() async throws {
    try await self.withConnection { connection, service in
      try await withThrowingTaskGroup(of: Void.self) { group in
        for _ in 0..<200 { group.addTask { try await Self.upload(pieceCount: 12, connection) } }
        // Slots expire, so a slow machine lets more than 16 uploads start.
        try await eventually { service.uploadStarts.waitingCount >= 100 }
        try await Self.upload(pieceCount: 3, connection)
        #expect(service.uploadStarts.waitingCount > 0)
        service.mayCollect.set()
        try await group.waitForAll()
      }
      #expect(service.uploadStarts.waitingCount == 0 && service.uploadStarts.droppedCount == 0)
    }
  }
}
