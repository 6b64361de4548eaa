// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing

@testable import ClientFixtures

@Suite("Access rules during a copy")
struct FileAccessTests {
  private func info(_ mode: FileMode, group: String = "/", _ access: AccessEntry...) throws -> FileInfo {
    var info = try FileInfo.sample()
    (info.mode, info.group, info.access) = (mode, group, access)
    return info
  }

  @Test("At first, a copy permits only what every caller may do")
  func first() throws {
    let ann = AccessEntry(path: "/ann", isGroup: false, permission: 4)
    #expect(try self.info(0o644).initialCopyMode == 0o644 && self.info(0o640, group: "/team").initialCopyMode == 0o600)
    #expect(try self.info(0o664, group: "/team").initialCopyMode == 0o644 && self.info(0o4604).initialCopyMode == 0o600)
    #expect(try self.info(0o666, ann).initialCopyMode == 0o644)
  }

  @Test("At first, a copy omits permissions that only the group has")
  func groups() {
    let modes: [FileMode] = [0o640, 0o664, 0o750, 0o2775, 0o604, 0o644]
    #expect(modes.map(\.withoutGroupOnlyPermissions) == [0o600, 0o644, 0o700, 0o2755, 0o604, 0o644])
  }

  @Test("If a mode gives the group more than others, an empty group replaces that of all principals")
  func modes() throws {
    let owner = try self.info(0o644).owner
    #expect(try self.info(0o644).changes(toMode: 0o640) == AttributeChanges(mode: 0o640, group: owner))
    #expect(try self.info(0o644).changes(toMode: 0o600) == AttributeChanges(mode: 0o600))
    #expect(try self.info(0o644, group: "/team").changes(toMode: 0o640) == AttributeChanges(mode: 0o640))
  }

  @Test("A file that had the name within the last 15 seconds passes on its access rules")
  func former() throws {
    var files = ReplacedFileCandidates<String>()
    let (info, now) = (try self.info(0o600), ContinuousClock.now)
    files.add(info, at: "/a", now: now)
    files.add(info, at: "/b", now: now)
    #expect(files.take("/a", now: now + .seconds(14)) == info && files.take("/a", now: now) == nil)
    #expect(files.take("/b", now: now + .seconds(15)) == nil && files.take("/c", now: now) == nil)
    var directory = info
    directory.type = .directory
    files.add(directory, at: "/d", now: now)
    #expect(files.take("/d", now: now) == nil)
    #expect(try self.info(0o644).changesFromReplacedFile(replacing: info) == AttributeChanges(mode: 0o600))
    #expect(try self.info(0o640).changesFromReplacedFile(replacing: info) == nil)
  }
}
