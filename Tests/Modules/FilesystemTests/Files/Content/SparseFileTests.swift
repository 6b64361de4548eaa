// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestClusters
import TestDomains
import TestSupport
import Testing

@testable import Filesystem

@Suite("Sparse files")
struct SparseFileTests {
  private func stretches(
    _ filesystem: Filesystem, _ offsets: [UInt64]
  ) async throws -> [FileContentIO.DataOrHoleExtent] {
    var reader = try await filesystem.openForReading(path("/f"), for: InProcessDomain.owner)
    var found: [FileContentIO.DataOrHoleExtent] = []
    for offset in offsets { found.append(try await reader.dataOrHoleExtent(at: offset)) }
    return found
  }

  @Test("A sparse file reports how many bytes are stored, and where")
  func holes() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      func stored() async throws -> UInt64 {
        let info = try await filesystem.stat(path("/f"), follow: false, for: InProcessDomain.owner)
        return info.sectorBytesWithHoles - info.holeBytes
      }
      let (size, middle): (UInt64, UInt64) = (200 << 20, 100 << 20)
      try await filesystem.put("/f", [])
      _ = try await filesystem.truncate(path("/f"), to: size, filesystem.asOwner)
      #expect(try await stored() == 0)
      #expect(try await self.stretches(filesystem, [5]) == [.init(isHole: true, end: size, mayGoOn: false)])

      let sector = UInt64(filesystem.sectors.sectorSize)
      _ = try await filesystem.write([1, 2, 3], to: path("/f"), at: 0, filesystem.asOwner)
      _ = try await filesystem.write([4], to: path("/f"), at: middle, filesystem.asOwner)
      #expect(try await stored() == 2 * sector)
      #expect(
        try await self.stretches(filesystem, [0, sector, middle, size - 1]) == [
          .init(isHole: false, end: sector, mayGoOn: false), .init(isHole: true, end: middle, mayGoOn: false),
          .init(isHole: false, end: middle + sector, mayGoOn: false), .init(isHole: true, end: size, mayGoOn: false),
        ])

      // Without holes, everything up to the end is data.
      _ = try await filesystem.truncate(path("/f"), to: 3, filesystem.asOwner)
      #expect(try await stored() == sector)
      #expect(try await self.stretches(filesystem, [1]) == [.init(isHole: false, end: 3, mayGoOn: false)])
    }
  }
}
