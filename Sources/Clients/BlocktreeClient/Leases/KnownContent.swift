// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport

/// A range of a file whose description a lease covers.
package struct KnownContent: Sendable {
  package let file: PathAndFileID
  package let info: FileInfo
  package let offset: UInt64
  /// The number of requested bytes that the file has.
  package let count: Int

  package init(_ file: PathAndFileID, _ info: FileInfo, offset: UInt64 = 0, count: Int) {
    (self.file, self.info, self.offset) = (file, info, offset)
    self.count = min(max(count, 0), Int(clamping: info.size - min(offset, info.size)))
  }

  /// Nil if the process refuses the read, or has another content. Throws if another attempt may help.
  func read(
    after logIndex: UInt64, over connection: NodeConnection, _ options: CallOptions,
    _ streams: SharedFileOperationStreams
  ) async throws -> [UInt8]? {
    let request: Blocktree_V1_ReadRequest = .with {
      $0.path = self.file.description
      $0.setFileReference(self.file)
      // A length of 0 would ask for everything.
      ($0.offset, $0.length, $0.leasedLogIndex) = (self.offset, UInt64(max(self.count, 1)), logIndex)
    }
    let outcome: FileMessage.Outcome
    do {
      if SharedFileOperationStreams.isLarge(request.transferByteCount) {
        outcome = try await connection.withStallTimeout(options) { try await request.send(over: connection, $0) }
      } else {
        outcome = try await streams.perform(request, over: connection, options)
      }
    } catch {
      let failure: BlocktreeError = try BlocktreeError(thrown: error)
      if failure.isTransient || failure.canTryOtherProcess || failure.code == .deadlineExceeded { throw error }
      return nil
    }
    guard case .read(let answer) = outcome, answer.hasInfo else { throw BlocktreeError.malformedAnswer("read") }
    guard try FileInfo(answer.info).isSameVersion(as: self.info), answer.data.count >= self.count else { return nil }
    return Array(answer.data.prefix(self.count))
  }
}
