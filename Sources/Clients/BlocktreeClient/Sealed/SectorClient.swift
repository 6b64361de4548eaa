// SPDX-License-Identifier: Apache-2.0

public import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Calls of the sector service, which stores encrypted sectors and signed records. For programs that verify or decrypt
/// data themselves, and for tools that inspect the stored data. The messages are those of the schema.
public struct SectorClient: Sendable {
  let cluster: ClusterCaller
  /// Time limit for each call; nil for none.
  public var timeout: Duration?

  /// Reads the records of up to 256 inodes, as of one moment, in the requested order. Missing inodes have version 0.
  public func readRecords(_ files: [FileID]) async throws -> [Blocktree_V1_InodeRecord] {
    let request = Blocktree_V1_ReadRecordsRequest.with { $0.fileIds = files.map(\.message) }
    let records = try await self.call { connection, options in
      try await connection.sectors.readRecords(request, options: options).records
    }
    guard records.count == files.count else { throw BlocktreeError.malformedAnswer("records") }
    return records
  }

  /// Reads runs of encrypted sectors or tree nodes of one version, in order, in messages of at most 128 KiB.
  ///
  /// - Parameters:
  ///   - version: 0 for the current one.
  ///   - body: reads the messages while they arrive.
  public func readSectors<Result: Sendable>(
    _ file: FileID, version: UInt64 = 0, runs: [Blocktree_V1_SectorRun],
    _ body: @Sendable @escaping (SectorBlocks) async throws -> Result
  ) async throws -> Result {
    let request = Blocktree_V1_ReadSectorsRequest.with {
      $0.fileID = file.message
      $0.version = version
      $0.runs = runs
    }
    let hasBegun = Flag()
    return try await self.cluster.call(timeout: nil, isReplayable: { !hasBegun.isSet }) { connection, options in
      try await connection.sectors.readSectors(request, options: options) { response in
        let blocks = SectorBlocks(messages: response.messages.makeAsyncIterator())
        hasBegun.set()
        return try await body(blocks)
      }
    }
  }

  /// Reads runs of encrypted sectors or tree nodes into memory.
  func readSectors(_ request: Blocktree_V1_ReadSectorsRequest) async throws -> Blocktree_V1_ReadSectorsResponse {
    try await self.call { connection, options in
      try await connection.sectors.readSectors(request, options: options) { response in
        var whole = Blocktree_V1_ReadSectorsResponse()
        for try await part in response.messages {
          whole.version = part.version
          whole.blocks += part.blocks
        }
        return whole
      }
    }
  }

  /// Reads at most 64 certificate chains by the digests in records, in the requested order. Unknown chains are empty.
  public func readCertificates(_ digests: [[UInt8]]) async throws -> [Blocktree_V1_CertificateChain] {
    let request = Blocktree_V1_ReadCertificatesRequest.with { $0.digests = digests.map { Data($0) } }
    let chains = try await self.call { connection, options in
      try await connection.sectors.readCertificates(request, options: options).chains
    }
    guard chains.count == digests.count else { throw BlocktreeError.malformedAnswer("chains") }
    return chains
  }

  /// Opens a session for commits. Returns 16 bytes for their operation ids.
  public func openSession() async throws -> [UInt8] {
    try await self.call { connection, options in
      Array(try await connection.sectors.openSession(.init(), options: options).session)
    }
  }

  /// Allocates inode numbers, which are never reused.
  public func allocateInodes(_ count: Int) async throws -> Blocktree_V1_AllocateInodesResponse {
    let request = Blocktree_V1_AllocateInodesRequest.with { $0.count = UInt32(clamping: count) }
    return try await self.call { connection, options in
      try await connection.sectors.allocateInodes(request, options: options)
    }
  }

  /// Makes one commit of at most 4 MiB. After a lost answer, the commit is retried only if it has an operation id.
  public func commit(_ request: Blocktree_V1_CommitRequest) async throws -> Blocktree_V1_CommitResponse {
    try await self.call(isRepeatable: request.hasOperation) { connection, options in
      try await connection.sectors.commit(request, options: options)
    }
  }

  /// The status of the service.
  public func status() async throws -> Blocktree_V1_SectorServiceStatusResponse {
    try await self.call { connection, options in
      try await connection.sectors.status(.init(), options: options)
    }
  }

  /// The cluster's generation. Fails at once if all its nodes answer `NOT_SERVING`.
  func generationUnlessDeclined() async throws -> UInt64 {
    var state: ClusterCallState = ClusterCallState(endsIfNotServing: true)
    return try await self.cluster.call(timeout: self.timeout, &state) { connection, options in
      try await connection.withStallTimeout(options) { try await connection.sectors.status(.init(), options: $0) }
    }.generation
  }

  private func call<Result>(
    isRepeatable: Bool = true, _ body: (NodeConnection, CallOptions) async throws -> Result
  ) async throws -> Result {
    try await self.cluster.call(timeout: self.timeout, isRepeatable: { isRepeatable }) { connection, options in
      try await connection.withStallTimeout(options) { try await body(connection, $0) }
    }
  }
}

/// Encrypted sectors and tree nodes that are being received. Can be iterated once.
public struct SectorBlocks: AsyncSequence, AsyncIteratorProtocol {
  public typealias Element = Blocktree_V1_ReadSectorsResponse

  var messages: RPCAsyncSequence<Blocktree_V1_ReadSectorsResponse, any Error>.AsyncIterator

  public func makeAsyncIterator() -> SectorBlocks { self }

  public mutating func next() async throws -> Blocktree_V1_ReadSectorsResponse? {
    do {
      return try await self.messages.next(isolation: #isolation)
    } catch {
      throw try BlocktreeError(thrown: error)
    }
  }
}

extension Client {
  /// Calls of the sector service, in the cluster of the profile's first process.
  public var sectors: SectorClient { SectorClient(cluster: self.core.defaultCluster, timeout: self.timeout) }

  /// Calls of the sector service, in the cluster that stores a file.
  ///
  /// - Parameters:
  ///   - file: the id of the file at `path`, as returned by `stat`.
  ///   - path: must not contain links to other clusters.
  public func sectors(storing file: FileID, at path: String) async throws -> SectorClient {
    guard let parsed = try? TreePath(parsing: try self.treePath(path)) else {
      throw BlocktreeError.invalidPath("malformed", path: path)
    }
    do {
      if try await self.sectors.generationUnlessDeclined() == file.generation { return self.sectors }
    } catch let error as BlocktreeError where error.canTryOtherProcess || error.code == .deadlineExceeded {
      // The profile's first cluster is unreachable, was removed, or stores nothing. Another one may have the file.
    }
    // A directory's own cluster stores the files in it, but the parent cluster stores the credentials of its processes.
    var place = parsed.parent ?? .root
    while true {
      let cluster: ClusterCaller = try await ClusterLookup(client: self, directory: place).run(orStoring: file)
      let sectors = SectorClient(cluster: cluster, timeout: self.timeout)
      if try await sectors.status().generation == file.generation { return sectors }
      guard let parent = cluster.home.parent else {
        throw BlocktreeError(
          code: .failedPrecondition, reason: .wrongGeneration, message: "No cluster on the way to the file stores it.",
          metadata: ["file": "\(file)", "path": path])
      }
      place = parent
    }
  }
}
