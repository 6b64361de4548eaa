// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore

/// Receives the messages of one write. Checks each of them, and that the write is complete.
struct WriteMessages {
  typealias Iterator = RPCAsyncSequence<Blocktree_V1_WriteRequest, any Error>.AsyncIterator

  let first: Blocktree_V1_WriteRequest
  /// Covers the messages so far, if the write has an operation id.
  private(set) var checksum: ContentChecksum = ContentChecksum()
  private var rest: Iterator?
  private var byteCount: UInt64 = 0
  private var hasEndMessage: Bool = false

  /// - Parameter rest: nil for a write of one message.
  init(first: Blocktree_V1_WriteRequest?, rest: Iterator?) throws(FilesystemError) {
    guard let first, first.hasHeader else { throw .invalid(field: "header") }
    self.first = first
    self.rest = rest
    try self.accept(first)
    if rest == nil { try self.requireComplete() }
  }

  /// The next message after the first; nil when the write is complete.
  mutating func next() async throws -> Blocktree_V1_WriteRequest? {
    guard let message = try await self.rest?.next(isolation: #isolation) else {
      // An aborted stream can end without an error.
      try Task.checkCancellation()
      try self.requireComplete()
      return nil
    }
    guard !message.hasHeader else { throw FilesystemError.invalid(field: "header") }
    try self.accept(message)
    return message
  }

  private mutating func accept(_ message: Blocktree_V1_WriteRequest) throws(FilesystemError) {
    let header: Blocktree_V1_WriteHeader = self.first.header
    guard !self.hasEndMessage else { throw .invalid(field: "total_byte_count") }
    guard header.writeMode == .copy || message.zeros == 0 else { throw .invalid(field: "zeros") }
    guard message.data.count <= FileWrites.writeByteCountMax else {
      throw .tooLarge("data", limit: FileWrites.writeByteCountMax, found: message.data.count)
    }
    // The upload refuses sizes that could overflow.
    self.byteCount &+= UInt64(message.data.count) &+ message.zeros
    if header.hasOperation { message.data.withUnsafeBytes { self.checksum.append($0, zeros: message.zeros) } }
    self.hasEndMessage = message.hasTotalByteCount
    if self.hasEndMessage, message.totalByteCount != self.byteCount { throw .uploadIncomplete }
  }

  private func requireComplete() throws(FilesystemError) {
    if self.first.header.endsExplicitly, !self.hasEndMessage { throw .uploadIncomplete }
  }
}
