// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Mount
import Testing
import Trust

@Suite("Owners in a mount")
struct OwnershipTests {
  private func numbers(_ ownership: Ownership, _ owner: String, _ group: String) -> [UInt32] {
    let numbers = ownership.ownerIDs(of: self.info(owner: owner, group: group))
    return [numbers.uid, numbers.gid]
  }

  private func info(owner: String, group: String, mode: FileMode = 0o640) -> FileInfo {
    let time = Timestamp(nanoseconds: 0)
    return FileInfo(
      id: FileID(generation: 1, inode: 2), type: .file, size: 0, version: 1, linkCount: 1, mode: mode, owner: owner,
      group: group, access: [], modified: time, changed: time, accessed: time, created: time, storedByteCount: 0)
  }

  @Test("Owners are the mounting user, explicitly mapped users, or nobody")
  func numbers() throws {
    let (ann, bob) = (try TreePath(parsing: "/people/ann"), try TreePath(parsing: "/people/bob"))
    let mapped = Ownership(caller: .principal(ann), uid: 1_000, gid: 100, users: [bob: 1_001])
    #expect(self.numbers(mapped, "/people/ann", "/people/ann") == [1_000, 100])
    #expect(self.numbers(mapped, "/people/bob", "/people/ann") == [1_001, 100])
    #expect(self.numbers(mapped, "/people/eve", "/people/ann") == [Ownership.nobody, 100])
    // Mounted by root for another user.
    let forAnn = Ownership(caller: .principal(ann), uid: 0, gid: 0, users: [ann: 1_000])
    #expect(self.numbers(forAnn, "/people/ann", "/people/ann") == [1_000, 0])
    let anonymous = Ownership(caller: .anonymous, uid: 1_000, gid: 100, users: [bob: 1_001])
    #expect(self.numbers(anonymous, "/people/bob", "/") == [1_001, Ownership.nobody])
  }

  @Test("The user's own group is shown only if the group gives no other principal access")
  func groups() throws {
    let ann = Ownership(caller: .principal(try TreePath(parsing: "/people/ann")), uid: 1_000, gid: 100)
    func number(_ group: String, _ mode: FileMode) -> UInt32 {
      ann.ownerIDs(of: self.info(owner: "/people/ann", group: group, mode: mode)).gid
    }
    #expect(number("/", 0o644) == 100 && number("/", 0o600) == 100)
    let (all, people, team) = (number("/", 0o640), number("/people", 0o640), number("/team", 0o600))
    #expect(Set([all, people, team, 100, Ownership.nobody]).count == 5)
    #expect(number("/", 0o664) == all && number("/people", 0o644) == people)
    // Programs that copy files use these numbers for groups.
    #expect([100, all, people, team].map { ann.group($0)?.description } == ["/people/ann", "/", "/people", "/team"])
    #expect(ann.group(7) == nil && ann.group(Ownership.nobody) == nil)
    let other = Ownership(caller: ann.profileIdentity, uid: 1_000, gid: 100)
    #expect(other.ownerIDs(of: self.info(owner: "/people/ann", group: "/team")).gid == team)
    // The range of numbers is limited.
    let many = (0..<1_000).map { number("/team/\($0)", 0o640) }
    #expect(many.last == Ownership.nobody && Set(many).count < 535)
    #expect(number("/team", 0o640) == team)
  }

  @Test("A saved file in a share does not inherit the grant that its former owner gave itself")
  func savedInShare() {
    var former: FileInfo = self.info(owner: "/lab/eve", group: "/", mode: 0o644)
    former.access = ["/lab/eve", "/lab", "/bob"].map { .init(path: $0, isGroup: $0 == "/lab", permission: 4) }
    former.sharePermission = 7
    let changes = self.info(owner: "/ann", group: "/", mode: 0o644).changesFromReplacedFile(replacing: former)
    #expect(changes?.access?.map(\.path) == ["/bob"])
  }

  @Test("The shown mode permits nothing that the process would refuse")
  func permissions() throws {
    let (ann, bob) = (try TreePath(parsing: "/people/ann"), try TreePath(parsing: "/people/bob"))
    let mapped = Ownership(caller: .principal(ann), uid: 1_000, gid: 100, users: [bob: 1_000])
    let info = self.info(owner: "/people/bob", group: "/people/bob")
    #expect(mapped.ownerIDs(of: info).uid == 1_000 && !mapped.permitsProfile(.read, of: info))
  }
}
