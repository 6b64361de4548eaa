// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import NIOCore
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Transport

@Suite("Fair shares of connections")
struct ConnectionSharesTests {
  /// Thrown if a connection must be closed that does not exist.
  private struct Missing: Error {}

  /// Opens connections for callers, and closes those that must make room.
  private struct Places {
    var shares: ConnectionShares
    var owners: [UInt64: TreePath?] = [:]
    var last: UInt64 = 0

    init(_ limit: Int) { self.shares = ConnectionShares(limit: limit, anonymousMax: limit / 2) }

    /// Opens a connection for a caller. Returns false if it is refused.
    mutating func take(_ path: String?, _ need: ConnectionPriority = .ordinary) throws -> Bool {
      let principal = try path.map { try TreePath(parsing: $0) }
      self.last += 1
      switch self.shares.admit(self.last, for: principal, need, used: self.owners.count) {
      case .refused: return false
      case .admitted: break
      case .admittedReplacing(let other):
        guard let owner = self.owners.removeValue(forKey: other) else { throw Missing() }
        self.shares.end(other, of: owner)
      }
      self.owners[self.last] = principal
      return true
    }

    /// Opens as many connections for a caller as possible, and returns their number.
    mutating func takeAll(_ path: String?, _ need: ConnectionPriority = .ordinary) throws -> Int {
      var count = 0
      while count <= self.shares.totalLimit, try self.take(path, need) { count += 1 }
      return count
    }
  }

