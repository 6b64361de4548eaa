// SPDX-License-Identifier: Apache-2.0

import Pacing
import Synchronization
import Testing

@Suite("Estimates of links")
struct PacingTests {
  private static let millisecond: UInt64 = 1_000_000

  /// Sends one window after the other, and returns their sizes.
  private func windows(_ link: inout LinkEstimate, at now: inout UInt64, rate: UInt64, latency: UInt64) -> [Int] {
    (0..<30).map { _ in
      let (start, byteCount) = (now, link.windowByteCount(at: now))
      now += latency * Self.millisecond + UInt64(byteCount) * 1_000_000_000 / rate
      link.recordTransfer(byteCount: byteCount, from: start, to: now)
      return byteCount
    }
  }

  @Test("The window grows in three steps on a fast link, shrinks in one, and begins again after a pause")
  func window() {
    var (link, now) = (LinkEstimate(), UInt64(0))
    #expect(self.windows(&link, at: &now, rate: 100 << 20, latency: 10)[3] >= 16 << 20)
    #expect(link.windowByteCount(at: now + 3000 * Self.millisecond) == 64 << 10)
    #expect(self.windows(&link, at: &now, rate: 125_000, latency: 40).dropFirst().allSatisfy { $0 <= 256 << 10 })
  }

  @Test("A long round trip does not keep the window small")
  func latency() {
    var (link, now) = (LinkEstimate(), UInt64(0))
    #expect(self.windows(&link, at: &now, rate: 10 << 20, latency: 600)[10] >= 4 << 20)
  }

  @Test("Writes that cannot be divided overlap on a long link, but not on a thin one", arguments: [500, 8000])
  func largeWrites(milliseconds: UInt64) {
    var link = LinkEstimate()
    let end = milliseconds * Self.millisecond
    link.recordTransfer(byteCount: 1 << 20, from: 0, to: end)
    #expect(milliseconds == 500 ? link.windowByteCount(at: end) >= 2 << 20 : link.windowByteCount(at: end) == 64 << 10)
  }

  @Test("Only a large window of a long link is divided")
  func division() {
    var link = LinkEstimate()
    link.roundTrips.record(sentAt: 0, at: 40 * Self.millisecond)
    #expect([128 << 10, 10 << 20].map(link.transferByteCount) == [128 << 10, 4 << 20])
    #expect(LinkEstimate(.withoutNetwork).transferByteCount(within: 10 << 20) == 10 << 20)
  }

  @Test("A lasting delay extends timeouts for minutes, but a single late answer does not")
  func delays() {
    var (link, now) = (LinkEstimate(), 100_000 * Self.millisecond)
    func answer(_ count: Int, after milliseconds: UInt64) {
      for _ in 0..<count {
        now += 100 * Self.millisecond
        link.roundTrips.record(sentAt: now - milliseconds * Self.millisecond, at: now)
      }
    }
    answer(20, after: 1)
    answer(1, after: 9000)
    answer(20, after: 1)
    link.roundTrips.record(sentAt: .max, at: now)
    #expect(link.silenceAllowance == 4 * Self.millisecond)
    answer(20, after: 1500)
    answer(500, after: 1)
    #expect(link.silenceAllowance == 6000 * Self.millisecond)
    answer(800, after: 1)
    #expect(link.silenceAllowance == 4 * Self.millisecond)
  }

  @Test("After a short pause, a small transfer tests a long link, but not a local one", arguments: [1, 40])
  func pause(roundTrip: UInt64) {
    let now = Atomic<UInt64>(0)
    let pacer = Pacer { now.load(ordering: .relaxed) }
    func wait(_ milliseconds: UInt64) { now.add(milliseconds * Self.millisecond, ordering: .relaxed) }
    var roundTrips = RoundTrips()
    roundTrips.record(sentAt: 0, at: roundTrip * Self.millisecond)
    pacer.setRoundTrips(roundTrips)
    for _ in 0..<6 {
      let window = pacer.windowByteCount
      let transfer = pacer.begin(window)
      wait(150)
      #expect(pacer.windowByteCount == window)
      pacer.end(transfer, wasDelivered: true)
      wait(20)
    }
    #expect(pacer.windowByteCount == 64 << 20)
    wait(150)
    #expect(pacer.windowByteCount == (roundTrip == 1 ? 64 << 20 : 256 << 10))
  }

  @Test("Transfers share the window, and a failed one returns its part without growth")
  func sharing() async {
    let pacer = Pacer { 0 }
    let first = await pacer.beginInTurn(1 << 20)
    #expect(!pacer.hasRoom(for: 1))
    async let waiting = pacer.beginInTurn(48 << 10)
    pacer.end(first, wasDelivered: false)
    let second = await waiting
    #expect(pacer.hasRoom(for: 16 << 10) && !pacer.hasRoom(for: 17 << 10))
    pacer.end(second, wasDelivered: true)
    #expect(pacer.windowByteCount == 8 * 48 << 10)
  }
}
