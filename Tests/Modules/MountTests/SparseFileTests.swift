// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Foundation
import TestSupport
import Testing
import Trust

@testable import Mount

@Suite("Sparse files in a mount")
struct SparseFileTests {
  private static let (data, hole): (Int32, Int32) = (3, 4)
  private static let sector = 4_096

  /// Creates a file of nine and a half sectors, with data in the first and two others.
  private func sparse(_ mount: Mounted) async throws -> Mounted.File {
    let file = try await mount.create("f", O_RDWR)
    try await mount.write(file, [UInt8](repeating: 1, count: Self.sector), at: 0)
    try await mount.write(file, [UInt8](repeating: 1, count: 2 * Self.sector), at: 24_576)
    var change = FUSEAttributeChange()
    (change.handle, change.size) = (file.handle, 38_912)
    _ = try await mount.attributes(.setattr(change), of: file.node)
    try mount.tree.edit("/f") { ($0.storedByteCount, $0.holeByteCount) = (40_960, 28_672) }
    return file
  }

  private func seek(_ mount: Mounted, _ file: Mounted.File, _ offset: UInt64, _ whence: Int32) async -> FUSEReply {
    await mount.ask(.lseek(file.handle, offset: offset, whence: whence), in: file.node)
  }

  @Test("A sparse file uses space only for its data, and programs can find the data")
  func seeking() async throws {
    try await Mounted.run { mount in
      let file = try await self.sparse(mount)
      #expect(try await mount.attributes(of: file.node).blockCount == 24)
      let found: [(UInt64, data: UInt64?, hole: UInt64?)] = [
        (0, 0, 4_096), (4_095, 4_095, 4_096), (4_096, 24_576, 4_096), (20_000, 24_576, 20_000),
        (24_577, 24_577, 32_768), (32_768, nil, 32_768), (38_911, nil, 38_911), (38_912, nil, nil), (.max, nil, nil),
      ]
      for (offset, data, hole) in found {
        #expect(await self.seek(mount, file, offset, Self.data) == data.map { FUSEReply.offset($0) } ?? .failed(ENXIO))
        #expect(await self.seek(mount, file, offset, Self.hole) == hole.map { FUSEReply.offset($0) } ?? .failed(ENXIO))
      }
      #expect(await self.seek(mount, file, 0, SEEK_CUR) == .failed(EINVAL))
    }
  }

  @Test("Written data counts as data before it is stored")
  func written() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let file = try await self.sparse(mount)
      try await mount.write(file, "x", at: 9_000)
      #expect(await self.seek(mount, file, 4_096, Self.data) == .offset(8_192))
      // Also in the kernel's memory: it writes the pages before it drops them.
      _ = try await mount.read(file)
      let former = mount.notifications.count
      #expect(await self.seek(mount, file, 0, Self.hole) == .offset(4_096))
      #expect(mount.notifications[former...] == [.contents(file.node, offset: 0, byteCount: 0)])
    }
  }

  @Test("For a file without holes, no request is needed to find data")
  func dense() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      _ = try await mount.tree.makeFile(TreePath(parsing: "/f"), mode: 0o644)
      let elsewhere = try await mount.tree.open(TreePath(parsing: "/f"), writes: true, creation: nil)
      _ = try await elsewhere.write(Array("text".utf8), at: 0)
      await elsewhere.close()
      let file = try await mount.open(try await mount.entry(.lookup(name: "f")).node, O_RDONLY)
      #expect(await self.seek(mount, file, 1, Self.data) == .offset(1))
      #expect(await self.seek(mount, file, 1, Self.hole) == .offset(4))
      #expect(await self.seek(mount, file, 4, Self.data) == .failed(ENXIO))
      #expect(mount.tree.count("file.stretch") == 0 && mount.tree.openCount == 0)
    }
  }
}
