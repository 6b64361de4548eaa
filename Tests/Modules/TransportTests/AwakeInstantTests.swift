// SPDX-License-Identifier: Apache-2.0

import Testing
import Transport

@Suite("Time while a program is running")
struct AwakeInstantTests {
  private func seconds(_ count: Double) -> Duration { .milliseconds(Int64(count * 1_000)) }

  @Test("The clock pauses while the program is suspended, and never goes back")
  func standstill() {
    var standstills = SuspensionDetector()
    standstills.addWatcher(at: self.seconds(1))
    standstills.recordCheck(at: self.seconds(1.5))
    #expect(standstills.awakeTime(at: self.seconds(2)) == self.seconds(2))
    // A night later. The time is read before the next check, and again afterwards.
    let most = self.seconds(1.5) + SuspensionDetector.suspensionThreshold
    for time in [30_000.0, 30_000.1] { #expect(standstills.awakeTime(at: self.seconds(time)) == most) }
    standstills.recordCheck(at: self.seconds(30_001))
    #expect(standstills.awakeTime(at: self.seconds(30_001)) == most)
    #expect(standstills.awakeTime(at: self.seconds(30_003)) == most + self.seconds(2))
  }

  @Test("Suspensions are detected only while the clock is watched")
  func watchers() {
    var standstills = SuspensionDetector()
    #expect(standstills.awakeTime(at: self.seconds(100)) == self.seconds(100))
    standstills.addWatcher(at: self.seconds(100))
    standstills.addWatcher(at: self.seconds(101))
    standstills.removeWatcher(at: self.seconds(102))
    #expect(standstills.awakeTime(at: self.seconds(200)) == self.seconds(102) + SuspensionDetector.suspensionThreshold)
    standstills.removeWatcher(at: self.seconds(103))
    #expect(standstills.awakeTime(at: self.seconds(200)) == self.seconds(200))
  }
}
