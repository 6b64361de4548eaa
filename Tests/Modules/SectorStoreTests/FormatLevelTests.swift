// SPDX-License-Identifier: Apache-2.0

import StoreSimulation
import Testing

@testable import SectorStore

@Suite("The format level")
struct FormatLevelTests {
  private static func format(of disk: SimulatedDisk) -> UInt8? {
    let title = Array("blocktree-store ".utf8)
    let header = disk.bytes(Bench.directory + "/store")
    return header.starts(with: title) ? header[title.count] - UInt8(ascii: "0") : nil
  }

  @Test("A checkpoint after the level was raised keeps earlier releases from opening the store")
  func header() async throws {
    let bench = try Bench()
    #expect(try bench.store.formatLevel() == .first)
    try await bench.store.checkpoint()
    #expect(Self.format(of: bench.disk) == 1)
    var change = Change(term: 1)
    change.facts = [FormatLevel.largeDirectories.fact]
    _ = try await bench.store.commit(change)
    #expect(try bench.store.formatLevel() == .largeDirectories)
    try await bench.store.checkpoint()
    #expect(Self.format(of: bench.disk) == 3)
    try await bench.store.close()
    let store = try SectorStore.open(at: Bench.directory, files: bench.disk, index: bench.index)
    defer { store.stopWithoutCheckpoint() }
    #expect(try store.formatLevel() == .largeDirectories)
  }

  @Test("A store with a level that this release does not know is refused")
  func newerLevel() async throws {
    let newer = FormatLevel.newest.rawValue + 1
    let refusal = StoreError.newerFormat(found: newer + 1, supported: StoreHeader.Format.newest.rawValue)
    #expect(throws: refusal) { try FormatLevel(factValue: [0, 0, 0, UInt8(newer)]) }
    for damaged in [[], [2], [0, 0, 0, 0]] as [[UInt8]] {
      #expect(throws: StoreError.damaged(.fact(FormatLevel.factKey))) { try FormatLevel(factValue: damaged) }
    }
    #expect(try FormatLevel(factValue: nil) == .first)
    for level in FormatLevel.allCases {
      #expect(try FormatLevel(factValue: level.fact.value) == level)
      let format = StoreHeader.Format(level: level, hasTruncations: true)
      #expect(level == .first || format.rawValue == StoreHeader.Format.number(of: level.rawValue))
    }

    // The fact of a newer level can arrive in a snapshot or in the log.
    let bench = try Bench()
    var change = Change(term: 1)
    change.facts = [.init(key: FormatLevel.factKey, value: [0, 0, 0, UInt8(newer)])]
    _ = try await bench.store.commit(change)
    #expect(throws: refusal) { try bench.store.formatLevel() }
    await #expect(throws: (any Error).self) { try await bench.store.checkpoint() }
    bench.store.stopWithoutCheckpoint()
  }

  @Test("The level of another process counts as far as this release knows it")
  func otherProcesses() {
    #expect(FormatLevel(supportedByOther: 0) == .first)
    #expect(FormatLevel(supportedByOther: 1) == .first)
    #expect(FormatLevel(supportedByOther: 2) == .largeDirectories)
    #expect(FormatLevel(supportedByOther: .max) == .newest)
  }
}
