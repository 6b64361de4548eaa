// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import BlocktreeClient
@testable import Mount

@Suite("The content that a mount has written itself")
final class OwnContentTests {
  private let id = FileID(generation: 1, inode: 2)
  private var own = OwnContent()
  private var token: String? { self.own.token(of: self.id) }

  private func info(_ version: UInt64, _ token: String, size: UInt64 = 100) -> FileInfo {
    var info = FileInfo(
      id: self.id, type: .file, size: size, version: version, linkCount: 1, mode: 0o644, owner: "/ann", group: "/",
      access: [], modified: .now, changed: .now, accessed: .now, created: .now, storedByteCount: 0)
    info.contentToken = token
    return info
  }

  @Test("Writes to an empty file count in any order, also across a rename")
  func writes() {
    self.own.recordState(self.info(1, "empty", size: 0))
    for (version, token) in [(UInt64(3), "b"), (2, "a")] { self.own.recordChange(self.info(version, token)) }
    self.own.recordState(self.info(4, "b"))
    self.own.recordChange(self.info(5, "c"))
    #expect(self.token == "c")
  }

  @Test("After another client's write, the content is not the mount's until it empties the file")
  func colleague() {
    self.own.recordCreation(self.info(1, "mine"))
    self.own.recordState(self.info(2, "theirs"))
    for version in UInt64(3)...100 {
      self.own.recordChange(self.info(version, "mixed"))
      self.own.recordState(self.info(version, "mixed"))
      #expect(self.token != "mixed")
    }
    self.own.recordChange(self.info(101, "empty", size: 0))
    self.own.recordChange(self.info(102, "new"))
    #expect(self.token == "new")
  }

  @Test(
    "A file that has had another time is never the mount's again", arguments: [-200_000_000, -1_200, -2, 0, 18_000],
    [false, true])
  func otherTime(seconds: Int, isDeferred: Bool) {
    let now = Timestamp(seconds: 1_800_000_000, fraction: 0)
    let isOwn = abs(seconds) < 10
    if !isDeferred { self.own.recordCreation(self.info(1, "moved")) }
    self.own.recordTime(Timestamp(seconds: now.seconds + Int64(seconds), fraction: 0), of: self.id, now: now)
    self.own.recordTime(now, of: self.id, now: now)
    if isDeferred { self.own.recordCreation(self.info(1, "moved")) }
    self.own.recordChange(self.info(2, "appended"))
    #expect(self.token == (isOwn ? "appended" : nil))
    self.own.recordChange(self.info(3, "empty", size: 0))
    self.own.recordChange(self.info(4, "new"))
    #expect(self.token == (isOwn ? "new" : nil))
  }

  @Test("Appending to an unknown file does not make it the mount's")
  func append() {
    self.own.recordState(self.info(1, "theirs"))
    self.own.recordChange(self.info(2, "mixed"))
    #expect(self.token == nil)
  }
}
