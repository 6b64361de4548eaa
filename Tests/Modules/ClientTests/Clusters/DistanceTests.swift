// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import GRPCCore
import Glibc
import NIOCore
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("Slow and distant members", .timeLimit(.minutes(5)))
struct DistanceTests {
  /// Like `btrpc`. A call that waits for this timeout fails its test.
  private let configuration = ClientConfiguration(timeout: .seconds(3_600), connectionPatience: .zero)

  @Test("A transfer waits for addresses that are all slow")
  func slow() async throws {
    try await MockCluster.run(2) { cluster in
      cluster.state.withLock { $0.files["/file"] = .init(inode: 9, bytes: [7]) }
      for member in cluster.members { member.freeze() }
      try await cluster.withClient(knowing: [0, 1], configuration: self.configuration) { client in
        async let file = client.readAll("/file")
        try await eventually("the first round is over") {
          MemberFile.read(in: client.profile.directory)?.content.silent.count == 2
        }
        for member in cluster.members { member.thaw() }
        let bytes = try await file.bytes
        #expect(bytes == [7])
      }
    }
  }

  @Test("A call does not wait for addresses that all refuse it")
  func refused() async throws {
    let ports = try [SilentPort(accepts: false), SilentPort(accepts: false)]
    let profile = try Profile(
      anonymousWithRoot: TestDomain().authority.root.pemRepresentation,
      processes: [.init(path: "/node1", addresses: ports.map { "\($0.address)" })])
    let error = await #expect(throws: BlocktreeError.self) {
      try await withClient(profile, configuration: self.configuration) { try await $0.stat("/") }
    }
    withExtendedLifetime(ports) { #expect(error?.reason == .peerUnreachable) }
    let probe = DistanceProbe(timeout: .seconds(3_600)) { _ in false }
    #expect(try await probe.nearest(of: [profile.startingPoints[1]], insteadOf: profile.startingPoints[0]) == nil)
  }

  @Test("A known member is used at another member's address", arguments: [true, false])
  func otherMember(_ isKnown: Bool) async throws {
    let closed: SilentPort = try SilentPort(accepts: false)
    try await MockCluster.run { cluster in
      try await cluster.withClient(configuration: self.configuration) { client in
        let all: [Profile.StartingPoint] = client.profile.startingPoints
        let known: [Profile.StartingPoint] = [
          Profile.StartingPoint(path: all[isKnown ? 0 : 2].path, address: closed.address),
          Profile.StartingPoint(path: all[1].path, address: all[0].address),
        ]
        let caller: ClusterCaller = ClusterCaller(.root, known, client.core.shared)
        let reached: TreePath? = try? await caller.call(timeout: nil) { connection, _ in connection.peer.path }
        #expect(reached == (isKnown ? all[0].path : nil))
      }
    }
  }

  @Test("Private addresses are told from public ones")
  func privateAddresses() throws {
    for host in ["192.168.1.2", "172.31.0.1", "100.64.0.1", "127.0.0.1", "[::1]", "[fd00::1]", "nas", "nas.local"] {
      #expect(try NetworkAddress(parsing: "\(host):1").isPrivate, "\(host)")
    }
    for host in ["203.0.113.1", "[2001:db8::1]", "ann.example.org", "10.example.org"] {
      #expect(try !NetworkAddress(parsing: "\(host):1").isPrivate, "\(host)")
    }
  }

  @Test("The cause of a failed dial survives the pool and the broker")
  func causes() throws {
    let address = try NetworkAddress(parsing: "127.0.0.1:1")
    func error(_ own: any Error, helper: any Error = ConnectionError.closed) -> ConnectionError {
      var failure = DialFailure(own)
      failure.brokerError = StatusDetails(describing: helper)
      return .backingOff(retryAfter: .zero, ConnectionError.unreachable(address, failure))
    }
    let (timeout, refusal) = (ChannelError.connectTimeout(.seconds(2)), IOError(errnoCode: ECONNREFUSED, reason: ""))
    #expect(error(timeout).isTimeout && !error(timeout).showsRunningProcess)
    #expect(error(IOError(errnoCode: ENETUNREACH, reason: "")).isNetworkDown)
    #expect(error(ConnectionError.handshakeTimedOut).showsRunningProcess)
    #expect(error(ConnectionError.handshakeFailed("SSLV3_ALERT_BAD_CERTIFICATE")).isOwnCertificateRejected)
    let notMade = StatusDetails(code: .unavailable, message: "", reason: "CONNECTION_NOT_MADE")
    #expect(error(refusal, helper: notMade).showsRunningProcess)
    // A helper's refusal says nothing about the dialled node.
    let alert = ConnectionError.handshakeFailed("SSLV3_ALERT_BAD_CERTIFICATE")
    #expect(!error(refusal, helper: alert).isOwnCertificateRejected)
    let refused = error(refusal, helper: ConnectionError.handshakeTimedOut)
    #expect(!refused.isTimeout && !refused.isNetworkDown && !refused.showsRunningProcess)
  }

