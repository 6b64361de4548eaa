// SPDX-License-Identifier: Apache-2.0

import Testing
import Web

@Suite("Comparing shares")
struct ShareRolesTests {
  @Test("A changed role counts as a gain or a loss, and an equal one does not")
  func differences() {
    let inner: ShareRoles = ShareRoles(writers: ["/ann", "/bob"], readers: ["/eve", "/guest"])
    let outer: ShareRoles = ShareRoles(writers: ["/ann", "/dan"], readers: ["/bob", "/eve"])
    #expect(inner.rights(beyond: outer).map { "\($0.user) \($0.rights)" } == ["/bob write", "/guest read"])
    #expect(outer.rights(beyond: inner).map { "\($0.user) \($0.rights)" } == ["/dan read and write"])
  }
}
