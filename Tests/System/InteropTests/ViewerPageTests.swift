// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@Suite(
  "Viewing files in a browser", .needsMake, .needs("browser", "landlock", "vips"), .scene(), .timeLimit(.minutes(15)),
  .timed)
struct ViewerPageTests {
  @Test("the viewer crosses pages, thumbnails follow rights, and stored HTML, SVG and PDF cannot act as the login")
  func viewer() async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let bash = try Shell(directory: scratch.path, profile: "\(Scene.current.directory)/node/profile")
    let output = try await bash.succeed(
      """
      '\(Installed.python)' -B '\(Installed.clients)/python/viewer_page.py'
      """)
    #expect(output == "ok\n")
  }
}
