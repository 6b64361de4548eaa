// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation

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
