// SPDX-License-Identifier: Apache-2.0

import Testing
import btrpc

@testable import BlocktreeClient

@Suite("Changes that wait until files are complete")
struct SettlingChangesTests {
  private let start = ContinuousClock.now
  private var changes = SettlingChanges(quietTime: .seconds(2))

  private static func event(
    _ kind: WatchEvent.Kind, _ path: String, from formerPath: String? = nil, type: FileType = .file,
    inode: UInt64 = 5
  ) -> WatchEvent {
    WatchEvent(kind, path: path, formerPath: formerPath, id: FileID(generation: 1, inode: inode), type: type)
  }

  private mutating func add(_ position: UInt8, at seconds: Double, _ events: WatchEvent...) {
    self.changes.add(
      WatchEvents(events: events, position: WatchPosition(bytes: [position])), at: self.start + .seconds(seconds))
  }

  /// Runs the command for all changes that are due, and returns them.
  private mutating func run(at seconds: Double) -> [WatchEvent] {
    var events: [WatchEvent] = []
    while case .run(let event) = self.changes.next(at: self.start + .seconds(seconds)) {
      events.append(event)
      self.changes.finishRunning()
    }
    return events
  }

  @Test("The command runs once for a file that a program writes in many steps, after the last one")
  mutating func written() {
    self.add(1, at: 0, Self.event(.created, "/in/a"))
    for step in 1...11 {
      self.add(UInt8(step + 1), at: Double(step), Self.event(.changed, "/in/a"))
      #expect(self.run(at: Double(step)) == [])
    }
    self.add(13, at: 11.5, Self.event(.attributes, "/in/a"))
    #expect(self.changes.next(at: self.start + .seconds(12)) == .wait(until: self.start + .seconds(13)))
    #expect(self.run(at: 13) == [Self.event(.created, "/in/a")])
    self.add(14, at: 14, Self.event(.changed, "/in/a"))
    #expect(self.run(at: 16) == [Self.event(.changed, "/in/a")])
    #expect(self.changes.next(at: self.start + .seconds(20)) == .nothing)
  }

  @Test("Other changes run at once, after earlier ones of the same path")
  mutating func order() {
    let (directory, created) = (Self.event(.created, "/in/d", type: .directory), Self.event(.created, "/in/d/a"))
    let (other, removed) = (Self.event(.created, "/in/dd"), Self.event(.removed, "/in/d/a"))
    self.add(1, at: 0, directory, created, other)
    #expect(self.run(at: 0) == [directory])
    self.add(2, at: 1, removed)
    #expect(self.run(at: 1) == [created, removed])
    #expect(self.run(at: 2) == [other])
  }

  @Test("A new file settles under its last name, also if it replaces another one or its directory is renamed")
  mutating func renamed() {
    self.add(1, at: 0, Self.event(.created, "/in/d/a"), Self.event(.created, "/in/d/b", inode: 6))
    self.add(2, at: 1, Self.event(.renamed, "/in/d/b", from: "/in/d/a"), Self.event(.changed, "/in/d/b"))
    let moved = Self.event(.renamed, "/in/e", from: "/in/d", type: .directory, inode: 7)
    let mode = Self.event(.attributes, "/in/e", type: .directory, inode: 7)
    self.add(3, at: 2, moved, mode)
    #expect(self.run(at: 2) == [moved, mode])
    #expect(self.changes.takeFinishedPosition() == nil)
    #expect(self.run(at: 3) == [Self.event(.created, "/in/e/b")])
    #expect(self.changes.takeFinishedPosition()?.bytes == [3])
  }

  @Test("The rename of a changed file waits with it, and comes before another file at the former path")
  mutating func rotated() {
    let (renamed, created) = (Self.event(.renamed, "/b", from: "/a"), Self.event(.created, "/a", inode: 6))
    self.add(1, at: 0, Self.event(.changed, "/a"))
    self.add(2, at: 0, renamed, created)
    self.add(3, at: 1, Self.event(.changed, "/b"))
    #expect(self.changes.next(at: self.start + .seconds(2)) == .wait(until: self.start + .seconds(3)))
    #expect(self.run(at: 3) == [renamed, Self.event(.changed, "/b"), created])
  }

  @Test("An outage does not count as quiet time, and an interrupted command runs again")
  mutating func outage() {
    let (created, lost) = (Self.event(.created, "/in/a"), Self.event(.lost, "/in", type: .directory))
    self.add(1, at: 0, created)
    for (seconds, check) in [(2.0, SettlingChanges.Check.unreachable), (60, .unchanged), (70, .missing)] {
      #expect(self.changes.nextToCheck(at: self.start + .seconds(seconds)) == created)
      self.changes.record(check, of: created, at: self.start + .seconds(seconds))
      #expect(self.run(at: seconds) == [])
    }
    self.add(2, at: 71, lost)
    #expect(self.run(at: 72) == [lost])
    #expect(self.changes.next(at: self.start + .seconds(73)) == .run(created))
    #expect(self.changes.resume(at: self.start + .seconds(80))?.bytes == [2])
    #expect(self.run(at: 90) == [created])
  }

  @Test("A position is finished when the command has run for all changes before it")
  mutating func positions() {
    self.add(1, at: 0)
    #expect(self.changes.takeFinishedPosition()?.bytes == [1])
    #expect(self.changes.takeFinishedPosition() == nil)
    self.add(2, at: 0, Self.event(.created, "/in/a"))
    self.add(3, at: 1, Self.event(.removed, "/in/b"))
    guard case .run = self.changes.next(at: self.start + .seconds(1)) else {
      Issue.record("The removal must not wait.")
      return
    }
    self.changes.finishRunning()
    self.add(4, at: 1.5, Self.event(.changed, "/in/a"))
    #expect(self.changes.takeFinishedPosition() == nil)
    guard case .run = self.changes.next(at: self.start + .seconds(4)) else {
      Issue.record("The file is complete.")
      return
    }
    #expect(self.changes.takeFinishedPosition() == nil)
    self.changes.finishRunning()
    #expect(self.changes.takeFinishedPosition()?.bytes == [4])
  }
}
