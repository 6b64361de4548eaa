// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Trust

extension ListingGuesses {
  init(_ message: Blocktree_V1_ListingsAhead) throws(FilesystemError) {
    var toward: PathComponent?
    if !message.toward.isEmpty { do { toward = try PathComponent(message.toward) } catch { throw .invalidPath(error) } }
    self.init(
      directoryCount: Int(message.directoryCount), entryCount: Int(message.entryCount),
      byteCount: Int(message.byteCount), toward: toward)
  }
}
