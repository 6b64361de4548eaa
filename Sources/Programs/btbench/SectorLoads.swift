// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore
internal import Inodes
internal import SwiftProtobuf
internal import Synchronization
internal import Transport
internal import Trust

/// Commits and reads of single sectors, on one connection to the sector service.
struct SectorLoads: Sendable {
  /// The principal that signs the commits.
  let principal: (credential: VerifiedCredential, key: SigningKey)
  let connection: NodeConnection
  /// The directory for new inodes.
  let directory: FileID
  let scale: Scale

  /// Larger messages slow streams down.
  private static let commitsPerMessageMax = 20
  /// The numbers of reads in flight to measure.
  static let callsInFlight = [1, 16, 64]
  /// The maximum number of inodes that the service reserves at once.
  private static let inodesPerLoad: UInt32 = 65_536

  private var service: some Blocktree_V1_SectorService.ClientProtocol {
    Blocktree_V1_SectorService.Client(wrapping: self.connection.client)
  }

  // MARK: Commits

  func measureCommitRates(_ figures: inout Figures) async throws {
    for inFlight in [1, 16, 64, 256] {
      let load = ConcurrentLoad(inFlight: inFlight, duration: self.scale.loadDuration)
      figures.add("commit.unary.\(inFlight)", try await self.measureUnaryCommitRate(load), "commits/s")
    }
    for inFlight in [1, 16, 64, 256] {
      let load = ConcurrentLoad(inFlight: inFlight, duration: self.scale.loadDuration)
      figures.add("commit.stream.\(inFlight)", try await self.measureConcurrentStreamedCommits(load).rate, "commits/s")
    }
  }

  private func measureUnaryCommitRate(_ load: ConcurrentLoad) async throws -> Double {
    let supply = CommitSupply(try await self.makeCommitBuilder(Self.inodesPerLoad))
    return try await self.connection.onEventLoop {
      try await load.measureCallRate {
        let commit = try supply.nextCommit(min(load.inFlight, CommitSupply.batchCountMax))
        try Self.checkCommitResponse(try await self.service.commit(commit.request), isAnswerTo: commit.request)
        return true
      }
    }
  }

  /// Commits sectors over a session stream. Returns the rate and the committed sectors.
  private func measureConcurrentStreamedCommits(
    _ load: ConcurrentLoad, inodeCount: UInt32 = Self.inodesPerLoad
  ) async throws -> (rate: Double, sectors: [CommitBuilder.SectorReference]) {
    let writer = Mutex(try await self.makeCommitBuilder(inodeCount))
    let sectors = Mutex<[CommitBuilder.SectorReference]>([])
    let rate = try await self.connection.onEventLoop {
      try await load.measureSingleSessionRate(of: self.service) { free in
        let commits = try writer.withLock { try $0.makeCommits(free) }
        sectors.withLock { $0 += commits.map(\.sector) }
        let operations = commits.map { commit in
          Blocktree_V1_SectorOperation.with {
            $0.id = commit.sector.file.inode.rawValue
            $0.commit = commit.request
          }
        }
        return Self.messages(operations)
      } take: { result in
        guard case .commit(let response)? = result.result, response.acceptances.count == 1 else {
          throw BenchFailure("a commit failed: \(result)")
        }
      }
    }
    return (rate, sectors.withLock { $0 })
  }

  private func makeCommitBuilder(_ inodeCount: UInt32) async throws -> CommitBuilder {
    let session = try await self.service.openSession(.init())
    let block = try await self.service.allocateInodes(.with { $0.count = inodeCount })
    let status = try await self.service.status(.init())
    return CommitBuilder(
      self.principal, directory: self.directory, sectorSize: Int(status.superblock.sectorSize),
      session: Array(session.session), inodes: block.first..<block.first + UInt64(block.count))
  }

  static func checkCommitResponse(
    _ response: Blocktree_V1_CommitResponse, isAnswerTo request: Blocktree_V1_CommitRequest
  ) throws {
    // After a broken connection, the client retries, and learns that the commit was done.
    guard response.repeatedAnswer || response.acceptances.count == request.records.count,
      response.operation == request.operation
    else { throw BenchFailure("a response does not match its commit") }
  }

  // MARK: Reads

  func measureReads(_ figures: inout Figures) async throws {
    let filling = ConcurrentLoad(inFlight: 64, duration: nil)
    let sectors = try await self.measureConcurrentStreamedCommits(
      filling, inodeCount: UInt32(self.scale.readInodeCount)
    ).sectors
    guard !sectors.isEmpty else { throw BenchFailure("there is nothing to read") }
    for inFlight in Self.callsInFlight {
      let load = ConcurrentLoad(inFlight: inFlight, duration: self.scale.loadDuration)
      figures.add("read.unary.\(inFlight)", try await self.measureUnaryReadRate(load, sectors), "reads/s")
    }
    for inFlight in Self.callsInFlight {
      let load = ConcurrentLoad(inFlight: inFlight, duration: self.scale.loadDuration)
      figures.add("read.stream.\(inFlight)", try await self.measureStreamedReadRate(load, sectors), "reads/s")
    }
  }

  private func measureUnaryReadRate(_ load: ConcurrentLoad, _ sectors: [CommitBuilder.SectorReference]) async throws
    -> Double
  {
    try await self.connection.onEventLoop {
      try await load.measureCallRate {
        let index = Int.random(in: sectors.indices)
        let blocks = try await self.service.readSectors(Self.readRequest(sectors[index])) { response in
          var blocks: [Blocktree_V1_Block] = []
          for try await message in response.messages { blocks += message.blocks }
          return blocks
        }
        try Self.checkSector(blocks, are: sectors[index])
        return true
      }
    }
  }

  private func measureStreamedReadRate(_ load: ConcurrentLoad, _ sectors: [CommitBuilder.SectorReference]) async throws
    -> Double
  {
    try await self.connection.onEventLoop {
      try await load.measureSingleSessionRate(of: self.service) { free in
        let operations = (0..<free).map { _ in
          let index = Int.random(in: sectors.indices)
          return Blocktree_V1_SectorOperation.with {
            $0.id = UInt64(index)
            $0.readSectors = Self.readRequest(sectors[index])
          }
        }
        return [operations]
      } take: { result in
        guard case .readSectors(let response)? = result.result, sectors.indices.contains(Int(clamping: result.id))
        else {
          throw BenchFailure("a read failed: \(result)")
        }
        try Self.checkSector(response.blocks, are: sectors[Int(clamping: result.id)])
      }
    }
  }

  static func readRequest(_ sector: CommitBuilder.SectorReference) -> Blocktree_V1_ReadSectorsRequest {
    .with {
      $0.fileID = sector.file.message
      $0.runs = [.with { $0.count = 1 }]
    }
  }

  /// Verifies a sector, as every reader must: a replica's bytes cannot be trusted before.
  static func checkSector(_ blocks: [Blocktree_V1_Block], are sector: CommitBuilder.SectorReference) throws {
    guard blocks.count == 1, Digest32(sha256: blocks[0].bytes) == sector.digest else {
      throw BenchFailure("inode \(sector.file) differs from the written data")
    }
  }

  private static func messages(_ operations: [Blocktree_V1_SectorOperation]) -> [[Blocktree_V1_SectorOperation]] {
    stride(from: 0, to: operations.count, by: self.commitsPerMessageMax).map {
      Array(operations[$0..<min($0 + self.commitsPerMessageMax, operations.count)])
    }
  }
}
