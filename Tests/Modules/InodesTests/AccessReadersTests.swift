// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestDomains
import TestSupport
import Testing
import Trust

@Suite("Limiting access rules to the readers of another file")
struct AccessReadersTests {
  private static let people = ["/ann", "/a/bob", "/a/b/carol", "/c/dave", "/eve", "/a/fred"].map { path($0) }
  private static let groups = ["/", "/a", "/a/b", "/c"].map { path($0) }

  private func rules(_ random: inout SeededRandom) -> AccessRules {
    let subjects = Self.people.map(AccessEntry.Subject.principal) + Self.groups.map(AccessEntry.Subject.group)
    let entries = subjects.shuffled(using: &random).prefix(random.number(0...3)).map {
      AccessEntry($0, Permission(rawValue: UInt8(random.number(0...7))))
    }
    return AccessRules(
      owner: Self.people[0], group: Self.groups[random.number(0...3)],
      mode: Mode(truncating: UInt32(random.number(0o600...0o777))), entries: entries)
  }

  @Test("Each remaining reader may read both files, and no caller gains a permission", arguments: Seeds.first(2))
  func neverOpens(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    let callers: [CallerIdentity] = Self.people.map { .principal($0) } + [.anonymous, .process(path("/node"))]
    for _ in 0..<2_000 {
      let (own, other) = (self.rules(&random), self.rules(&random))
      let limited = own.limited(toReadersOf: other)
      try #require(own.limited(toReadersOf: own) == own && limited.mode.owner == own.mode.owner)
      for caller in callers {
        for wanted in [Permission.read, .write] where limited.permits(wanted, caller: caller) {
          try #require(own.permits(wanted, caller: caller), "\(own), \(other), \(caller)")
          try #require(wanted != .read || other.permits(.read, caller: caller), "\(own), \(other), \(caller)")
        }
      }
    }
  }
}
