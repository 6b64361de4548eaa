// SPDX-License-Identifier: Apache-2.0

import Inodes
import Testing
import Trust

@testable import Sectors

@Suite("Turns after conflicts")
struct TurnTableTests {
  private static let file = FileID(generation: 1, inode: 5)
  private static let other = FileID(generation: 1, inode: 6)
  private let (a, b, c): (TreePath, TreePath, TreePath)
  private var table = TurnTable()
  private var now = ContinuousClock.now

  init() throws {
    (self.a, self.b, self.c) = try (TreePath(parsing: "/a"), TreePath(parsing: "/b"), TreePath(parsing: "/c"))
  }

  private func waiting(for files: [FileID] = [Self.file]) -> [TreePath] {
    var table = self.table
    return [self.a, self.b, self.c].filter {
      table.blockingTurn(for: $0, written: files, concerned: files, at: self.now) != nil
    }
  }

  @Test("Processes write in the order of their conflicts, and delay only writers of that inode")
  mutating func order() {
    for process in [self.b, self.c, self.c] { self.table.noteConflict(of: process, on: Self.file, at: self.now) }
    #expect(self.waiting() == [self.a, self.c])
    #expect(self.waiting(for: [Self.other]).isEmpty)
    self.table.noteEnd(ofCommitBy: self.b, concerning: [Self.file], at: self.now)
    #expect(self.waiting() == [self.a, self.b])
    self.table.noteEnd(ofCommitBy: self.c, concerning: [Self.file], at: self.now)
    #expect(self.table.isEmpty)
  }

  @Test("Two processes with turns do not wait for each other")
  mutating func twoInodes() {
    self.table.noteConflict(of: self.a, on: Self.file, at: self.now)
    self.table.noteConflict(of: self.b, on: Self.other, at: self.now)
    #expect(self.waiting(for: [Self.file, Self.other]) == [self.c])
  }

  @Test("A turn that was too short doubles, up to a limit")
  mutating func slowProcess() {
    for milliseconds in [25, 50, 100, 200, 400, 800, 1_000, 1_000] {
      self.table.noteConflict(of: self.b, on: Self.file, at: self.now)
      self.now += .milliseconds(milliseconds - 1)
      #expect(self.waiting() == [self.a, self.c])
      self.now += .milliseconds(1)
      #expect(self.waiting().isEmpty)
    }
  }

  @Test("A process that keeps failing goes to the end of the line")
  mutating func renewals() {
    for process in [self.b, self.c] { self.table.noteConflict(of: process, on: Self.file, at: self.now) }
    for _ in 0...TurnTable.renewalCountMax {
      #expect(self.waiting() == [self.a, self.c])
      self.table.noteConflict(of: self.b, on: Self.file, at: self.now)
    }
    #expect(self.waiting() == [self.a, self.b])
  }
}
