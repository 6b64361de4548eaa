// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema

/// A run of bytes in a file, from a requested offset on, that are either all stored or all in a hole.
package struct FileExtent: Hashable, Sendable {
  /// The file at the time of the request. If the requested offset is at or after its end, the extent is empty.
  package let info: FileInfo
  /// Whether the bytes are in a hole, and read as zeros.
  package let isHole: Bool
  /// Offset after the last byte; at most the size of the file.
  package let end: UInt64
  /// Whether the run may continue at `end`: one answer covers only a limited part of a file.
  package let mayContinue: Bool

  package init(info: FileInfo, isHole: Bool, end: UInt64, mayGoOn: Bool) {
    (self.info, self.isHole, self.end, self.mayContinue) = (info, isHole, end, mayGoOn)
  }

  /// Treats everything up to the end of the file as data.
  package init(dataOf info: FileInfo) { self.init(info: info, isHole: false, end: info.size, mayGoOn: false) }

  /// - Parameter offset: the requested offset.
  init(_ response: Blocktree_V1_ReadResponse, at offset: UInt64) throws(BlocktreeError) {
    guard response.hasInfo else { throw .malformedAnswer("info") }
    let info = try FileInfo(response.info)
    // The answer has no extent at or after the end of the file.
    guard response.hasStretch else {
      self.init(dataOf: info)
      return
    }
    let stretch = response.stretch
    guard stretch.end > offset, stretch.end <= info.size else { throw .malformedAnswer("stretch") }
    self.init(info: info, isHole: stretch.isHole, end: stretch.end, mayGoOn: stretch.mayGoOn)
  }
}
