// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@Suite(
  "Sharing in a browser", .needsMake, .needs("browser", "landlock", "vips"), .scene(), .timeLimit(.minutes(15)), .timed)
struct SharingPageTests {
  @Test("a phone shares a folder, links a photo, and uploads, views and downloads an album although its network fails")
  func phone() async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let bash = try Shell(directory: scratch.path, profile: "\(Scene.current.directory)/node/profile")
    let output = try await bash.succeed(
      """
      '\(Installed.python)' -B '\(Installed.clients)/python/sharing_page.py'
      '\(Installed.python)' -B '\(Installed.clients)/python/album_page.py'
      """)
    #expect(output == "ok\nok\n")
  }

  @Test("ending a guest's share gives the family its former access, and partial results are reported as partial")
  func family() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    let output: String = try await Shell(directory: node.scratch.path, profile: "\(node.directory)/profile").succeed(
      """
      '\(Installed.python)' -B '\(Installed.clients)/python/family_page.py'
      """)
    #expect(output == "ok\n")
    _ = try await process.stop()
  }

  @Test("a user finds a file in a subfolder from a phone, opens it, and sees the size of its folder")
  func search() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    let output: String = try await Shell(directory: node.scratch.path, profile: "\(node.directory)/profile").succeed(
      """
      '\(Installed.python)' -B '\(Installed.clients)/python/search_page.py'
      """)
    #expect(output == "ok\n")
    _ = try await process.stop()
  }

  @Test("a user finds a deleted file in the top folder's trash, and frees a full quota by deleting items permanently")
  func trash() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    let output: String = try await Shell(directory: node.scratch.path, profile: "\(node.directory)/profile").succeed(
      """
      '\(Installed.python)' -B '\(Installed.clients)/python/trash_page.py'
      """)
    #expect(output == "ok\n")
    _ = try await process.stop()
  }

  @Test("an album and the trash suit a phone's screen, and uploads respect a quota as a whole")
  func screen() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    let output: String = try await Shell(directory: node.scratch.path, profile: "\(node.directory)/profile").succeed(
      """
      '\(Installed.python)' -B '\(Installed.clients)/python/phone_page.py'
      """)
    #expect(output == "ok\n")
    _ = try await process.stop()
  }
}