  @Test("The nearest member is chosen for a minute, unless it is avoided or no longer known")
  func nearest() async throws {
    try await MockCluster.run { cluster in
      try await cluster.withClient { client in
        let (all, pool, start) = (client.profile.startingPoints, client.core.shared.pool, ContinuousClock.now)
        for point in all { _ = try await pool.connection(to: point.address, expecting: point.path) }
        let near = Mutex([all[2].address])
        let probe = DistanceProbe(timeout: .seconds(3_600)) { address in
          if !near.withLock({ $0.contains(address) }) { try? await Task.sleep(for: .seconds(3_600)) }
          return true
        }
        let nearest = NearestMember(pool: pool, probe: probe)
        func choice(at second: Int, among count: Int = 3) async -> TreePath? {
          await nearest.connection(among: Array(all.prefix(count)), now: start + .seconds(second))?.peer.path
        }
        #expect(await choice(at: 0) == all[2].path)
        near.withLock { $0 = [all[1].address] }
        #expect(await choice(at: 59) == all[2].path)
        #expect(await choice(at: 60) == all[1].path)
        near.withLock { $0.append(all[2].address) }
        nearest.avoid(try #require(all[1].path), now: start + .seconds(61))
        #expect(await choice(at: 61) == all[2].path)
        #expect(await choice(at: 62, among: 2) == nil)
        near.withLock { $0 = [all[0].address] }
        #expect(await choice(at: 200) == nil)
      }
    }
  }

  @Test("Of the members with one address, the one that answers there is the nearest", arguments: [false, true])
  func sharedAddress(_ isUsualShared: Bool) async throws {
    try await MockCluster.run { cluster in
      try await cluster.withClient { client in
        let (all, pool) = (client.profile.startingPoints, client.core.shared.pool)
        let near: NetworkAddress = all[2].address
        _ = try await pool.connection(to: near)
        let probe: DistanceProbe = DistanceProbe(timeout: .seconds(3_600)) { address in
          if address != near { try? await Task.sleep(for: .seconds(3_600)) }
          return true
        }
        var known: [Profile.StartingPoint] = all.map { Profile.StartingPoint(path: $0.path, address: near) }
        if !isUsualShared { known[0] = all[0] }
        let chosen: NodeConnection? = await NearestMember(pool: pool, probe: probe).connection(among: known, now: .now)
        #expect(chosen?.peer.path == all[2].path)
      }
    }
  }

  @Test("A read leaves a member that lags, whether it is the usual or the nearest one", arguments: [0, 1])
  func lag(_ lagging: Int) async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { ($0.readingFollowers, $0.lagging) = ([1, 2], [lagging]) }
      defer { cluster.state.withLock { $0.lagging = [] } }
      if lagging == 1 { await cluster.members[0].end() }
      try await cluster.withClient(knowing: [0, 1], configuration: self.configuration) { client in
        let third = try KnownProcess(path: TreePath(parsing: "/node3"), addresses: [cluster.members[2].address])
        let server = try await client.core.performRouted("/", timeout: nil, isMutation: false) { attempt in
          let caller = attempt.cluster
          let read = ClusterRead<String>(cluster: caller, path: "/") { connection, options, _ in
            caller.learn(third)
            _ = try await connection.filesystem.stat(.with { $0.path = "/" }, options: options)
            return "\(connection.peer.path)"
          }
          return try await read.performAtBestMember(in: &attempt)
        }
        #expect(server != cluster.members[lagging].path)
      }
    }
  }

  @Test("An abandoned attempt delivers nothing, and the next one cannot be abandoned")
  func abandonedOnce() throws {
    let delivery = ReadDelivery()
    #expect(delivery.abandonAttempt())
    #expect(throws: BlocktreeError.self) { try delivery.begin() }
    delivery.endAttempt()
    #expect(!delivery.abandonAttempt())
    try delivery.begin()
  }

  @Test("A member is reached at the profile's address if its published one is wrong")
  func forwardedPort() async throws {
    try await MockCluster.run(2) { cluster in
      let port = try SilentPort(accepts: false)
      try await cluster.withProfile([1]) { profile in
        try await withClient(profile.starting(from: ["\(cluster.members[0].address)"])) { client in
          let member = Blocktree_V1_ClusterMember.with { ($0.process, $0.addresses) = ("/node2", ["\(port.address)"]) }
          let reached = try await client.core.shared.members.call(
            member, of: client.core.defaultCluster, timeout: .seconds(120), isThorough: true
          ) { "\($0.peer.path)" }
          #expect(reached == "/node2")
        }
      }
    }
  }
}
