// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing
import Trust

@testable import Mount

@Suite("Attributes that the kernel knows of an open file")
struct KernelAttributesTests {
  private static let now = ContinuousClock.now

  private static func info(version: UInt64, size: UInt64 = 8, modified: Int64 = 1) -> FileInfo {
    let time = Timestamp(nanoseconds: modified)
    return FileInfo(
      id: FileID(generation: 1, inode: 2), type: .file, size: size, version: version, linkCount: 1, mode: 0o644,
      owner: "/ann", group: "/", access: [], modified: time, changed: time, accessed: time, created: time,
      storedByteCount: size)
  }

  @Test("If one thread uses the file, the kernel needs no notification unless size and time are unchanged")
  func oneThread() {
    var told = KernelAttributes(Self.info(version: 1))
    for _ in 0..<3 { told.recordRequest(by: 5, at: Self.now) }
    #expect(told.requiredNotifications(in: Self.info(version: 1), hasPages: true, at: Self.now) == [])
    #expect(told.requiredNotifications(in: Self.info(version: 2, size: 9), hasPages: true, at: Self.now) == [])
    #expect(told.requiredNotifications(in: Self.info(version: 2, modified: 2), hasPages: true, at: Self.now) == [])
    #expect(told.requiredNotifications(in: Self.info(version: 2), hasPages: true, at: Self.now) == .contents)
    #expect(told.requiredNotifications(in: Self.info(version: 2), hasPages: false, at: Self.now) == [])
    told.recordReplyToKernel(Self.info(version: 2), at: Self.now)
    #expect(told.requiredNotifications(in: Self.info(version: 2), hasPages: true, at: Self.now) == .contents)
    told.recordNotification(Self.info(version: 2))
    #expect(told.requiredNotifications(in: Self.info(version: 2), hasPages: true, at: Self.now) == [])
  }

  @Test("With several threads, the kernel needs a notification", arguments: [(5, 6), (0, 0)] as [(UInt32, UInt32)])
  func severalThreads(one: UInt32, other: UInt32) {
    var told = KernelAttributes(Self.info(version: 1))
    told.recordRequest(by: one, at: Self.now)
    told.recordRequest(by: other, at: Self.now)
    let longer = Self.info(version: 2, size: 9)
    #expect(told.requiredNotifications(in: longer, hasPages: true, at: Self.now) == [.contents, .size])
    #expect(
      told.requiredNotifications(in: longer, hasPages: true, at: Self.now + KernelAttributes.multithreadedDuration)
        == [])
    told.recordReplyToKernel(longer, at: Self.now)
    #expect(told.requiredNotifications(in: longer, hasPages: true, at: Self.now) == [.contents, .size])
    let shorter = Self.info(version: 3, size: 7)
    #expect(told.requiredNotifications(in: shorter, hasPages: true, at: Self.now) == [.contents, .size])
    #expect(told.requiredNotifications(in: shorter, hasPages: false, at: Self.now) == .size)
    told.recordReplyToKernel(shorter, at: Self.now)
    #expect(told.requiredNotifications(in: shorter, hasPages: true, at: Self.now) == [])
  }
}
