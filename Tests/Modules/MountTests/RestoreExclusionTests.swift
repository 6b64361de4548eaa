// SPDX-License-Identifier: Apache-2.0

import FUSE
import Testing

@testable import Mount

@Suite("Undoing a refused save")
struct RestoreExclusionTests {
  @Test("a file is never restored and opened for writing at once")
  func excludes() {
    let exclusion: RestoreExclusion = RestoreExclusion()
    let node: FUSENode = .root
    for _ in 0..<2 { #expect(exclusion.tryBeginOpening(node)) }
    exclusion.endOpening(node)
    #expect(!exclusion.beginRestore(of: node))
    exclusion.endOpening(node)
    #expect(exclusion.beginRestore(of: node))
    #expect(!exclusion.tryBeginOpening(node))
    exclusion.endRestore(of: node)
    #expect(exclusion.tryBeginOpening(node))
  }
}
