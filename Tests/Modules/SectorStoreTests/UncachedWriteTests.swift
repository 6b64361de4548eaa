// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@testable import SectorStore

@Suite("Writes past the page cache")
struct UncachedWriteTests {
  @Test("Only ext4 and XFS get direct writes", arguments: ["/dev/shm", NSTemporaryDirectory()])
  func filesystems(_ directory: String) throws {
    let path = "\(directory)/blocktree-\(UUID())"
    try Data().write(to: URL(filePath: path))
    defer { unlink(path) }
    func device(_ path: String) -> dev_t? {
      var status = stat()
      return stat(path, &status) == 0 ? status.st_dev : nil
    }
    let tested = try String(contentsOfFile: "/proc/mounts", encoding: .utf8).split(separator: "\n")
      .map { $0.split(separator: " ").map(String.init) }.filter { ["ext2", "ext3", "ext4", "xfs"].contains($0[2]) }
    #expect(
      (UncachedFile(path)?.allowsWrites == true)
        == (tested.contains { device($0[1]) == device(path) } && getpagesize() == 4_096))
  }

  @Test("Reads see a long run across two files, and its unsynced neighbours")
  func coherence() throws {
    let scratch = try Scratch()
    let files = try DataFiles(
      files: HostFiles(), directory: scratch.path, prefix: "sectors", slotBytes: 4_096, fileBytes: 3 << 20,
      growthBytes: 1 << 20)
    try files.grow(by: 1_024, reserved: 0)
    var writer = SlotWriter(files: files)
    var expected = [UInt8](repeating: 255, count: 4 << 20)
    try writer.add(expected[...], runs: [SlotRun(first: 0, count: 1_024)])
    try writer.flushWithoutSync()
    for slot in 3..<1_003 { expected[slot * 4_096 + slot] = 0 }
    try writer.add(expected[3 * 4_096..<1_003 * 4_096], runs: [SlotRun(first: 3, count: 1_000)], bypassesCache: true)
    try writer.flushAndSync()
    let stored = try (0...1).map { try Data(contentsOf: URL(filePath: "\(scratch.path)/sectors-00000\($0)")) }
    #expect(stored[0] + stored[1] == Data(expected))
  }
}
