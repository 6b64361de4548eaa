// SPDX-License-Identifier: Apache-2.0

package import Foundation

/// A request message of `Write` or `Upload`.
package protocol ContentMessage {
  var hasHeader: Bool { get }
  var header: Blocktree_V1_WriteHeader { get }
  /// Whether the call continues an interrupted upload.
  var resumesUpload: Bool { get }
  /// Whether this first message is the whole write, even without `total_byte_count`.
  var isWholeWrite: Bool { get }
  var data: Data { get }
  var zeros: UInt64 { get }
  var hasTotalByteCount: Bool { get }
  var totalByteCount: UInt64 { get }
}

extension Blocktree_V1_WriteRequest: ContentMessage {
  package var resumesUpload: Bool { false }

  package var isWholeWrite: Bool {
    guard self.hasHeader, !self.header.endsExplicitly, self.header.stepByteCount == 0 else { return false }
    return self.hasData || self.header.writeMode == .enlarge
  }
}

extension Blocktree_V1_UploadRequest: ContentMessage {
  package var resumesUpload: Bool { !self.resumeToken.isEmpty }
  package var isWholeWrite: Bool { false }
}

extension Blocktree_V1_WriteHeader {
  /// Whether the write stores a new file under the name, instead of changing a file in place.
  package var writesWholeFile: Bool {
    switch self.writeMode {
    case .unspecified, .replace, .create, .copy, .replaceUnchanged: true
    case .atOffset, .append, .enlarge, .UNRECOGNIZED: false
    }
  }

  /// Refuses an unknown mode, and fields that the mode would ignore.
  package func requireFieldsOfMode() throws(WriteFault) {
    if case .UNRECOGNIZED = self.writeMode { throw .unknownMode }
    guard self.offset == 0 || self.writeMode == .atOffset || self.writeMode == .enlarge else { throw .strayOffset }
    guard self.writesWholeFile || !self.takesName else { throw .needsWholeFile(field: "takes_name") }
  }
}

/// Checks the messages of one write in order, and decides whether the write is complete. Nodes and the local endpoint
/// both use it, because the endpoint sends other messages than it receives.
package struct WriteFraming: Sendable {
  /// The most data in one message.
  package static let dataByteCountMax: Int = 1 << 20
  /// More than any file can have. Sums below it cannot overflow.
  private static let byteCountLimit: UInt64 = 1 << 62

  package let header: Blocktree_V1_WriteHeader
  /// The size of the data and zeros so far. A resumed upload begins with the size that is stored.
  package var byteCount: UInt64 = 0
  private var expectsHeader: Bool = true
  /// The fault of any further message; nil before the last message.
  private var faultAfterEnd: WriteFault?

  /// Whether the last message has arrived. The stream may still be open.
  package var hasEndMessage: Bool { self.faultAfterEnd != nil }

  package init(_ header: Blocktree_V1_WriteHeader) { self.header = header }

  package mutating func accept(_ message: some ContentMessage) throws(WriteFault) {
    guard message.hasHeader == self.expectsHeader else { throw .misplacedHeader }
    if let fault = self.faultAfterEnd { throw fault }
    if self.expectsHeader { try self.header.requireFieldsOfMode() }
    self.expectsHeader = false
    guard self.header.writesWholeFile || message.zeros == 0 else { throw .needsWholeFile(field: "zeros") }
    guard message.data.count <= Self.dataByteCountMax else { throw .tooMuchData(byteCount: message.data.count) }
    guard max(message.zeros, self.byteCount) < Self.byteCountLimit else { throw .tooManyZeros }
    self.byteCount += UInt64(message.data.count) + message.zeros
    let step: UInt64 = UInt64(self.header.stepByteCount)
    guard step == 0 || self.byteCount <= step else { throw .wrongStepSize }
    if message.hasTotalByteCount {
      guard message.totalByteCount == self.byteCount else { throw .incomplete }
      self.faultAfterEnd = .messageAfterTotal
    } else if message.isWholeWrite {
      self.faultAfterEnd = .messageAfterWholeWrite
    }
  }

  /// Call this when the caller has closed the stream of a `Write`.
  package func requireComplete() throws(WriteFault) {
    let step: UInt64 = UInt64(self.header.stepByteCount)
    guard step == 0 || self.byteCount == step else { throw .wrongStepSize }
    if self.hasEndMessage { return }
    // An atomic step in an open file can be empty, and a size of 0 looks like none.
    let hasStep: Bool = step > 0 || self.header.hasOperation && !self.header.openFile.isEmpty
    guard hasStep, self.byteCount == step, !self.header.endsExplicitly else { throw .incomplete }
  }
}
