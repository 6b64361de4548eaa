// SPDX-License-Identifier: Apache-2.0

import Testing
import Web

@Suite("Uploads of rclone that never arrive")
final class RcloneAnnouncementsTests {
  private let folder = WebPath(names: ["d"])
  private let start = ContinuousClock.now
  private var announcements = RcloneAnnouncements()

  private func refusesRemoval(_ names: String..., after seconds: Double = 1) -> Bool {
    self.announcements.takeCleanup(of: WebPath(names: names), now: self.start + .seconds(seconds))
  }

  @Test("One removal is refused for each dropped upload, also beside a successful one")
  func dropped() {
    for _ in 0..<2 { self.announcements.add(self.folder, now: self.start) }
    self.announcements.noteArrival(at: WebPath(names: ["d", "b"]))
    self.announcements.noteListing(of: WebPath(names: ["d", "b"]))
    #expect(!self.refusesRemoval("d", "a", after: 0.5))
    #expect(!self.refusesRemoval("e", "a"))
    #expect([self.refusesRemoval("d", "a"), self.refusesRemoval("d", "a")] == [true, false])
  }

  @Test("'rclone mkdir' does not hinder a later command", arguments: [["d"], ["d", "a"]])
  func laterCommand(listed: [String]) {
    self.announcements.add(self.folder, now: self.start)
    self.announcements.noteListing(of: WebPath(names: listed))
    #expect(!self.refusesRemoval("d", "a"))
  }
}
