// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import SwiftProtobuf
internal import Trust

/// Checks the answers to commits and reads of single sectors.
enum SectorChecks {
  static func checkCommitResponse(
    _ response: Blocktree_V1_CommitResponse, isAnswerTo request: Blocktree_V1_CommitRequest
  ) throws {
    // After a broken connection, the client retries, and learns that the commit was done.
    guard response.repeatedAnswer || response.acceptances.count == request.records.count,
      response.operation == request.operation
    else { throw BenchFailure("a response does not match its commit") }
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
}
