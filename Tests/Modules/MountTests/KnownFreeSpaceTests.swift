// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import BlocktreeClient
@testable import Mount

@Suite("The free space that lets a mount acknowledge writes early")
final class KnownFreeSpaceTests {
  private var known = KnownFreeSpace(unstoredByteCountMax: 64 << 20)
  private var now = ContinuousClock.now
  private var isAmple: Bool { self.known.isAmple(in: .root, at: self.now) }
  private var waits: Bool { self.known.awaitsReport(for: .root, at: self.now) }

  private func ask() -> Bool { self.known.beginRequest(for: .root, at: self.now) }

  private func answer(mebibytes: UInt64, areLimitsUnknown: Bool = false) {
    let status = FilesystemStatus(
      totalByteCount: .max, usedByteCount: 0, freeByteCount: mebibytes << 20, inodeCount: 0, freeInodeCount: 0,
      sectorSize: 1 << 20, generation: 1, areLimitsUnknown: areLimitsUnknown)
    self.known.endRequest(for: .root, with: .success(status), at: self.now)
  }

  @Test("The mount's own writes count from the request on, with a sector each")
  func ownWrites() {
    #expect(self.ask() && self.waits && !self.isAmple)
    self.known.recordWrite(byteCount: 1 << 20)
    self.answer(mebibytes: 131)
    #expect(self.isAmple && !self.waits)
    let isAmpleElsewhere = self.known.isAmple(in: .id(FileID(generation: 1, inode: 2)), at: self.now)
    #expect(!isAmpleElsewhere)
    self.known.recordWrite(byteCount: 1)
    #expect(!self.isAmple)
  }

  @Test("A busy writer never waits for a report, and an idle one does")
  func age() {
    _ = self.ask()
    self.answer(mebibytes: 1_000)
    #expect(!self.ask())
    self.now += KnownFreeSpace.reportLifetime / 2
    #expect(self.ask() && !self.ask() && !self.waits)
    self.now += KnownFreeSpace.reportLifetime / 2
    #expect(self.waits)
    self.known.markOverdue(.root)
    #expect(!self.waits && self.isAmple)
  }

  @Test("An outage leaves the last report, and a refusal leaves no space", arguments: [true, false])
  func failedRequest(isOutage: Bool) {
    _ = self.ask()
    self.answer(mebibytes: 1_000)
    self.now += KnownFreeSpace.reportLifetime
    _ = self.ask()
    let error = BlocktreeError(code: isOutage ? .unavailable : .permissionDenied, message: "")
    self.known.endRequest(for: .root, with: .failure(error), at: self.now)
    #expect(self.isAmple == isOutage && !self.waits)
  }

  @Test("Unknown quotas leave no space", arguments: [true, false])
  func unknownQuotas(areUnknown: Bool) {
    _ = self.ask()
    self.answer(mebibytes: 1_000, areLimitsUnknown: areUnknown)
    #expect(self.isAmple != areUnknown && !self.waits)
  }

  @Test("A failed write counts for more than a report, for a while")
  func pause() {
    _ = self.ask()
    self.known.recordFailure(at: self.now)
    self.answer(mebibytes: 1_000)
    #expect(!self.isAmple)
    self.now += KnownFreeSpace.pauseAfterFailure
    #expect(self.isAmple)
  }
}
