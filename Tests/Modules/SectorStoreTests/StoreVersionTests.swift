// SPDX-License-Identifier: Apache-2.0

import StoreSimulation
import Testing

@testable import SectorStore

@Suite("The version of a store")
struct StoreVersionTests {
  private static func header(on disk: SimulatedDisk) throws -> StoreHeader {
    try StoreHeader(encoded: disk.bytes(Bench.directory + "/store"))
  }

  @Test("A new store begins with the present format")
  func newStore() throws {
    let bench = try Bench()
    defer { bench.store.stopWithoutCheckpoint() }
    #expect(try Self.header(on: bench.disk).format == StoreHeader.currentFormat)
  }

  @Test("An old header stays until the first entry, and is raised without a checkpoint", arguments: UInt32(1)...5)
  func oldHeader(format: UInt32) async throws {
    let bench = try Bench()
    _ = try await bench.store.commit(Bench.put(1, 1, [0: 7]))
    try await bench.store.close()
    var header = try Self.header(on: bench.disk)
    header.format = format
    try header.write(to: Bench.directory, files: bench.disk)
    func open() throws -> SectorStore {
      try SectorStore.open(at: Bench.directory, bench.store.configuration, files: bench.disk, index: bench.index)
    }
    try await open().close()
    #expect(try Self.header(on: bench.disk) == header)

    let store = try open()
    defer { store.stopWithoutCheckpoint() }
    #expect(try store.record(1)?.version == 1 && !store.headerFile.isDamaged)
    _ = try await store.commit(Bench.put(2, 1))
    header.format = StoreHeader.currentFormat
    #expect(try Self.header(on: bench.disk) == header && !store.headerFile.isDamaged)
  }

  @Test("The fact has any version up to the present one")
  func fact() throws {
    #expect(try StoreVersion.number(inFact: nil) == 1)
    #expect(try StoreVersion.number(inFact: StoreVersion.fact.value) == StoreVersion.current)
    for number in UInt8(1)...4 { #expect(try StoreVersion.number(inFact: [0, 0, 0, number]) == UInt32(number)) }
    for damaged in [[], [2], [0, 0, 0, 0], [1, 0, 0, 0, 2]] as [[UInt8]] {
      #expect(throws: StoreError.damaged(.fact(StoreVersion.factKey))) { try StoreVersion.number(inFact: damaged) }
    }
  }

  @Test("A store with a newer fact is refused, whatever its header says")
  func newerFact() async throws {
    let bench = try Bench()
    var change = Change(term: 1)
    change.facts = [.init(key: StoreVersion.factKey, value: [0, 0, 0, UInt8(StoreVersion.current + 1)])]
    _ = try await bench.store.commit(change)
    try await bench.store.close()
    let present = StoreHeader.currentFormat
    #expect(throws: StoreError.newerFormat(found: present + 1, supported: present)) {
      try SectorStore.open(at: Bench.directory, files: bench.disk, index: bench.index)
    }
  }
}
