// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Filesystem
import GRPCCore
import Inodes
import NIOCore
import NIOPosix
import Node
import Sectors
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

extension RemoteVolumes.Timing {
  /// Long timeouts, for a busy machine.
  static var patient: Self {
    var timing = Self()
    (timing.readTimeout, timing.changeTimeout, timing.probeTimeout) = (.seconds(60), .seconds(60), .seconds(60))
    return timing
  }
}

/// A sector cluster in this process that others call over the network. Its domain has two processes that can serve the
/// cluster, one that calls it, and a person.
struct VolumeCluster: Sendable {
  private let cluster: InProcessCluster
  /// Another process of the same directory, which can answer for the member.
  let other: TestPrincipal
  /// A filesystem service at the root.
  let caller: TestPrincipal

  static let sectorSize = 4_096

  init() async throws {
    self.cluster = try await InProcessCluster()
    self.other = try self.cluster.domain.principal(.process, "/node2", services: [.sector])
    self.caller = try self.cluster.domain.principal(.process, "/caller", services: [.filesystem])
    for principal in [self.other, self.caller] { try await self.cluster.add(principal, to: .rootDirectory) }
  }

  /// The only member.
  var node: TestPrincipal { self.cluster.member }
  var person: TestPrincipal { self.cluster.domain.ann }
  var group: SectorCluster { get throws { try self.cluster.group } }

  private func security(_ principal: TestPrincipal) throws -> TransportSecurity {
    try TransportSecurity(root: self.cluster.domain.root, identity: .init(chain: principal.chain, key: principal.key))
  }

  /// Serves the cluster on a free port while `body` runs.
  func serve<Result: Sendable>(
    as process: TestPrincipal? = nil, faults: VolumeFaults? = nil, alongside others: [any RegistrableRPCService] = [],
    _ body: (KnownProcess) async throws -> Result
  ) async throws -> Result {
    let process = process ?? self.node
    let handler = SectorServiceHandler(try self.group)
    let service: any RegistrableRPCService =
      if let faults { FaultySectorService(handler: handler, faults: faults) } else { handler }
    return try await withServices(
      [service, VolumeHealth()] + others, self.security(process),
      // A service with faults handles sessions itself.
      directMethods: faults == nil ? SectorServiceHandler.directMethods : [],
      interceptors: faults.map { [FaultInterceptor(faults: $0)] } ?? []
    ) { address in
      try await body(KnownProcess(path: process.path, addresses: [address]))
    }
  }

  /// Runs the calling process's volumes while `body` runs.
  func withVolumes<Result: Sendable>(
    timing: RemoteVolumes.Timing = .patient, eventLoops: MultiThreadedEventLoopGroup = .singleton,
    _ processes: @escaping RemoteVolumes.ProcessLookup, _ body: (RemoteVolumes, ConnectionPool) async throws -> Result
  ) async throws -> Result {
    var limits = TransportLimits()
    limits.maxBackoff = .milliseconds(100)
    let pool = try ConnectionPool(
      Dialer(self.security(self.caller), group: eventLoops, limits: limits))
    let volumes = RemoteVolumes(
      pool: pool, verifier: self.cluster.domain.verifier, signatures: SignatureCache(), timing: timing,
      processes: processes)
    return try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask { await pool.run() }
      tasks.addTask { await volumes.run() }
      defer { tasks.cancelAll() }
      return try await body(volumes, pool)
    }
  }

  /// Serves the cluster and runs `body` with the calling process's volume.
  func withVolume(
    faults: VolumeFaults? = nil, timing: RemoteVolumes.Timing = .patient,
    _ body: @escaping @Sendable (any Volume) async throws -> Void
  ) async throws {
    try await self.serve(faults: faults) { process in
      try await self.withVolumes(timing: timing) { directory in
        directory == .root ? [process] : []
      } _: { volumes, pool in
        // Connect in advance, because that can take long on a busy machine.
        _ = try await pool.connection(to: #require(process.addresses.first), expecting: process.path)
        try await body(volumes.volume(.root, serving: .root, .rootDirectory))
      }
    }
  }

  /// Commits directly as the member, without the network.
  @discardableResult
  func apply(_ commit: Commit) async throws -> CommitReceipt { try await self.cluster.apply(commit, by: self.node) }

  /// Creates a file in the root directory without the network.
  func makeFile(sectors: [UInt64: [UInt8]] = [:]) async throws -> TestInode {
    try await self.cluster.makeFile(sectors: sectors)
  }
}

struct VolumeTestFailure: Error {}
