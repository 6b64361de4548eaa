// SPDX-License-Identifier: Apache-2.0

public import BlocktreeSchema

/// Performs operations of the sector service. To perform many at the same time, start a task for each.
///
/// Each operation is a separate call, as with ``SectorClient``, which has the same operations. The service combines
/// commits that arrive at the same time.
public final class SectorSession: Sendable {
  private let client: SectorClient

  init(_ client: SectorClient) { self.client = client }

  /// Makes one commit; see ``SectorClient/commit(_:)``.
  public func commit(_ request: Blocktree_V1_CommitRequest) async throws -> Blocktree_V1_CommitResponse {
    try await self.client.commit(request)
  }

  /// Reads encrypted sectors or tree nodes into memory.
  public func readSectors(_ request: Blocktree_V1_ReadSectorsRequest) async throws -> Blocktree_V1_ReadSectorsResponse {
    try await self.client.readSectors(request)
  }

  /// Reads the records of inodes; see ``SectorClient/readRecords(_:)``.
  public func readRecords(_ files: [FileID]) async throws -> [Blocktree_V1_InodeRecord] {
    try await self.client.readRecords(files)
  }

  /// Allocates inode numbers; see ``SectorClient/allocateInodes(_:)``.
  public func allocateInodes(_ count: Int) async throws -> Blocktree_V1_AllocateInodesResponse {
    try await self.client.allocateInodes(count)
  }
}

extension Client {
  /// Calls `body` with a session of the sector service; see ``withFileSession(_:)``.
  public func withSectorSession<Result>(_ body: (SectorSession) async throws -> Result) async throws -> Result {
    try await body(SectorSession(self.sectors))
  }
}
