// SPDX-License-Identifier: Apache-2.0

import TestDomains
import TestSupport
import Testing
import Trust

@Suite("Access rules of a file's new version")
struct ReplacedFileInheritanceTests {
  private static let (ann, bob, team) = (path("/people/ann"), path("/people/bob"), path("/team"))

  private static func rules(
    _ mode: UInt32, owner: TreePath = Self.ann, group: TreePath = .root, _ entries: [AccessEntry] = []
  ) -> AccessRules {
    AccessRules(owner: owner, group: group, mode: Mode(truncating: mode), entries: entries)
  }

  private static func save(
    _ new: AccessRules, over former: AccessRules, _ inheritance: ReplacedFileInheritance, by caller: TreePath = Self.ann
  ) -> AccessRules {
    new.inheritingFromReplacedFile(former, inheriting: inheritance, directoryGroup: .root, by: .principal(caller))
  }

  @Test("A new version gets the old rules if the program sets no mode")
  func all() {
    let shared = [AccessEntry(.principal(Self.bob), [.read, .write])]
    for former in [
      Self.rules(0o600), Self.rules(0o600, shared), Self.rules(0o660, group: Self.team), Self.rules(0o664, shared),
    ] {
      #expect(Self.save(Self.rules(0o644), over: former, .all) == former)
    }
  }

  @Test("A deliberately private file keeps its rules if the program sets no mode")
  func closed() {
    let shared = Self.rules(0o644, [AccessEntry(.principal(Self.bob), .read)])
    for new in [
      Self.rules(0o600), Self.rules(0o640, group: Self.team), Self.rules(0o604),
      Self.rules(0o644, [AccessEntry(.principal(Self.bob), [])]),
    ] {
      #expect(Self.save(new, over: shared, .all) == new)
    }
    // Only the owner of a file changes its rules.
    #expect(
      Self.save(Self.rules(0o644, owner: Self.bob), over: Self.rules(0o600), .all).mode == Mode(truncating: 0o644))
  }

  @Test("A mode set by the program is kept; group and access list come from the old version")
  func sharing() {
    let shared = [AccessEntry(.principal(Self.bob), .read)]
    let former = Self.rules(0o640, group: Self.team, shared)
    // As editors create it: for the user's own group.
    #expect(Self.save(Self.rules(0o640, group: Self.ann), over: former, .groupAndAccessList) == former)
    #expect(
      Self.save(Self.rules(0o750), over: former, .groupAndAccessList) == Self.rules(0o750, group: Self.team, shared))
    // The program gave write permission to the user's own group, not to the group that could only read.
    #expect(Self.save(Self.rules(0o660, group: Self.ann), over: former, .groupAndAccessList) == former)
    #expect(
      Self.save(Self.rules(0o600), over: Self.rules(0o600, shared), .groupAndAccessList) == Self.rules(0o600, shared))
    // Deliberately private files, and files that are already shared.
    for new in [
      Self.rules(0o600), Self.rules(0o644, group: path("/other")),
      Self.rules(0o644, [AccessEntry(.principal(path("/eve")), .read)]),
    ] {
      #expect(Self.save(new, over: former, .groupAndAccessList) == new)
    }
  }

  @Test("A program's permissions for its own group do not apply to all principals")
  func ownGroup() {
    let own = Self.rules(0o640, group: Self.ann)
    #expect(Self.save(own, over: Self.rules(0o600), .groupAndAccessList) == own)
    #expect(Self.save(own, over: Self.rules(0o600, group: Self.team), .groupAndAccessList) == own)
    #expect(Self.save(own, over: Self.rules(0o640), .groupAndAccessList) == Self.rules(0o640))
    let writable = Self.rules(0o664, group: Self.ann)
    #expect(Self.save(writable, over: Self.rules(0o644), .groupAndAccessList) == writable)
    #expect(Self.save(writable, over: Self.rules(0o664), .groupAndAccessList) == Self.rules(0o664))
  }

  @Test("A file that another caller may write keeps its owner, and loses its set-id bits")
  func owners() {
    let former = Self.rules(0o4660, owner: Self.bob, [AccessEntry(.principal(Self.ann), [.read, .write])])
    let saved = Self.save(Self.rules(0o644), over: former, .all)
    #expect(saved.owner == Self.bob && saved.mode == Mode(truncating: 0o660) && saved.entries == former.entries)
    #expect(Self.save(Self.rules(0o660), over: former, .groupAndAccessList).owner == Self.bob)
    #expect(Self.save(Self.rules(0o644), over: Self.rules(0o644, owner: Self.bob), .all).owner == Self.ann)
  }

  @Test("No caller can read a new version that could read neither version alone", arguments: Seeds.random(8))
  func anyRules(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    let groups = [.root, Self.team, Self.ann, path("/people")]
    let callers = [Self.ann, Self.bob, path("/team/eve"), path("/people/joe"), path("/x")].map(CallerIdentity.principal)
    func any() -> AccessRules {
      let entries = (0..<Int.random(in: 0...2, using: &random)).map { _ in
        let permission = Permission(rawValue: UInt8.random(in: 0...7, using: &random))
        return Bool.random(using: &random)
          ? AccessEntry(.principal(Self.bob), permission) : AccessEntry(.group(Self.team), permission)
      }
      return Self.rules(
        UInt32.random(in: 0...0o777, using: &random), owner: Bool.random(using: &random) ? Self.ann : Self.bob,
        group: groups.randomElement(using: &random) ?? .root, entries)
    }
    for _ in 0..<5_000 {
      let (new, former) = (any(), any())
      for inheritance in [ReplacedFileInheritance.all, .groupAndAccessList] {
        let saved = Self.save(new, over: former, inheritance)
        for caller in callers + [.anonymous] where saved.permits(.read, caller: caller) {
          // Owners can always get read access to their files.
          let isOwner = [new.owner, former.owner].contains(caller.path)
          #expect(
            isOwner || new.permits(.read, caller: caller) || former.permits(.read, caller: caller),
            "\(caller): \(new) over \(former) gives \(saved)")
        }
      }
    }
  }

  @Test("If a mode gives the group more than others, an empty group replaces that of all principals")
  func modes() {
    func group(_ present: UInt32, _ new: UInt32, _ group: TreePath = .root) -> TreePath {
      Self.rules(present, group: group).settingMode(Mode(truncating: new)).group
    }
    #expect([0o640, 0o664, 0o750, 0o2770].map { group(0o600, $0) } == [Self.ann, Self.ann, Self.ann, Self.ann])
    #expect([0o644, 0o600, 0o755, 0o604].map { group(0o600, $0) } == [.root, .root, .root, .root])
    // Permissions that the group already has stay with it, and other groups were chosen on purpose.
    #expect(group(0o664, 0o775) == .root && group(0o640, 0o640) == .root && group(0o600, 0o660, Self.team) == Self.team)
  }
}
