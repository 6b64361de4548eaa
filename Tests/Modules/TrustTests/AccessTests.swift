// SPDX-License-Identifier: Apache-2.0

import TestDomains
import Testing
import Trust

@Suite("Access rules")
struct AccessTests {
  private static let everything: [Permission] = (0..<8).map { Permission(rawValue: $0) }

  private func granted(
    _ mode: UInt32, _ entries: [AccessEntry] = [], to caller: String?
  ) -> Permission {
    let rules = AccessRules(owner: path("/u/owner"), group: path("/g"), mode: Mode(truncating: mode), entries: entries)
    let identity = caller.map { CallerIdentity.principal(path($0)) } ?? .anonymous
    var result: Permission = []
    for one in [Permission.read, .write, .execute] where rules.permits(one, caller: identity) {
      result.insert(one)
    }
    // One line decides in these tables, so permission for several bits equals permission for each.
    for wanted in Self.everything {
      #expect(rules.permits(wanted, caller: identity) == wanted.isSubset(of: result))
    }
    return result
  }

  @Test("Owner, group, others and anonymous callers get their own bits")
  func classes() {
    for owner in 0..<8 as Range<UInt32> {
      for group in 0..<8 as Range<UInt32> {
        for others in 0..<8 as Range<UInt32> {
          let mode = owner << 6 | group << 3 | others
          #expect(granted(mode, to: "/u/owner").rawValue == UInt8(owner))
          #expect(granted(mode, to: "/g/someone").rawValue == UInt8(group))
          #expect(granted(mode, to: "/x").rawValue == UInt8(others))
          #expect(granted(mode, to: nil).rawValue == UInt8(others & 5))
        }
      }
    }
  }

  @Test("The first class that matches a caller decides")
  func order() {
    let entries = [
      AccessEntry(.principal(path("/u/owner")), .all), AccessEntry(.principal(path("/g/named")), [.read]),
      AccessEntry(.group(path("/h")), [.write]), AccessEntry(.principal(path("/h/both")), []),
    ]
    // The owner has the owner's bits even if others have more.
    #expect(granted(0o077, entries, to: "/u/owner") == [])
    #expect(granted(0o777, entries, to: "/g/named") == [.read])
    #expect(granted(0o777, entries, to: "/h/both") == [])
    #expect(granted(0o707, entries, to: "/h/x") == [.write])
    #expect(granted(0o707, entries, to: "/g/x") == [])
    #expect(granted(0o700, entries, to: "/x") == [])
    #expect(granted(0o705, entries, to: nil) == [.read, .execute])
    #expect(granted(0o702, entries, to: nil) == [])
  }

  @Test("Anonymous callers can never write")
  func anonymous() {
    let open = AccessRules(owner: path("/o"), group: path("/g"), mode: Mode(truncating: 0o777))
    #expect(!open.permits(.write, caller: .anonymous))
    #expect(!open.permits(.all, caller: .anonymous))
    #expect(open.permits([.read, .execute], caller: .anonymous))
    #expect(open.permits([], caller: .anonymous))
  }

  @Test("Several entries for one principal add up, but those of several groups do not")
  func several() {
    let rules = AccessRules(
      owner: path("/o"), group: path("/g"), mode: Mode(truncating: 0o747),
      entries: [
        AccessEntry(.principal(path("/p")), .read), AccessEntry(.principal(path("/p")), .write),
        AccessEntry(.group(path("/g/h")), .write),
      ])
    #expect(rules.permits([.read, .write], caller: .principal(path("/p"))))
    let member = CallerIdentity.principal(path("/g/h/m"))
    #expect(rules.permits(.read, caller: member))
    #expect(rules.permits(.write, caller: member))
    #expect(!rules.permits([.read, .write], caller: member))
    #expect(!rules.permits(.execute, caller: member))
  }

  @Test("A principal belongs to a group if its credential is below the group's path")
  func membership() {
    #expect(granted(0o070, to: "/g/deep/below") == .all)
    #expect(granted(0o070, to: "/g") == [])
    #expect(granted(0o070, to: "/gg/x") == [])
  }

  @Test("Paths with a common prefix are not confused")
  func prefixes() {
    let entries = [AccessEntry(.principal(path("/p")), .all)]
    #expect(granted(0, entries, to: "/p") == .all)
    #expect(granted(0, entries, to: "/p/q") == [])
    #expect(granted(0, entries, to: "/pp") == [])
    #expect(granted(0o700, to: "/u/owner2") == [])
    #expect(granted(0o700, to: "/u/owner/x") == [])
    #expect(granted(0o700, to: "/u") == [])
  }

  @Test("A caller is identified by its credential's path")
  func callers() throws {
    let caller = Caller.credential(try TestDomain().principal(.user, "/u/owner").credential)
    #expect(caller.identity == .principal(path("/u/owner")))
    #expect(caller.credential?.path == path("/u/owner"))
    #expect(Caller.anonymous.identity == .anonymous)
    #expect(Caller.anonymous.credential == nil)
  }

  @Test("A mode has 12 bits")
  func modes() {
    #expect(Mode(rawValue: 0o7777)?.description == "7777")
    #expect(Mode(rawValue: 0o10000) == nil)
    #expect(Mode(truncating: 0o100644).description == "0644")
    #expect(Mode(truncating: 0).description == "0000")
    #expect(Mode(truncating: 0o754).owner == .all)
    #expect(Mode(truncating: 0o754).group == [.read, .execute])
    #expect(Mode(truncating: 0o754).others == .read)
    #expect(Permission([.read, .execute]).description == "r-x")
  }
}
