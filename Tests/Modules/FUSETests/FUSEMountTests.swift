// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization
import TestSupport
import Testing

@testable import FUSE

@Suite("Mounting", .timed, .timeLimit(.minutes(15)))
struct FUSEMountTests {
  @Test("Mount points are read from the system's table, including unusual names and stacked mounts")
  func table() {
    let table = MountTable(
      Array(
        """
        22 1 0:21 / / rw,relatime shared:1 - ext4 /dev/vda rw
        30 22 0:40 / /home/a\\040b\\134c\\011\\012 rw,nosuid,nodev shared:2 master:3 - fuse.blocktree domain:/a\\040b rw
        31 30 0:41 / /home/a\\040b\\134c\\011\\012 ro,nosuid - fuse.sshfs host: rw
        nonsense
        32 22 0:42 / /short rw - ext4
        33 22 0:43 / /odd\\9\\04 rw - tmpfs none rw
        """.utf8))
    #expect(table.entries.map(\.id) == [22, 30, 31, 33])
    let place = "/home/a b\\c\t\n"
    #expect(table.top(at: place)?.id == 31)
    #expect(table.entries[1].source == "domain:/a b")
    #expect(table.entries[1].minorDevice == 40)
    #expect(table.entries[2].options == ["ro", "nosuid"])
    #expect(table.entries[3].path == "/odd\\9\\04")
    #expect(table.top(at: "/")?.type == "ext4")
    #expect(table.top(at: "/home") == nil)
  }

  @Test("Folders whose names differ only in the encoding of an accent are different mount points")
  func accents() {
    let (composed, decomposed) = ("/Caf\u{e9}", "/Cafe\u{301}")
    let table = MountTable(
      Array(
        """
        30 22 0:40 / \(composed) rw - fuse.blocktree first rw
        31 22 0:41 / \(decomposed) rw - fuse.blocktree second rw
        """.utf8))
    #expect(table.top(at: composed)?.source == "first" && table.top(at: decomposed)?.source == "second")
  }

  @Test("After the system's table could not be read, it is read again, even if no mount has changed since")
  func unreadable() {
    struct Unreadable: Error {}
    let table = MountTable(Array("30 22 0:40 / /home rw - fuse.blocktree domain:/ rw".utf8))
    let mounts = table.entries.map { FUSEMount($0) }
    let isReadable = Mutex(false)
    let cache = MountListCache {
      guard isReadable.withLock({ $0 }) else { throw Unreadable() }
      return mounts
    }
    #expect(cache.currentMounts == [])
    isReadable.withLock { $0 = true }
    #expect(mounts.count == 1 && cache.currentMounts == mounts)
  }

  @Test("Each comma in an option of the mount helper is escaped, even before a combining accent")
  func escaping() {
    #expect(Fusermount.escape("a,b\\").utf8.elementsEqual("a\\,b\\\\".utf8))
    #expect(Fusermount.escape("a,\u{301}").utf8.elementsEqual("a\\,\u{301}".utf8))
  }

  @Test("A working mount is not replaced, and one whose program has ended is", .needs("fuse"))
  func former() async throws {
    let options = FUSEMount.Options(source: "next", type: MemoryMount.type)
    try await MemoryMount.with { mount in
      await #expect(throws: FUSEMountError.occupied(path: mount.path, source: "memory, \\all of it")) {
        try await FUSEMount.make(at: mount.path, options)
      }
      let listed = try FUSEMount.list(ofType: MemoryMount.type).filter { $0.path == mount.path }
      #expect(listed.map(\.source) == ["memory, \\all of it"])
    }
    let scratch = try Scratch()
    for _ in 0..<3 {
      // No program serves this mount, so it is dead at once.
      _ = try await FUSEMount.make(at: scratch.path, options)
    }
    #expect(try FUSEMount.list(ofType: MemoryMount.type).filter { $0.path == scratch.path }.count == 1)
    try await FUSEMount.unmount(scratch.path, ofType: MemoryMount.type)
    await #expect(throws: FUSEMountError.notMounted(path: scratch.path)) {
      try await FUSEMount.unmount(scratch.path, ofType: MemoryMount.type)
    }
  }

  @Test("A mount that does not answer is not replaced, and can be unmounted by force", .needs("fuse"))
  func silent() async throws {
    let scratch = try Scratch()
    let options = FUSEMount.Options(source: "nobody", type: MemoryMount.type)
    let device = try await FUSEMount.make(at: scratch.path, options)
    let waiting = try Program("ls", [scratch.path])
    await #expect(throws: FUSEMountError.notResponding(path: scratch.path, source: "nobody")) {
      try await FUSEMount.make(at: scratch.path, options)
    }
    try await FUSEMount.unmount(scratch.path, ofType: MemoryMount.type, .byForce)
    #expect(try await waiting.end().status != 0)
    withExtendedLifetime(device) {}
  }

  @Test("Mounting works without root through fusermount3, and reports its errors", .needs("fuse"))
  func helper() async throws {
    let scratch = try Scratch()
    var options = FUSEMount.Options(source: "a, b\\c", type: MemoryMount.type)
    options.isReadOnly = true
    let device = try Fusermount.mount(scratch.path, options)
    let mounts = try FUSEMount.list(ofType: MemoryMount.type).filter { $0.path == scratch.path }
    #expect(mounts.map(\.source) == ["a, b\\c"])
    #expect(mounts.map(\.isReadOnly) == [true])
    try Fusermount.unmount(scratch.path, isLazy: true)
    withExtendedLifetime(device) {}
    let error = #expect(throws: FUSEMountError.self) { try Fusermount.mount("\(scratch.path)/nowhere", options) }
    #expect("\(error, default: "")".contains("No such file or directory"))
  }
}
