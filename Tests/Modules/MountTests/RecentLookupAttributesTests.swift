// SPDX-License-Identifier: Apache-2.0

import FUSE
import Testing

@testable import Mount

@Suite("Attributes from the latest lookup")
struct RecentLookupAttributesTests {
  private static let node = FUSENode(rawValue: 7)
  private static let now = ContinuousClock.now

  private static func entry(_ node: FUSENode) -> FUSEEntry {
    let time = FUSETime(seconds: 1, nanoseconds: 0)
    return FUSEEntry(
      node: node,
      attributes: FUSEAttributes(
        inode: node.rawValue, mode: 0o100644, linkCount: 1, uid: 0, gid: 0, size: 3, blockCount: 8, accessed: time,
        modified: time, changed: time))
  }

  @Test("They answer one request of the same thread for the same file, shortly after the lookup")
  func answers() {
    var lookups = RecentLookupAttributes()
    let entry = Self.entry(Self.node)
    lookups.recordLookup(entry, by: 5, at: Self.now)
    #expect(lookups.takeAttributes(Self.node, by: 6, at: Self.now) == nil)
    #expect(lookups.takeAttributes(Self.node, by: 5, at: Self.now + .microseconds(100)) == entry.attributes)
    #expect(lookups.takeAttributes(Self.node, by: 5, at: Self.now + .microseconds(100)) == nil)
  }

  @Test("They do not answer after other operations, for other files, later, or for unknown threads")
  func silence() {
    var lookups = RecentLookupAttributes()
    lookups.recordLookup(Self.entry(Self.node), by: 5, at: Self.now)
    #expect(lookups.takeAttributes(nil, by: 5, at: Self.now) == nil)
    #expect(lookups.takeAttributes(Self.node, by: 5, at: Self.now) == nil)
    lookups.recordLookup(Self.entry(Self.node), by: 5, at: Self.now)
    #expect(lookups.takeAttributes(FUSENode(rawValue: 8), by: 5, at: Self.now) == nil)
    lookups.recordLookup(Self.entry(Self.node), by: 5, at: Self.now)
    #expect(lookups.takeAttributes(Self.node, by: 5, at: Self.now + .milliseconds(1)) == nil)
    lookups.recordLookup(Self.entry(Self.node), by: 0, at: Self.now)
    #expect(lookups.takeAttributes(Self.node, by: 0, at: Self.now) == nil)
  }

  @Test("Only a few lookups are kept, the latest")
  func bounds() {
    var lookups = RecentLookupAttributes()
    for thread in 1...1_000 { lookups.recordLookup(Self.entry(Self.node), by: UInt32(thread), at: Self.now) }
    let known = (1...1_000).count { lookups.takeAttributes(Self.node, by: UInt32($0), at: Self.now) != nil }
    #expect((1...100).contains(known))
    for thread in 1...1_000 {
      let time = Self.now + .milliseconds(thread)
      lookups.recordLookup(Self.entry(Self.node), by: UInt32(thread), at: time)
      #expect(lookups.takeAttributes(Self.node, by: UInt32(thread), at: time) != nil)
    }
  }
}
