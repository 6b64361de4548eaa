// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Filesystem

@Suite("Thinning out former versions")
struct VersionThinningTests {
  private static let (minute, hour, day) = (Int64(60), Int64(3_600), Int64(86_400))

  private func thinned(_ versions: [Int64], at now: Int64) -> [Int64] {
    let superfluous = Set(VersionThinning.indexesToDelete(versions.map { (replaced: $0, age: now - $0) }))
    return versions.indices.filter { !superfluous.contains($0) }.map { versions[$0] }
  }

  @Test("Of a file that changes every minute for a month, few versions remain, of every age")
  func month() throws {
    var versions: [Int64] = []
    let end = 30 * Self.day
    for now in stride(from: 0, through: end, by: Int(Self.minute)) {
      versions.append(now)
      if now % Self.hour == 0 { versions = self.thinned(versions, at: now) }
    }
    #expect(versions.count < 90)
    #expect(versions.first == 0 && versions.last == end)
    for (earlier, later) in zip(versions, versions.dropFirst()) {
      let age = end - earlier
      let distance = age >= Self.day ? Self.day : age >= Self.hour ? Self.hour : 10 * Self.minute
      #expect(later - earlier <= 2 * distance, "\(earlier)")
    }
    // Thinning again removes nothing more.
    #expect(self.thinned(versions, at: end) == versions)
  }

  @Test("The first and the last version remain at any age, and so do all recent ones")
  func ends() {
    #expect(self.thinned([], at: 0).isEmpty)
    #expect(self.thinned([5], at: 1_000 * Self.day) == [5])
    #expect(self.thinned([5, 6], at: 1_000 * Self.day) == [5, 6])
    #expect(self.thinned([7, 5, 6], at: 1_000 * Self.day) == [7, 5])
    #expect(self.thinned(Array(0..<500), at: 500).count == 500)
    // A wrong clock may have recorded times in the future.
    #expect(self.thinned([1_000, 2_000, 3_000], at: 0).count == 3)
  }

  @Test("Of a file that is replaced all the time, few versions are kept; one that existed for long always is")
  func burst() {
    let recent = (0..<Int64(VersionThinning.burstCountMax)).map { 1_000 - $0 }
    #expect(!VersionThinning.isBurst(recent.dropLast(), at: 1_000))
    #expect(VersionThinning.isBurst(recent, at: 1_000))
    #expect(!VersionThinning.isBurst(recent, at: 5_000))
    #expect(VersionThinning.wasShortLived(created: 999, replaced: 1_000))
    #expect(!VersionThinning.wasShortLived(created: 0, replaced: 1_000))
  }
}
