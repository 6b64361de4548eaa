// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing
import Trust

@testable import Mount

@Suite("The work of keeping files up to date")
struct OfflineWorkTests {
  private let directory = FileID(generation: 1, inode: 1)
  private let file = FileID(generation: 1, inode: 2)

  private func info(version: UInt64) -> FileInfo {
    let time = Timestamp(nanoseconds: 0)
    return FileInfo(
      id: self.file, type: .file, size: 1, version: version, linkCount: 1, mode: 0o644, owner: "/a", group: "/",
      access: [], modified: time, changed: time, accessed: time, created: time, storedByteCount: 1)
  }

  private func event(_ kind: WatchEvent.Kind, version: UInt64) -> WatchEvent {
    WatchEvent(kind, path: "/d/f", id: self.file, type: .file, version: version)
  }

  private func transfer(needsContent: Bool = true) throws -> OfflineWork.Transfer {
    .init(place: PathAndFileID(try TreePath(parsing: "/d/f")), id: self.file, needsContent: needsContent)
  }

  @Test("After a change of attributes, the content is copied again unless it certainly is the same")
  func attributes() throws {
    let former = OfflineDirectory.Entry(id: self.file, type: .file, info: self.info(version: 3))
    func isSame(_ work: OfflineWork, _ version: UInt64 = 3) -> Bool {
      work.sameContentVersion(version, self.info(version: 4), former: former, in: self.directory) == version
    }
    var work = OfflineWork()
    #expect(!isSame(work) && isSame(work, 4))
    _ = work.add([self.event(.attributes, version: 4)], below: .root)
    #expect(!isSame(work), "Changes may have been missed before the directory was listed.")
    work.noteListed(self.directory, upToDate: [])
    #expect(isSame(work) && !isSame(work, 2))
    var changed = work
    _ = changed.add([self.event(.changed, version: 4), self.event(.attributes, version: 4)], below: .root)
    #expect(!isSame(changed))
    work.beginWatch()
    #expect(!isSame(work))
  }

  @Test("A file with the same content token is not copied again")
  func token() {
    var renamed: FileInfo = self.info(version: 4)
    renamed.contentToken = "a"
    #expect(OfflineWork().sameContentVersion(3, token: "a", renamed, former: nil, in: self.directory) == 3)
    #expect(OfflineWork().sameContentVersion(3, token: "b", renamed, former: nil, in: self.directory) == nil)
  }

  @Test("A file is never copied twice at the same time, and changed files come first")
  func order() throws {
    var work = OfflineWork()
    let other = OfflineWork.Transfer(
      place: PathAndFileID(try TreePath(parsing: "/d/g")), id: FileID(generation: 1, inode: 3), needsContent: true)
    work.add(try self.transfer(), isUrgent: true)
    work.add(other, isUrgent: false)
    let next = work.nextTransfer()
    let first = try #require(next)
    #expect(first.id == self.file)
    work.add(try self.transfer(), isUrgent: true)
    let (second, third) = (work.nextTransfer(), work.nextTransfer())
    #expect(second == other && third == nil && !work.isIdle)
    work.end(first, copied: 1)
    work.end(other, copied: 1)
    let last = work.nextTransfer()
    #expect(last?.id == self.file)
  }

  @Test("After missed changes, everything is read again")
  func lost() throws {
    var work = OfflineWork()
    let event = WatchEvent(.lost, path: "/d", id: self.directory, type: .directory)
    let root = try TreePath(parsing: "/d")
    #expect(work.add([event], below: root).isEmpty)
    let listed = work.nextListing()
    let next = try #require(listed)
    #expect(next.place.path.description == "/d" && next.listing.isRecursive && next.listing.checksPermissions)
    let unwatched = WatchEvent(.unwatched, path: "/d/e", id: self.directory, type: .directory)
    #expect(work.add([unwatched], below: .root).map(\.description) == ["/d/e"])
  }
}
