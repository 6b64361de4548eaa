// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@Suite("A long folder in a browser", .needsMake, .needs("browser"), .scene(), .timeLimit(.minutes(15)), .timed)
struct LongFolderPageTests {
  @Test("selections, orders, searches and removals cover all pages")
  func pages() async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let bash = try Shell(directory: scratch.path, profile: "\(Scene.current.directory)/node/profile")
    let output = try await bash.succeed(
      """
      '\(Installed.python)' -B '\(Installed.clients)/python/folder_page.py'
      """)
    #expect(output == "ok\n")
  }
}
