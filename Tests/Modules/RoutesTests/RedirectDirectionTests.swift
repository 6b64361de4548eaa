// SPDX-License-Identifier: Apache-2.0

import Routes
import TestDomains
import Testing
import Trust

@Suite("The direction of redirects")
struct RedirectDirectionTests {
  private func direction(_ origin: String, _ directory: String) -> RedirectDirection? {
    RedirectDirection(from: path(origin), to: path(directory), towards: path("/a/b/c"))
  }

  @Test("A redirect downwards leads to a longer prefix of the path, also from beside the path")
  func downwards() {
    for (origin, directory) in [("/", "/a"), ("/a", "/a/b/c"), ("/x/y", "/a"), ("/a/b/d", "/a/b/c")] {
      #expect(self.direction(origin, directory) == .downwards, "\(origin) \(directory)")
    }
  }

  @Test("A redirect upwards leads to any directory above, on the path or not")
  func upwards() {
    for (origin, directory) in [("/a/b", "/a"), ("/a", "/"), ("/x/y", "/x"), ("/x/y", "/"), ("/a/b/c/d", "/a/b/c")] {
      #expect(self.direction(origin, directory) == .upwards, "\(origin) \(directory)")
    }
  }

  @Test("A redirect aside, past the path or back is invalid")
  func nowhere() {
    for (origin, directory) in [
      ("/a", "/a"), ("/x", "/x"), ("/", "/x"), ("/a", "/a/bb"), ("/a/b", "/a/b/c/d"), ("/x", "/y"), ("/x", "/x/y"),
    ] { #expect(self.direction(origin, directory) == nil, "\(origin) \(directory)") }
  }
}
