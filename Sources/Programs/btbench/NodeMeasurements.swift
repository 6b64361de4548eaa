// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Inodes
internal import NIOPosix
internal import Transport
internal import Trust

/// A running node with a client, and the measurements that use both.
struct NodeMeasurements: Sendable {
  let node: BenchNode
  let client: Client
  let scale: Scale

  /// The directory for all test files.
  static let testDirectory = "/bench"

  private static let smallByteCount = 4_096

  private var fileLoads: FileLoads { FileLoads(client: self.client, directory: Self.testDirectory, scale: self.scale) }

  func measure(_ phase: NodeBenchPhase, _ figures: inout Figures) async throws {
    switch phase {
    case .disk, .crypto, .tls, .grpc, .start, .clients, .exposed, .busy: break
    case .commits:
      try await self.withSectorLoads { try await $0.measureCommitRates(&figures) }
    case .reads:
      try await self.withSectorLoads { try await $0.measureReads(&figures) }
    case .stat: try await self.measureStat(&figures)
    case .transfer: try await self.fileLoads.measureLargeFile(&figures)
    case .files: try await self.fileLoads.measureSmallFiles(&figures)
    }
  }

  /// Calls `body` with the path of a file of 4 KiB, and then removes the file.
  func withSmallFile(_ body: (String) async throws -> Void) async throws {
    let path = "\(Self.testDirectory)/small"
    try await self.client.write(PseudorandomData.bytes(Self.smallByteCount), to: path)
    try await body(path)
    try await self.client.remove(path)
  }

  /// Calls `body` with the path of a file of ``Scale/transferByteCount``, and then removes the file.
  func withLargeFile(_ body: (String) async throws -> Void) async throws {
    let path = "\(Self.testDirectory)/large"
    try await self.fileLoads.writeLargeFile(to: path)
    try await body(path)
    try await self.client.remove(path)
  }

  /// Calls `body` with a connection of its own.
  private func withSectorLoads(_ body: (SectorLoads) async throws -> Void) async throws {
    let profile = self.node.ownerProfile
    guard let caller = profile.caller, let point = profile.startingPoints.first else {
      throw BenchFailure("the profile has no caller or no address")
    }
    let directory = try await self.client.stat(Self.testDirectory).id
    let security = try TransportSecurity(
      root: profile.root, identity: .init(chain: caller.credential.chain, key: caller.keys.signing))
    try await Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
      .withConnection(to: point.address, expecting: point.path) { connection in
        try await body(
          SectorLoads(
            principal: (caller.credential, caller.keys.signing), connection: connection,
            directory: Inodes.FileID(
              generation: Generation(directory.generation), inode: InodeNumber(directory.inode)),
            scale: self.scale))
      }
  }

  // MARK: Calls

  private func measureStat(_ figures: inout Figures) async throws {
    let client = self.client
    let path = "\(Self.testDirectory)/stat"
    try await client.write(PseudorandomData.bytes(Self.smallByteCount), to: path)
    for inFlight in [1, 16, 64] {
      let load = ConcurrentLoad(inFlight: inFlight, duration: self.scale.loadDuration)
      let rate = try await client.onEventLoop {
        try await load.measureCallRate {
          guard try await client.stat(path).size == UInt64(Self.smallByteCount) else {
            throw BenchFailure("\(path) differs from the written data")
          }
          return true
        }
      }
      figures.add("stat.unary.\(inFlight)", rate, "calls/s")
    }
    try await client.remove(path)
  }
}
