// SPDX-License-Identifier: Apache-2.0

import Foundation
import Mount
import TestSupport
import Testing

@testable import FUSE

@Suite("The status of a mount")
struct MountStatusTests {
  private func request(_ operation: FUSEOperation, uid: UInt32 = 1_000) -> FUSERequest {
    FUSERequest(unique: 2, node: .root, uid: uid, gid: 100, callingThreadID: 7, operation: operation)
  }

  @Test("The status has the slowest time, and the median to a sixteenth")
  func times() {
    var few = DurationHistogram()
    #expect(few.medianMicroseconds == 0 && few.slowestMicroseconds == 0 && few.count == 0)
    for time: UInt64 in [15, 0, 9, 3] { few.add(time) }
    #expect(few.medianMicroseconds == 3 && few.slowestMicroseconds == 15 && few.count == 4)
    for time: UInt64 in [1, 8, 15, 16, 17, 100, 1_000, 65_535, 65_536, 123_456_789, 1 << 35] {
      var times = DurationHistogram()
      for time in [time, time, time * 3] { times.add(time) }
      let error = max(times.medianMicroseconds, time) - min(times.medianMicroseconds, time)
      #expect(error * 16 <= time && times.slowestMicroseconds == time * 3, "\(time): \(times.medianMicroseconds)")
    }
    var late = DurationHistogram()
    for time in [1, .max, .max] as [UInt64] { late.add(time) }
    #expect(late.medianMicroseconds > 1 << 35 && late.slowestMicroseconds == .max)
  }

  @Test("Operations, errors, bytes and pending data are counted")
  func counts() {
    var counts = OperationCounts()
    let file = FUSEHandle(rawValue: 1)
    let lookup = counts.begin(self.request(.lookup(name: "a")), at: 2_000)
    let read = counts.begin(self.request(.read(file, offset: 0, byteCount: 10, flags: 0)), at: 1_000)
    #expect(counts.running.map(\.kind) == [.read, .lookup])
    #expect(counts.running.last?.name == "a" && counts.running.last?.thread == 7)
    counts.end(read, .bytes([1, 2, 3]), at: 6_000)
    #expect(counts.running.map(\.kind) == [.lookup])
    counts.end(lookup, .failed(ENOENT), at: 4_000)
    #expect(counts[.read].times.medianMicroseconds == 5 && counts.readByteCount == 3)
    #expect(counts[.lookup].times.medianMicroseconds == 2 && counts[.lookup].errorCount == 0)

    let write = counts.begin(self.request(.write(.init(handle: file, offset: 0, bytes: "ab", flags: 0))), at: 0)
    let full = counts.begin(self.request(.write(.init(handle: file, offset: 2, bytes: "c", flags: 0))), at: 0)
    counts.end(full, .failed(ENOSPC), at: 1_000)
    counts.end(write, .written(2), at: 1_000)
    #expect(counts[.write].times.count == 2 && counts[.write].errorCount == 1 && counts.writtenByteCount == 2)
    #expect(counts.running.isEmpty && counts[.getattr].times.count == 0)
  }

  @Test("The status tells when all data is stored, including that of closed files")
  func stored() async throws {
    try await Mounted.run(storesLater: true) { mount in
      let counted = CountedFilesystem(mount.filesystem, user: 1_000)
      let question = FUSEOperation.getxattr(name: Array(MountStatus.awaitMountWritesAttribute.utf8))
      #expect(await counted.reply(to: self.request(question)) == .bytes([]))
      #expect(await counted.reply(to: self.request(question, uid: 1_001)) == .failed(EPERM))
      let file = try await mount.create("f", O_WRONLY)
      mount.tree.hold("file.write")
      try await mount.write(file, "text", at: 0)
      _ = await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node)
      _ = await mount.ask(.release(file.handle, flags: O_WRONLY, flock: nil), in: file.node)
      async let answer = counted.reply(to: self.request(question))
      try await eventually { mount.tree.heldCount("file.write") == 1 }
      #expect(try mount.tree.content("/f").isEmpty)
      mount.tree.release("file.write")
      #expect(await answer == .bytes([]))
      #expect(try mount.tree.content("/f") == Array("text".utf8))
    }
  }

  @Test("Only the user who mounted can read the status")
  func asking() async throws {
    try await Mounted.run { mount in
      let counted = CountedFilesystem(mount.filesystem, user: 1_000)
      let question = FUSEOperation.getxattr(name: Array(MountStatus.attribute.utf8))
      #expect(await counted.reply(to: self.request(question, uid: 1_001)) == .failed(EPERM))
      #expect(await counted.reply(to: self.request(question, uid: 0)) == .failed(EPERM))

      mount.tree.hold("makeDirectory")
      async let made = counted.reply(to: self.request(.mkdir(name: "d", mode: 0o755)))
      try await eventually { mount.tree.heldCount("makeDirectory") == 1 }
      let during = try self.status(await counted.reply(to: self.request(question)))
      #expect(during.operations.isEmpty && during.waitingCount == 1)
      #expect(during.waiting.map(\.name) == ["mkdir"] && during.waiting.map(\.path) == ["/d"])
      #expect(during.waiting.map(\.thread) == [7])

      mount.tree.release("makeDirectory")
      guard case .entry = await made else { throw TestError("there is no directory") }
      let after = try self.status(await counted.reply(to: self.request(question)))
      #expect(after.operations.map(\.name) == ["mkdir"] && after.operations.map(\.count) == [1])
      #expect(after.waitingCount == 0 && after.waiting.isEmpty && after.since == during.since)
    }
  }

  private func status(_ reply: FUSEReply) throws -> MountStatus {
    guard case .bytes(let text) = reply else { throw TestError("\(reply)") }
    return try JSONDecoder().decode(MountStatus.self, from: Data(text))
  }
}
