// SPDX-License-Identifier: Apache-2.0

import StoreSimulation
import Testing

@testable import SectorStore

@Suite("Data files")
struct DataFilesTests {
  @Test("A part of the reserve that a sparse copy has turned into a hole is allocated again")
  func sparseReserve() throws {
    let disk: SimulatedDisk = SimulatedDisk(seed: 1)
    try disk.makeDirectory("/store")
    DiskReserve(files: disk, directory: "/store", byteCount: 4 << 16).refill(leaving: 0)
    try disk.open("/store/reserve-1", create: false).deallocate(0..<(1 << 16))
    let reserve: DiskReserve = DiskReserve(files: disk, directory: "/store", byteCount: 4 << 16)
    #expect(reserve.byteCount == 3 << 16)
    reserve.refill(leaving: 0)
    #expect(reserve.isFull)
    #expect(try !disk.open("/store/reserve-1", create: false).isSparse)
  }

  @Test("Where allocating takes no disk space, the reserve is filled with bytes that do not repeat")
  func writtenReserve() throws {
    let disk = SimulatedDisk(seed: 1)
    disk.allocateHoles()
    try disk.makeDirectory("/store")
    DiskReserve(files: disk, directory: "/store", byteCount: 4 << 14).refill(leaving: 0)
    #expect(disk.usedBytes == 4 << 14)
    let bytes: [UInt8] = (0..<4).flatMap { disk.bytes("/store/reserve-\($0)") }
    let blocks: [[UInt8]] = stride(from: 0, to: bytes.count, by: 512).map { Array(bytes[$0..<($0 + 512)]) }
    #expect(Set(blocks).count == 128)
    #expect(DiskReserve(files: disk, directory: "/store", byteCount: 4 << 14).isFull)
  }

  @Test("Free slots that have lost their disk space take no more of a quota than they can use")
  func quota() throws {
    let disk = SimulatedDisk(seed: 1)
    let files = try DataFiles(
      files: disk, directory: "/data", prefix: "sectors", slotBytes: 4_096, fileBytes: 1 << 20, growthBytes: 1 << 20)
    try files.grow(by: 256, reserved: 0)
    let slotCount = files.slotsPerDeallocation
    let runs = (0..<8).map { SlotRun(first: UInt64($0 * slotCount), count: slotCount) }
    for run in runs { #expect(files.releaseDiskSpace(run)) }
    let (usedBytes, runBytes) = (disk.usedBytes, slotCount * 4_096)
    // The disk has space for all runs, but the quota only for two.
    disk.limitQuota(usedBytes + 2 * runBytes)
    #expect(throws: FileError.noSpace) { try files.allocateSparseRuns(lastOf: runs, missing: 1, reserved: 0) }
    #expect(disk.usedBytes == usedBytes)
    #expect(try files.allocateSparseRuns(lastOf: runs, missing: 1, reserved: 0, isMinimal: true) == 1)
    #expect(disk.usedBytes == usedBytes + runBytes)
  }
}
