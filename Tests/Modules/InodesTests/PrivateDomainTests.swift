// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestSupport
import Testing
import Trust

/// Compares each walk with one from `PathAccess.open`, in which all mode bits count.
@Suite("Access in a private domain")
struct PrivateDomainTests {
  private struct File: AccessAttributes {
    var type: FileType = .directory
    var rules: AccessRules
    var share: Share?
    var readcapHolders: [TreePath] = []
  }

  private let people: [TreePath]
  private let groups: [TreePath]
  private let callers: [CallerIdentity]
  private let permissions = (1...7).map { Permission(rawValue: $0) }

  init() throws {
    self.people = try ["/ann", "/bob", "/a/cy", "/a/b/di", "/c/ed"].map { try TreePath(parsing: $0) }
    self.groups = try ["/", "/", "/", "/a", "/a/b", "/c"].map { try TreePath(parsing: $0) }
    self.callers = self.people.map { .principal($0) } + [.process(self.people[4]), .anonymous]
  }

  private func file(_ type: FileType, _ random: inout SeededRandom) -> File {
    let subjects: [AccessEntry.Subject] = self.people.map { .principal($0) } + self.groups[2...].map { .group($0) }
    let rules = AccessRules(
      owner: self.people[random.chance(70) ? 0 : random.number(0...4)], group: self.groups[random.number(0...5)],
      mode: Mode(truncating: UInt32(random.number(0...0o777) | random.number(0...0o777))),
      entries: subjects.filter { _ in random.chance(6) }.map {
        AccessEntry($0, Permission(rawValue: UInt8(random.number(0...7))))
      })
    let member = Share.Member(self.people[random.number(1...4)], mayWrite: random.bool())
    let share = type == .directory && random.chance(8) ? Share(manager: rules.owner, members: [member]) : nil
    return File(type: type, rules: rules, share: share, readcapHolders: self.people.filter { _ in random.chance(4) })
  }

  /// The directories from the root down, and a last file of any type.
  private func path(_ random: inout SeededRandom) -> [File] {
    let types: [FileType] = [.directory, .file, .credential, .symbolicLink]
    var files = (0...random.number(0...3)).map { _ in self.file(.directory, &random) }
    files[0].share = nil
    return files + [self.file(types[random.number(0...3)], &random)]
  }

  /// Everything that a caller may do along a path.
  private func rights(_ path: [File], of caller: CallerIdentity, from start: PathAccess) -> [Bool] {
    var (access, rights): (PathAccess, [Bool]) = (start, [])
    for file in path {
      rights += self.permissions.map { access.permits($0, by: file, for: caller) }
      rights += [access.reveals(file, to: caller), access.hasOwnerRights(for: file, caller)]
      guard file.type == .directory else { continue }
      rights.append(
        access.permits(.read, by: file, for: caller) || access.permitsFilteredListing(of: file, for: caller))
      rights.append(access.permitsEntering(file, with: .read, for: caller))
      access = access.entering(file, for: caller)
      rights += [access.isOpen, access.mayPass]
    }
    return rights
  }

  @Test("The rule only narrows access, and keeps who may pass", arguments: Seeds.random(2))
  func narrows(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    var narrowedCount = 0
    for _ in 0..<1_000 {
      let path = self.path(&random)
      for caller in self.callers {
        let (own, byModes) = (self.rights(path, of: caller, from: .start), self.rights(path, of: caller, from: .open))
        try #require(zip(own, byModes).allSatisfy { !$0 || $1 }, "\(Seeds.again(seed))")
        if own != byModes { narrowedCount += 1 }
        let ends = [PathAccess.start, .open].map { path.dropLast().reduce($0) { $0.entering($1, for: caller) } }
        try #require(ends[0].byModes == ends[1], "\(Seeds.again(seed))")
      }
    }
    #expect(narrowedCount > 100)
  }

  @Test("In a public domain, and after a grant of / to all users, all modes count", arguments: Seeds.random(2))
  func restored(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    for _ in 0..<1_000 {
      var path = self.path(&random)
      let isPublic = random.bool()
      if isPublic {
        path[0].rules.mode = Mode(truncating: UInt32(path[0].rules.mode.rawValue | 0o005))
      } else {
        path[0].rules.entries.append(AccessEntry(.group(.root), [.read, .execute]))
      }
      for caller in isPublic ? self.callers : self.people.map({ .principal($0) }) {
        try #require(
          self.rights(path, of: caller, from: .start) == self.rights(path, of: caller, from: .open),
          "\(Seeds.again(seed))")
      }
    }
  }

  @Test("A user who is not named sees only credentials and directories, whatever the modes")
  func unnamed() {
    let guest = CallerIdentity.principal(self.people[1])
    func file(_ type: FileType, _ mode: UInt32) -> File {
      File(type: type, rules: AccessRules(owner: self.people[0], group: .root, mode: Mode(truncating: mode)))
    }
    let root = file(.directory, 0o770)
    #expect(!PathAccess.start.permits(.write, by: root, for: guest))
    let access = PathAccess.start.entering(root, for: guest).entering(file(.directory, 0o777), for: guest)
    #expect(access.onlyPasses)
    let files = [.file, .symbolicLink, .directory, .credential].map { file($0, 0o777) } + [file(.directory, 0o700)]
    #expect(files.map { access.reveals($0, to: guest) } == [false, false, true, true, false])
    #expect(files.map { access.permits(.read, by: $0, for: guest) } == [false, false, false, true, false])
    #expect(!files.contains { access.permits(.write, by: $0, for: guest) })
    var granted = file(.file, 0o777)
    granted.rules.entries = [AccessEntry(.group(.root), .read)]
    #expect(access.permits(.read, by: granted, for: guest) && !access.permits(.write, by: granted, for: guest))
  }
}
