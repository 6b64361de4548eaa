// SPDX-License-Identifier: Apache-2.0

import SectorStore
import StoreSimulation
import TestSupport
import Testing

/// Runs a store on a disk that loses power at random points, repeatedly.
struct PowerLossRun {
  static let directory = "/store"

  static func configuration() -> StoreConfiguration {
    var configuration = StoreConfiguration(generation: 7, sectorSize: 4_096)
    configuration.logSegmentBytes = 128 << 10
    configuration.checkpointThresholdBytes = 48 << 10
    configuration.checkpointThresholdSupersededBytes = 256 << 10
    configuration.flushThresholdBytes = 16 << 10
    configuration.dataFileGrowthBytes = 512 << 10
    configuration.dataFileBytes = 2 << 20
    configuration.bytesLeftForLog = 0
    configuration.diskReserveBytes = 0
    configuration.bytesPerCacheMax = 4_096
    configuration.readerThreadCount = 1
    return configuration
  }

  /// Returns descriptions of all errors found after recoveries.
  static func violations(seed: UInt64, ignoring target: SimulatedDisk.Target? = nil, losses: Int = 3) async -> [String]
  {
    let disk = SimulatedDisk(seed: seed)
    let index = SimulatedIndex(disk: disk)
    var maker = ChangeMaker(seed: seed &* 31 &+ 7)
    var generator = SeededRandom(seed: seed &+ 1)
    // All changes that may be in the log, in order; the first `acknowledged` ones must be.
    var changes: [Change] = []
    var acknowledged = 0
    disk.writeShort(generator.bool())
    var configuration = self.configuration()
    // In half of the runs, most truncations and removals take several steps.
    if seed % 2 == 0 { configuration.removedBlockGroupsPerStepMax = 1 }

    do throws(StoreError) {
      try SectorStore.create(at: self.directory, configuration, files: disk)
      disk.ignoreSyncs(target)
      for loss in 0...losses {
        let store: SectorStore
        do throws(StoreError) {
          store = try SectorStore.open(at: self.directory, configuration, files: disk, index: index)
        } catch {
          return ["open after loss \(loss): \(error)"]
        }
        let applied = Int(store.status().appliedIndex.rawValue)
        if applied < acknowledged || applied > changes.count {
          store.stopWithoutCheckpoint()
          return ["\(acknowledged) of \(changes.count) acknowledged, \(applied) found"]
        }
        changes.removeSubrange(applied...)
        acknowledged = applied
        var model = Model()
        for change in changes { model.apply(change) }
        maker.restart(from: model)
        let differences = model.differences(store, inodes: 1...maker.inodeMax)
        if !differences.isEmpty || loss == losses {
          store.stopWithoutCheckpoint()
          return differences.map { "after loss \(loss): \($0)" }
        }

        disk.losePower(afterOperations: generator.number(1...120))
        var waiting: [(number: Int, pending: PendingChange)] = []
        sending: while !disk.isOff, changes.count < applied + 400 {
          for _ in 0..<generator.number(1...12) {
            let change = maker.next()
            guard let pending = try? store.enqueue(change) else { break sending }
            changes.append(change)
            waiting.append((changes.count, pending))
          }
          if let last = waiting.last, generator.chance(60), (try? await last.pending.waitUntilApplied()) != nil {
            acknowledged = max(acknowledged, last.number)
          }
        }
        for (number, pending) in waiting where (try? await pending.waitUntilApplied()) != nil {
          acknowledged = max(acknowledged, number)
        }
        store.stopWithoutCheckpoint()
        disk.restart()
      }
      return []
    } catch {
      return ["\(error)"]
    }
  }
}

@Suite("A store that loses power")
struct PowerLossTests {
  @Test("Acknowledged changes survive completely, and no change is applied partly")
  func nothingIsLost() async {
    for seed in Seeds.random(usually(100, soak: 250), quick: 10) {
      let violations = await PowerLossRun.violations(seed: seed)
      #expect(violations.isEmpty, "BLOCKTREE_SEED=\(seed)")
      if !violations.isEmpty { break }
    }
  }

  @Test("The test detects a missing sync", arguments: [SimulatedDisk.Target.data, .log, .directories])
  func missingSyncIsFound(_ target: SimulatedDisk.Target) async {
    var found: UInt64?
    for seed in Seeds.random(300) where found == nil {
      if await !PowerLossRun.violations(seed: seed, ignoring: target).isEmpty { found = seed }
    }
    #expect(found != nil, "runs without syncs of \(target) went unnoticed")
  }
}
