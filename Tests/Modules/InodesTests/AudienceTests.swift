// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestSupport
import Testing
import Trust

@Suite("The audience of a directory")
struct AudienceTests {
  private struct Directory: AccessAttributes {
    let type: FileType = .directory
    var rules: AccessRules
    var share: Share?
    var readcapHolders: [TreePath] = []
  }

  @Test(
    "An audience gives each caller the result of the caller's own walk, also after encoding", arguments: Seeds.random(2)
  )
  func agreesWithWalks(seed: UInt64) throws {
    var random: SeededRandom = SeededRandom(seed: seed)
    let people: [TreePath] = try ["/ann", "/bob", "/a/cy", "/a/b/di", "/c/ed"].map { try TreePath(parsing: $0) }
    let groups: [TreePath] = try ["/", "/a", "/a/b", "/c"].map { try TreePath(parsing: $0) }
    let subjects: [AccessEntry.Subject] = people.map { .principal($0) } + groups.map { .group($0) }
    let callers: [CallerIdentity] = people.map { .principal($0) } + [.anonymous]
    for _ in 0..<200 {
      var audience: Audience = Audience()
      var walks: [PathAccess] = callers.map { _ in .start }
      for _ in 0..<5 {
        let rules: AccessRules = AccessRules(
          owner: people[random.number(0...4)], group: groups[random.number(0...3)],
          mode: Mode(truncating: UInt32(random.number(0...0o777) | random.number(0...0o777))),
          entries: subjects.filter { _ in random.chance(15) }.map { AccessEntry($0, random.bool() ? .execute : .read) })
        let share: Share? =
          random.chance(10) ? Share(manager: rules.owner, members: [.init(people[0], mayWrite: false)]) : nil
        let directory: Directory = Directory(
          rules: rules, share: share, readcapHolders: people.filter { _ in random.chance(10) })
        audience.enter(directory, isCutOff: false)
        audience = try Audience(audience.message)
        walks = zip(walks, callers).map { $0.entering(directory, for: $1) }
        let found: [PathAccess] = people.map { audience.access(of: .principal($0)) } + [audience.access(of: nil)]
        try #require(found == walks && !audience.isPartial, "\(Seeds.again(seed))")
      }
    }
  }

  @Test("An audience with too many names says that it is partial, and a cut ends the keys above")
  func limits() throws {
    var directory: Directory = Directory(rules: AccessRules(owner: .root, group: .root, mode: Mode(truncating: 0o755)))
    directory.readcapHolders = try (0...Audience.namesMax).map { try TreePath(parsing: "/p\($0)") }
    var audience: Audience = Audience()
    audience.enter(directory, isCutOff: false)
    #expect(try Audience(audience.message).isPartial)
    directory.readcapHolders = [.root]
    audience.enter(directory, isCutOff: true)
    #expect(audience.keyHolders == [.root: 1])
  }
}
