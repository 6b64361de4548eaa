// SPDX-License-Identifier: Apache-2.0

import Administration
import Testing
import Trust

@Suite("The doctor's check of /")
struct LockedRootTests {
  private func isLocked(_ mode: UInt32, group: String = "/", users: [String] = []) throws -> Bool {
    let rules = AccessRules(
      owner: try TreePath(parsing: "/owner"), group: try TreePath(parsing: group), mode: Mode(truncating: mode))
    let callers = try (["/owner"] + users).map { CallerIdentity.principal(try TreePath(parsing: $0)) }
    return LockedRoot(rules, callers: callers) != nil
  }

  @Test("A mode or group that keeps users out of / is a problem")
  func locked() throws {
    #expect(try self.isLocked(0o700))
    #expect(try self.isLocked(0o705))
    #expect(try self.isLocked(0o750, group: "/owner"))
    #expect(try self.isLocked(0o750, group: "/people", users: ["/people/ann", "/bob"]))
  }

  @Test("Users may pass by any group that has them all")
  func passable() throws {
    #expect(try !self.isLocked(0o750))
    #expect(try !self.isLocked(0o755, group: "/owner"))
    #expect(try !self.isLocked(0o750, group: "/people", users: ["/people/ann"]))
  }
}
