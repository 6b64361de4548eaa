// SPDX-License-Identifier: Apache-2.0

import Inodes
import Synchronization
import Testing

@testable import Filesystem

@Suite("The turns of drains")
struct SequentialDrainsTests {
  private final class Events: Sendable {
    private let names = Mutex<[String]>([])

    var all: [String] { self.names.withLock { $0 } }
    func add(_ name: String) { self.names.withLock { $0.append(name) } }
  }

  private static func directory(_ number: UInt64) -> FileID { FileID(generation: .root, inode: InodeNumber(number)) }

  @Test("let one drain of a directory run at a time, however many other directories are drained meanwhile")
  func manyDirectories() async {
    let (turns, events) = (SequentialDrains(), Events())
    let second = await turns.runExclusively(Self.directory(1)) {
      for number in 2..<1_000 { await turns.runExclusively(Self.directory(UInt64(number))) {} }
      // Runs at once: until it waits for its turn, or to its end if it does not wait.
      let second = Task.immediate { await turns.runExclusively(Self.directory(1)) { events.add("second") } }
      events.add("first")
      return second
    }
    await second.value
    #expect(events.all == ["first", "second"])
  }
}
