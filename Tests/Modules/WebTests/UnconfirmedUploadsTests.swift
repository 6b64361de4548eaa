// SPDX-License-Identifier: Apache-2.0

import Testing
import Web

@Suite("Uploads whose success a client has not seen")
final class UnconfirmedUploadsTests {
  private let path = WebPath(names: ["a"])
  private var uploads = UnconfirmedUploads(startedAt: .now)
  private var now = ContinuousClock.now + .seconds(60)

  @discardableResult
  private func put(over tag: String, isStored: Bool = false) -> UnconfirmedUploads.Version? {
    defer { self.uploads.end(self.path, begun: self.now, storedTag: isStored ? "own" : nil, now: self.now) }
    return self.uploads.begin(self.path, over: .tagged(tag), now: self.now)
  }

  private func refusesRemoval() -> Bool { self.uploads.takeCleanup(of: self.path, now: self.now) }

  @Test("One removal is refused, also if only the answer was lost", arguments: [false, true])
  func cleanup(isStored: Bool) {
    self.put(over: "1", isStored: isStored)
    #expect([self.refusesRemoval(), self.refusesRemoval()] == [true, false])
    self.put(over: "1", isStored: isStored)
    self.uploads.noteListing(of: self.path, now: self.now)
    #expect(self.refusesRemoval() != isStored)
    self.put(over: "1", isStored: isStored)
    self.now += .seconds(300)
    #expect(!self.refusesRemoval())
  }

  @Test("The cleanup can arrive before the server notices the broken connection")
  func brokenConnection() {
    let begun = self.now
    _ = self.uploads.begin(self.path, over: .absent, now: begun)
    self.now += .seconds(600)
    #expect(self.refusesRemoval())
    self.uploads.end(self.path, begun: begun, storedTag: nil, now: self.now)
    #expect(!self.refusesRemoval())
    #expect(self.put(over: "1") == .absent)
  }

  @Test("Refused retries do not prolong the protection of a newer version")
  func retries() {
    #expect(self.put(over: "1") == nil)
    for tag in ["1", "2"] {
      self.now += .seconds(3_000)
      #expect(self.put(over: tag) == .tagged("1"))
    }
    self.now += .seconds(600)
    #expect(self.put(over: "2") == nil)
  }

  @Test("A retry is recognized in another Unicode form")
  func otherForm() {
    let decomposed = WebPath(names: ["e\u{301}"])
    _ = self.uploads.begin(decomposed, over: .absent, now: self.now)
    _ = self.uploads.takeCleanup(of: decomposed, now: self.now)
    let required = self.uploads.begin(WebPath(names: ["\u{E9}"]), over: .tagged("1"), now: self.now)
    #expect(required == .absent)
  }

  @Test("After a lost answer, a retry may replace only the stored upload")
  func lostAnswer() {
    self.put(over: "1", isStored: true)
    #expect(self.put(over: "2") == .tagged("own"))
  }

  @Test("Just after a restart, only listed files are removed")
  func restart() {
    self.uploads = UnconfirmedUploads(startedAt: self.now)
    #expect([self.refusesRemoval(), self.refusesRemoval()] == [true, false])
    self.uploads = UnconfirmedUploads(startedAt: self.now)
    self.uploads.noteListing(of: .root, now: self.now)
    #expect(!self.refusesRemoval())
  }

  @Test("A full table forgets the oldest upload")
  func limit() {
    self.put(over: "1")
    for number in 0..<UnconfirmedUploads.countMax {
      _ = self.uploads.begin(WebPath(names: ["\(number)"]), over: nil, now: self.now + .seconds(1))
    }
    #expect(!self.refusesRemoval())
  }
}
