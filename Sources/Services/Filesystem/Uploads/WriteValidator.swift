// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation

/// A request message of `Write` or `Upload`.
protocol ContentMessage {
  var hasHeader: Bool { get }
  var header: Blocktree_V1_WriteHeader { get }
  /// Whether the call continues an interrupted upload.
  var resumesUpload: Bool { get }
  var data: Data { get }
  var zeros: UInt64 { get }
  var hasTotalByteCount: Bool { get }
  var totalByteCount: UInt64 { get }
}

extension Blocktree_V1_WriteRequest: ContentMessage {
  var resumesUpload: Bool { false }
}

extension Blocktree_V1_UploadRequest: ContentMessage {
  var resumesUpload: Bool { !self.resumeToken.isEmpty }
}

/// Checks the messages of one call in order, and sums up their content.
struct WriteValidator {
  let header: Blocktree_V1_WriteHeader
  /// Covers the content so far, if the write has an operation id.
  var checksum: ContentChecksum = ContentChecksum()
  var byteCount: UInt64 = 0
  private(set) var hasEndMessage: Bool = false
  private var expectsHeader: Bool = true

  init(_ header: Blocktree_V1_WriteHeader) { self.header = header }

  mutating func accept(_ message: some ContentMessage) throws(FilesystemError) {
    guard message.hasHeader == self.expectsHeader else { throw .invalid(field: "header") }
    self.expectsHeader = false
    guard !self.hasEndMessage else { throw .invalid(field: "total_byte_count") }
    guard self.header.writeMode == .copy || message.zeros == 0 else { throw .invalid(field: "zeros") }
    guard message.data.count <= FileWrites.writeByteCountMax else {
      throw .tooLarge("data", limit: FileWrites.writeByteCountMax, found: message.data.count)
    }
    // The upload refuses sizes that could overflow.
    self.byteCount &+= UInt64(message.data.count) &+ message.zeros
    if self.header.hasOperation { message.data.withUnsafeBytes { self.checksum.append($0, zeros: message.zeros) } }
    self.hasEndMessage = message.hasTotalByteCount
    if self.hasEndMessage, message.totalByteCount != self.byteCount { throw .uploadIncomplete }
  }
}
