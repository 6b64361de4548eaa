// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Testing
import Trust

@testable import FUSE
@testable import Mount

@Suite("Reads that the kernel would pad with zeros")
struct ShortReadTests {
  private static let page = sysconf(Int32(_SC_PAGESIZE))

  private static func resize(in mount: Mounted, to size: UInt64) async throws {
    _ = try await mount.tree.truncate(TreePath(parsing: "/f"), to: size)
  }

  /// Opens a file of 100 bytes for writing, too, so that the mount does not preload it.
  private static func open(in mount: Mounted) async throws -> Mounted.File {
    _ = try await mount.tree.makeFile(TreePath(parsing: "/f"), mode: 0o644)
    try await self.resize(in: mount, to: 100)
    return try await mount.open(try await mount.entry(.lookup(name: "f")).node, O_RDWR)
  }

  /// The number of bytes in the answer; nil for a refusal.
  private static func fill(_ file: Mounted.File, pages: Int = 1, in mount: Mounted) async -> Int? {
    let read = FUSEOperation.read(file.handle, offset: 0, byteCount: pages * self.page, flags: 0, fillsCache: true)
    let reply = await mount.ask(read, in: file.node)
    if case .bytes(let bytes) = reply { return bytes.count }
    #expect(reply == .failed(ESTALE))
    return nil
  }

  @Test("A read at or after the end that the kernel knows is answered at once")
  func ordinary() async throws {
    try await Mounted.run { mount in
      let file = try await Self.open(in: mount)
      #expect(await Self.fill(file, in: mount) == 100)
      try await Self.resize(in: mount, to: 200)
      #expect(await Self.fill(file, in: mount) == 200)
    }
  }

  @Test("A read that ends before the kernel's size is answered only when it is repeated", arguments: [0, 40])
  func shrunk(size: Int) async throws {
    try await Mounted.run { mount in
      let file = try await Self.open(in: mount)
      try await Self.resize(in: mount, to: UInt64(size))
      #expect(try await mount.read(file).count == size, "a read that bypasses the cache gets no padding")
      #expect(await Self.fill(file, in: mount) == nil)
      #expect(await Self.fill(file, in: mount) == size)
    }
  }

  @Test("A request for pages after the end shows that the kernel has ignored the size")
  func ignoredSize() async throws {
    try await Mounted.run { mount in
      let file = try await Self.open(in: mount)
      #expect(await Self.fill(file, pages: 2, in: mount) == nil)
      #expect(await Self.fill(file, in: mount) == 100)
    }
  }

  @Test("A retry is refused after news that would make the kernel keep a larger size")
  func news() {
    let now = ContinuousClock.now
    func admitsRetry(after news: (inout ShortReadGuard) -> Void) -> Bool {
      var reads = ShortReadGuard(kernelSize: 100)
      reads.recordRefusal(endingAt: 40, at: now)
      let period = reads.period
      news(&reads)
      return reads.admitAnswer(endingAt: 40, lastPage: nil, period: period, at: now)
    }
    let results = [
      admitsRetry { $0.recordAnswer(size: 40) },
      admitsRetry { $0.recordRefusal(endingAt: 8_192, at: now) },
      admitsRetry { $0.recordAnswer(size: 100) },
      admitsRetry { $0.recordNotification() },
      admitsRetry { $0.recordGrowth(to: 10) },
      admitsRetry {
        $0.recordNotification()
        $0.recordRefusal(endingAt: 40, at: now)
      },
    ]
    #expect(results == [true, true, false, false, false, false])
  }

  @Test("A smaller size does not count if a notification has overtaken it")
  func overtaken() {
    var reads = ShortReadGuard(kernelSize: 100)
    reads.recordAnswer(size: 80)
    reads.recordNotification()
    reads.recordAnswer(size: 40)
    #expect(reads.sizeMax == 80)
  }
}
