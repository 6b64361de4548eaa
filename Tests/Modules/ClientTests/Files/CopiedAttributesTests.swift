// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing

@testable import ClientFixtures

@Suite("Attributes that a copy preserves")
struct CopiedAttributesTests {
  /// Attributes that are not copied. The owner of a copy is its creator, unless the copy is part of a move, and its
  /// access time starts anew. A trash rule belongs to the directory. The sample has no Unix attributes.
  private static let left: Set = ["owner", "accessed", "unix", "clearsSetID", "trash"]

  private static var original: FileInfo {
    get throws {
      var info = try FileInfo.sample()
      info.access = [AccessEntry(path: "/ann", isGroup: false, permission: 4)]
      return info
    }
  }

  @Test("Every attribute is preserved or listed as not copied; add new ones to one of both")
  func complete() throws {
    let changes = CopiedAttributes(try Self.original).changes
    for (label, value) in Mirror(reflecting: changes).children {
      let name = try #require(label)
      // An optional has its value as its only child.
      #expect(Mirror(reflecting: value).children.isEmpty == Self.left.contains(name), "\(name)")
    }
  }

  @Test("Attributes are set after a write only if the write has not set them")
  func missing() throws {
    let info = try Self.original
    let kept = CopiedAttributes(info)
    var written = info
    #expect(!kept.areMissing(from: written))
    // The write has set the time, as precisely as the process can.
    written.modified = Timestamp(nanoseconds: 1)
    #expect(!kept.areMissing(from: written))
    written.mode = 0o600
    #expect(kept.areMissing(from: written))
    written = info
    written.access = []
    #expect(kept.areMissing(from: written))
    written = info
    written.group = "/team"
    #expect(kept.areMissing(from: written))
    written = info
    written.owner = "/people/bob"
    #expect(!kept.areMissing(from: written))
  }

  @Test("Principals whose names differ only in the encoding of an accent are different")
  func accents() throws {
    var info = try Self.original
    info.group = "/Caf\u{e9}"
    info.access = [AccessEntry(path: "/ren\u{e9}", isGroup: false, permission: 4)]
    let kept = CopiedAttributes(info)
    #expect(!kept.areMissing(from: info))
    var written = info
    written.group = "/Cafe\u{301}"
    #expect(kept.areMissing(from: written))
    written = info
    written.access = [AccessEntry(path: "/rene\u{301}", isGroup: false, permission: 4)]
    #expect(kept.areMissing(from: written))
  }

  @Test("Unix user, group and mode are preserved")
  func machine() throws {
    let original = try Self.original
    var info = original
    info.unix = UnixAttributes(uid: 7, gid: 8, mode: 0o600, kind: .fifo)
    let kept = CopiedAttributes(info)
    #expect(kept.changes.unix == UnixAttributes(uid: 7, gid: 8, mode: 0o600))
    #expect(!kept.areMissing(from: info) && kept.areMissing(from: original))
  }

  @Test("A local file has no group and access list for the domain, so the copy keeps its own")
  func fromHere() throws {
    let info = try Self.original
    let kept = CopiedAttributes(mode: info.mode, modified: info.modified)
    #expect(!kept.areMissing(from: info))
    #expect(kept.changes.access == nil && kept.changes.group == nil)
  }
}