  @Test("No single caller can use all connections", arguments: [2, 3, 4, 8, 16, 100, 1_024])
  func one(limit: Int) throws {
    for path in ["/ann", nil] {
      var places = Places(limit)
      let count = try places.takeAll(path)
      #expect(count >= 1 && count <= limit / 2)
      if limit > 3 { #expect(try places.take("/bob"), "\(limit)") }
      #expect(try places.take("/owner", .administrative))
      #expect(places.owners.count <= limit)
    }
  }

  @Test("Greedy callers share the connections, and leave as many for the next one")
  func several() throws {
    var places = Places(1_024)
    var isAnyAdmitted = true
    while isAnyAdmitted {
      isAnyAdmitted = false
      for path in ["/ann", "/bob"] where try places.take(path) { isAnyAdmitted = true }
    }
    let counts = ["/ann", "/bob"].map { path in places.owners.values.count { $0?.description == path } }
    #expect(counts.allSatisfy { (298...300).contains($0) })
    #expect(try places.takeAll("/cid") > 140)
  }

  @Test("When callers have taken all others, operators still get connections, and handshakes have room")
  func full() throws {
    var places = Places(1_024)
    for number in 0..<2_000 { _ = try places.take("/people/p\(number % 1_000)") }
    #expect(places.owners.count == 896)
    #expect(try !places.take("/ann") && !places.take(nil))
    // Processes that forward callers' requests get a few connections.
    #expect(try places.takeAll("/site/nas1", .forwarding) == 8)
    for number in 0..<100 { _ = try places.takeAll("/site/n\(number)", .forwarding) }
    #expect(places.owners.count == 960)
    #expect(try places.takeAll("/owner", .administrative) == 128)
    #expect(places.owners.count == 960, "Others have given way.")
    #expect(try places.take("/node2", .administrative))
  }

  @Test("The callers with the most connections lose some first")
  func givingWay() throws {
    var places = Places(16)
    #expect(try places.takeAll(nil) == 8)
    while try places.take("/ann") || places.take("/bob") || places.take("/cid") {}
    #expect(try places.take("/owner", .administrative))
    let before = places.owners.values.count { $0 == nil }
    while places.owners.count < 15 { #expect(try places.take("/owner", .administrative)) }
    #expect(try places.take("/node2", .administrative))
    #expect(places.owners.values.count { $0 == nil } == before - 1)
  }

  @Test("Closed connections can be used again")
  func closing() throws {
    var places = Places(16)
    let count = try places.takeAll("/ann")
    for number in places.owners.keys { places.shares.end(number, of: try TreePath(parsing: "/ann")) }
    places.owners = [:]
    #expect(places.shares.count(of: try TreePath(parsing: "/ann")) == 0)
    #expect(try places.takeAll("/ann") == count)
  }
}

@Suite("Sharing a server", .timeLimit(.minutes(15)))
struct SharedServerTests {
  private let domain: TestDomain
  private let security: TransportSecurity

  init() throws {
    self.domain = try TestDomain()
    self.security = try TransportSecurity(root: self.domain.root, identity: self.domain.identity(.process, "/node1"))
  }

  private func user(_ path: String) throws -> Dialer {
    dialer(try TransportSecurity(root: self.domain.root, identity: self.domain.identity(.user, path)))
  }

  private func withServer(
    _ limits: TransportLimits, _ body: @escaping (ServedConnections, NetworkAddress, BytesService) async throws -> Void
  ) async throws {
    try await TransportTests.withServer(
      self.security, limits: limits, needs: { "\($0.path)" == "/owner" ? .administrative : .ordinary }
    ) { server in
      try await body(server.connections, server.address, server.service)
    }
  }

  /// Opens connections until one is refused. The caller must close them.
  private func takeAll(_ dialer: Dialer, _ address: NetworkAddress) async throws -> [NodeConnection] {
    var connections: [NodeConnection] = []
    while connections.count < 32 {
      do throws(ConnectionError) { connections.append(try await dialer.dial(address)) } catch {
        guard case .tooManyConnections = error else { throw error }
        break
      }
    }
    return connections
  }

  @Test("Greedy callers get a clear refusal, and others and the owner can still connect")
  func greedy() async throws {
    var limits = TransportLimits()
    limits.maxConnections = 16
    try await self.withServer(limits) { connections, address, _ in
      let ann = try await self.takeAll(try self.user("/ann"), address)
      #expect(ann.count == 7)
      let bob = try await self.takeAll(try self.user("/bob"), address)
      #expect(bob.count == 4)
      for path in ["/cid", "/owner"] {
        try await self.user(path).withConnection(to: address) {
          expectEqual(try await $0.text(TestMethod.caller), "user \(path)")
        }
      }
      // Idle connections of strangers keep no caller from connecting.
      var silent: [RawClient] = []
      for _ in 0..<20 { silent.append(try await RawClient.connect(address)) }
      try await self.user("/owner").withConnection(to: address) {
        expectEqual(try await $0.text(TestMethod.caller), "user /owner")
      }
      #expect(connections.counts.handshakes + connections.counts.open <= 16)
      for client in silent { try? await client.channel.close() }
      for connection in ann + bob { connection.close() }
      try await eventually { connections.counts == (0, 0) }
      let again = try await self.takeAll(try self.user("/ann"), address)
      #expect(again.count == 7)
      for connection in again { connection.close() }
    }
  }

  @Test("A caller that sends on many connections without being read leaves memory for others")
  func memory() async throws {
    var limits = TransportLimits()
    limits.totalUnreadByteLimit = 4 << 20
    try await self.withServer(limits) { _, address, service in
      let greedy = try self.user("/ann")
      try await withThrowingTaskGroup(of: RPCError?.self) { group in
        for _ in 0..<8 {
          group.addTask {
            try await greedy.withConnection(to: address) { connection in
              do {
                _ = try await connection.call(TestMethod.collect, [UInt8](repeating: 1, count: 600_000))
                return nil
              } catch {
                return error as? RPCError
              }
            }
          }
        }
        // Some calls are refused while the others wait.
        let first = try #require(try await group.next() ?? nil)
        #expect(StatusDetails(first).reason == "TOO_MUCH_AT_ONCE")
        for path in ["/bob", "/owner"] {
          try await self.user(path).withConnection(to: address) { connection in
            let message = [UInt8](repeating: 2, count: 500_000)
            expectEqual(try await connection.call(TestMethod.echo, message), message)
          }
        }
        service.mayCollect.set()
        let refused = try await group.reduce(into: 1) { if $1 != nil { $0 += 1 } }
        #expect(refused < 8)
      }
    }
  }
}

@Suite("The notice that refuses a connection")
struct RefusalNoticeTests {
  @Test("The notice differs from a server's normal first bytes")
  func bytes() {
    let notice = ByteBuffer(bytes: RefusalNotice.bytes)
    #expect(RefusalNotice.isAtStart(of: notice.readableBytesView))
    #expect(notice.readableBytes == 9 + Int(RefusalNotice.bytes[2]))
    // A server's normal settings frame, and an incomplete frame.
    #expect(
      !RefusalNotice.isAtStart(
        of: ByteBuffer(bytes: [0, 0, 12, 4] + [UInt8](repeating: 0, count: 17)).readableBytesView))
    for count in 0..<17 {
      #expect(!RefusalNotice.isAtStart(of: ByteBuffer(bytes: RefusalNotice.bytes.prefix(count)).readableBytesView))
    }
  }
}
