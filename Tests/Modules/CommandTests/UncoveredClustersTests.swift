// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing
import Trust

@testable import btrpc

@Suite("The note about sites that a command does not cover")
struct UncoveredClustersTests {
  private func notes(_ change: (inout TreeSearch.Findings) throws -> Void) throws -> [String] {
    var found = TreeSearch.Findings()
    try change(&found)
    return UncoveredClusters.notes([found], below: [.root], advice: "use --path")
  }

  @Test("A search that has failed says so, whether it has found sites or not")
  func incomplete() throws {
    let site = try TreePath(parsing: "/site")
    let late = BlocktreeError(code: .deadlineExceeded, message: "Late.")
    func gap(_ path: String) -> String {
      "this may not cover all sites, because the search for sites below \(path) is incomplete: it timed out; see "
        + "'btrpc doctor'"
    }
    #expect(try self.notes { $0.failures[.root] = late } == [gap("/")])
    #expect(
      try self.notes { ($0.delegated, $0.failures) = ([site], [site: late]) } == [
        "this does not cover the site /site; use --path", gap("/site"),
      ])
  }

  @Test("A file, or a directory that the caller may not list, is no gap")
  func complete() throws {
    for reason: BlocktreeError.Reason in [.notDirectory, .permissionDenied] {
      let error = BlocktreeError(code: .failedPrecondition, reason: reason, message: "No.")
      #expect(try self.notes { $0.failures[.root] = error }.isEmpty)
    }
  }
}
