// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore

/// Receives the messages of one write. Checks each of them, and that the write is complete.
struct WriteMessages {
  typealias Iterator = RPCAsyncSequence<Blocktree_V1_WriteRequest, any Error>.AsyncIterator

  let first: Blocktree_V1_WriteRequest
  /// Covers the messages so far, if the write has an operation id.
  var checksum: ContentChecksum { self.validator.checksum }
  /// Whether the last message has arrived. The stream may still be open.
  var hasEndMessage: Bool { self.validator.hasEndMessage }
  private var rest: Iterator?
  private(set) var validator: WriteValidator

  /// - Parameter rest: nil for a write in a session, which is one message.
  init(first: Blocktree_V1_WriteRequest?, rest: Iterator?) throws(FilesystemError) {
    guard var first, first.hasHeader else { throw .invalidWrite(.misplacedHeader) }
    // A session's write cannot be cut short, so absent data means empty data.
    if rest == nil, !first.hasData { first.data = Data() }
    self.first = first
    self.rest = rest
    self.validator = WriteValidator(first.header)
    try self.validator.accept(first)
    if rest == nil { try self.validator.requireComplete() }
  }

  /// The next message after the first; nil when the write is complete.
  mutating func next() async throws -> Blocktree_V1_WriteRequest? {
    guard let message = try await self.rest?.next(isolation: #isolation) else {
      self.rest = nil
      // An aborted stream can end without an error.
      try Task.checkCancellation()
      try self.validator.requireComplete()
      return nil
    }
    try self.validator.accept(message)
    return message
  }
}

/// Checks the messages of one call in order, and sums up their content.
struct WriteValidator {
  /// Covers the content so far, if the write has an operation id.
  var checksum: ContentChecksum = ContentChecksum()
  private var framing: WriteFraming

  var header: Blocktree_V1_WriteHeader { self.framing.header }
  var hasEndMessage: Bool { self.framing.hasEndMessage }
  var byteCount: UInt64 {
    get { self.framing.byteCount }
    set { self.framing.byteCount = newValue }
  }

  init(_ header: Blocktree_V1_WriteHeader) { self.framing = WriteFraming(header) }

  mutating func accept(_ message: some ContentMessage) throws(FilesystemError) {
    do throws(WriteFault) { try self.framing.accept(message) } catch { throw FilesystemError(error) }
    if self.header.hasOperation { message.data.withUnsafeBytes { self.checksum.append($0, zeros: message.zeros) } }
  }

  func requireComplete() throws(FilesystemError) {
    do throws(WriteFault) { try self.framing.requireComplete() } catch { throw FilesystemError(error) }
  }
}

extension FilesystemError {
  init(_ fault: WriteFault) {
    switch fault {
    case .incomplete: self = .uploadIncomplete
    case .tooMuchData(let byteCount): self = .tooLarge("data", limit: WriteFraming.dataByteCountMax, found: byteCount)
    case .tooManyZeros: self = .outOfRange
    default: self = .invalidWrite(fault)
    }
  }
}
