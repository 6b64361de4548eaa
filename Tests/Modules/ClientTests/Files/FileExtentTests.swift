// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import SwiftProtobuf
import Testing

@testable import BlocktreeClient

@Suite("Holes in a process's answer")
struct FileExtentTests {
  /// An answer about a file of 100 bytes.
  private func response(_ stretch: Blocktree_V1_FileStretch?) -> Blocktree_V1_ReadResponse {
    .with {
      $0.info.fileID = .with { ($0.generation, $0.inode) = (1, 9) }
      $0.info.type = .file
      $0.info.size = 100
      $0.data = Data([1])
      if let stretch { $0.stretch = stretch }
    }
  }

  @Test("The extent at the end of a file is empty")
  func end() throws {
    let stretch = try FileExtent(self.response(nil), at: 100)
    #expect(!stretch.isHole && !stretch.mayContinue && stretch.end == 100)
  }

  @Test("A stretch starts at the requested offset and ends in the file", arguments: [10, 101, 0, .max] as [UInt64])
  func malformed(end: UInt64) throws {
    let hole = Blocktree_V1_FileStretch.with { ($0.isHole, $0.end, $0.mayGoOn) = (true, 11, true) }
    let stretch = try FileExtent(self.response(hole), at: 10)
    #expect(stretch.isHole && stretch.mayContinue && stretch.end == 11)
    #expect(throws: BlocktreeError.self) {
      try FileExtent(self.response(.with { $0.end = end }), at: 10)
    }
  }
}
