// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization
import TestSupport
import Testing

@testable import BlocktreeClient
@testable import FUSE
@testable import Mount

@Suite("Memory limits of a mount", .timeLimit(.minutes(15)))
struct MemoryCacheSizeTests {
  private static let smallest = MemoryCacheSize(mebibytes: MemoryCacheSize.allowedMebibytes.lowerBound)

  private final class Counter: Sendable { let count = Atomic(0) }

  @Test("The limit is divided so that a few requests always fit, and is not exceeded")
  func shares() {
    for mebibytes in [16, 17, MemoryCacheSize.standardMebibytes, MemoryCacheSize.allowedMebibytes.upperBound] {
      let size = MemoryCacheSize(mebibytes: mebibytes)
      // Including the last request, and the data that these requests add to gathered writes.
      let requests = size.activeRequestByteCountMax + MountLimits.transferByteCountMax
      #expect(requests >= 2 * MountLimits.transferByteCountMax)
      #expect(2 * requests + size.pendingWriteByteCountMax + size.readAheadByteCountMax <= mebibytes << 20)
      // A full cache of names leaves room for read-ahead.
      let names = size.cachedMetadataCountMax * LeaseCache.entryByteCount
      #expect(size.readAheadByteCountMax - names >= (mebibytes << 20) / 8)
    }
    #expect(MemoryCacheSize.standard.cachedMetadataCountMax >= 2 * 65_000)
    #expect(MemoryCacheSize(mebibytes: .max) == MemoryCacheSize(mebibytes: MemoryCacheSize.allowedMebibytes.upperBound))
    #expect(MemoryCacheSize(mebibytes: 0) == Self.smallest)
  }

  @Test("A write waits while the memory is full, and continues when there is space")
  func writing() async throws {
    try await Mounted.run(cacheSize: Self.smallest) { mount in
      let piece = [UInt8](repeating: 7, count: MountLimits.transferByteCountMax)
      let count = 3 * Self.smallest.pendingWriteByteCountMax / piece.count
      var made: [Mounted.File] = []
      for number in 0..<count { made.append(try await mount.create("\(number)", O_WRONLY)) }
      let files = made
      mount.tree.hold("file.write")
      let room = Self.smallest.pendingWriteByteCountMax / piece.count - 1
      for file in files[..<room] { try await mount.write(file, piece, at: 0) }
      let written = Counter()
      try await withThrowingTaskGroup(of: Void.self) { group in
        for file in files[room...] {
          group.addTask {
            try await mount.write(file, piece, at: 0)
            written.count.add(1, ordering: .relaxed)
          }
        }
        try await eventually("all of them are being stored") { mount.tree.heldCount("file.write") == count }
        // The mount still answers, and none of the waiting writes has returned.
        #expect(await mount.ask(.lookup(name: "none")) == .failed(ENOENT))
        #expect(written.count.load(ordering: .relaxed) == 0)
        mount.tree.release("file.write")
        try await group.waitForAll()
      }
      for number in 0..<count { #expect(try mount.tree.content("/\(number)") == piece) }
    }
  }

  @Test("Closing directories frees memory, and reading files needs none of it")
  func listing() async throws {
    try await Mounted.run(cacheSize: Self.smallest) { mount in
      let file = try await mount.create("f", O_WRONLY)
      try await mount.write(file, "text", at: 0)
      guard case .opened(let directory) = await mount.ask(.opendir(flags: 0)) else { throw TestError("opendir") }
      let id = FileID(generation: 1, inode: 2)
      let many = DirectoryPage(
        entries: (0..<100_000).map { DirectoryEntry(name: "\($0)", id: id, type: .file, info: nil) },
        nextCursor: nil)
      mount.filesystem.storeListing(OpenDirectoryListing(many), directory.handle)
      #expect(mount.filesystem.cacheMemoryUsage.isFull)
      #expect(try await mount.read(mount.open(file.node, O_RDONLY)) == Array("text".utf8))
      #expect(await mount.ask(.releasedir(directory.handle)) == .done)
      #expect(!mount.filesystem.cacheMemoryUsage.isFull)
    }
  }

  @Test("Old pages of a listing are dropped, and read again if a program returns to them")
  func names() async throws {
    func page(_ numbers: Range<Int>, last: Bool = false) -> DirectoryPage {
      let id = FileID(generation: 1, inode: 2)
      return DirectoryPage(
        entries: numbers.map { DirectoryEntry(name: "\($0)", id: id, type: .file, info: nil) },
        nextCursor: last ? nil : Array("\(numbers.upperBound)".utf8))
    }
    let kept = MountLimits.deliveredNamesKeptMin
    var names = OpenDirectoryListing(page(0..<2 * kept))
    // The program may still request all of these.
    names.dropDeliveredNames()
    #expect(names.entriesUnlessDropped(from: 0)?.count == 2 * kept)
    try names.add(page(2 * kept..<3 * kept, last: true), after: Array("\(2 * kept)".utf8))
    let byteCount = names.byteCount
    names.dropDeliveredNames()
    #expect(names.byteCount < byteCount)
    #expect(names.entriesUnlessDropped(from: kept - 1) == nil)
    #expect(names.entriesUnlessDropped(from: kept)?.first?.name == "\(kept)")
    #expect(names.entriesUnlessDropped(from: 3 * kept)?.isEmpty == true)

    let listed = names
    try await Mounted.run(cacheTime: .seconds(3_600)) { mount in
      for name in 0..<5 { _ = try await mount.entry(.mknod(name: Array("n\(name)".utf8), mode: 0o644, device: 0)) }
      // From now on, the names are cached, but not their order.
      #expect(try await mount.names(of: .root).count == 7)
      guard case .opened(let directory) = await mount.ask(.opendir(flags: 0)) else { throw TestError("opendir") }
      mount.filesystem.storeListing(listed, directory.handle)
      #expect(try await mount.firstName(.root, directory.handle, after: UInt64(kept + 2))?.name == "\(kept)")
      // The entries `.` and `..` come first.
      for name in (0..<5).reversed() {
        #expect(try await mount.firstName(.root, directory.handle, after: UInt64(name + 2))?.name == "n\(name)")
      }
    }
  }
}
