// SPDX-License-Identifier: Apache-2.0

import DiscoverySimulation
import Routes
import TestSupport
import Testing

/// Compares counters only, which follow from the seed; no time is measured.
@Suite("Simulated domains", .needsMake)
struct DomainTests {
  private func run(_ shape: DomainShape, seed: UInt64, _ change: (inout Behaviour) -> Void) async -> SimulationReport {
    var behaviour = Behaviour()
    change(&behaviour)
    let simulation = DomainSimulation(shape, behaviour, seed: seed)
    return await inTheBackground {
      var simulation = simulation
      return simulation.run()
    }
  }

  @Test("Lookups are correct at any depth and with any cached routes", arguments: Seeds.first(usually(1, soak: 2)))
  func truth(seed: UInt64) async {
    for climbs in [true, false] {
      let report = await self.run(DomainShape(processCount: 120, fanOut: 2), seed: seed) {
        $0.findsPerSecond = 1
        $0.globalPerMille = 400
        $0.climbs = climbs
        $0.warmUp = .zero
        $0.measured = .seconds(40)
      }
      #expect(report.findCount > 3_000 && report.levelCount >= 5, Seeds.again(seed))
      #expect(report.wrongCount == 0, Seeds.again(seed))
      #expect(report.failureCount == 0, Seeds.again(seed))
    }
  }

  @Test("Lookups keep working while every tenth process is unreachable", arguments: Seeds.first(1))
  func failures(seed: UInt64) async {
    let report = await self.run(DomainShape(processCount: 200, fanOut: 3), seed: seed) {
      $0.findsPerSecond = 0.5
      $0.failingPerMille = 100
      $0.warmUp = .seconds(10)
      $0.measured = .seconds(40)
    }
    // One time in a thousand, all three members of a cluster are unreachable.
    #expect(report.findCount > 2_000, Seeds.again(seed))
    #expect(report.failureCount * 50 < report.findCount, Seeds.again(seed))
  }

  @Test("The same seed gives the same run")
  func determinism() async {
    let shape = DomainShape(processCount: 60)
    let first = await self.run(shape, seed: 5) { $0.measured = .seconds(20) }
    let second = await self.run(shape, seed: 5) { $0.measured = .seconds(20) }
    let other = await self.run(shape, seed: 6) { $0.measured = .seconds(20) }
    #expect(first == second)
    #expect(first != other)
  }

  @Test("The root cluster's load grows more slowly than the domain once routes are cached", arguments: Seeds.first(1))
  func growth(seed: UInt64) async {
    func run(_ count: Int, climbs: Bool) async -> SimulationReport {
      let report = await self.run(DomainShape(processCount: count, fanOut: 3), seed: seed) {
        $0.climbs = climbs
        $0.warmUp = .seconds(40)
        $0.measured = .seconds(20)
      }
      #expect(report.wrongCount == 0 && report.failureCount == 0, Seeds.again(seed))
      return report
    }
    var climbing: [SimulationReport] = []
    for count in [60, 240, 960] { climbing.append(await run(count, climbs: true)) }
    let rootFirst = await run(960, climbs: false)
    // The domain has grown sixteenfold. The number of clusters directly below the root bounds its requests about other
    // clusters' directories ...
    #expect(climbing[2].rootPassingPerSecond < 4 * climbing[0].rootPassingPerSecond, Seeds.again(seed))
    // ... their number per process falls ...
    for (smaller, larger) in zip(climbing, climbing.dropFirst()) {
      let ratio = Double(larger.processCount) / Double(smaller.processCount)
      #expect(larger.rootRequestsPerSecond < 0.75 * ratio * smaller.rootRequestsPerSecond, Seeds.again(seed))
    }
    // ... and it would be several times as high if processes did not ask the cluster above theirs first.
    #expect(rootFirst.rootPassingPerSecond > 3 * climbing[2].rootPassingPerSecond, Seeds.again(seed))
  }
}
