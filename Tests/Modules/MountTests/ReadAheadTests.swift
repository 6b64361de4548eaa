// SPDX-License-Identifier: Apache-2.0

import Synchronization
import TestSupport
import Testing

@testable import BlocktreeClient
@testable import Mount

@Suite("Reading ahead in an open file")
struct ReadAheadTests {
  /// A file that records the requests for it.
  private final class Source: Sendable {
    struct State {
      var content: FileBytes
      var reads: [Range<Int>] = []
      var failures = 0
    }

    let state: Mutex<State>

    init(byteCount: Int) {
      let time = Timestamp(nanoseconds: 0)
      let info = FileInfo(
        id: FileID(generation: 1, inode: 2), type: .file, size: UInt64(byteCount), version: 1, linkCount: 1,
        mode: 0o644, owner: "/a", group: "/", access: [], modified: time, changed: time, accessed: time, created: time,
        storedByteCount: 0)
      self.state = Mutex(State(content: FileBytes(info: info, bytes: Self.bytes(byteCount, version: 1))))
    }

    private static let pattern: [UInt8] = {
      var random = SeededRandom(seed: 1)
      return random.bytes(5_100_000)
    }()

    /// Contents that differ for each version.
    private static func bytes(_ count: Int, version: Int) -> [UInt8] {
      Array(self.pattern.dropFirst(version * 1_000).prefix(count))
    }

    var content: FileBytes { self.state.withLock { $0.content } }
    var askedByteCount: Int { self.state.withLock { $0.reads.reduce(0) { $0 + $1.count } } }

    func change(byteCount: Int) {
      self.state.withLock { state in
        state.content.info.version += 1
        state.content.info.size = UInt64(byteCount)
        state.content.bytes = Self.bytes(byteCount, version: Int(state.content.info.version))
      }
    }

    func read(_ offset: UInt64, _ count: Int) throws -> FileBytes {
      try self.state.withLock { state in
        if state.failures > 0 {
          state.failures -= 1
          throw TestError("for a test")
        }
        let bytes = Array(state.content.bytes.dropFirst(Int(offset)).prefix(count))
        state.reads.append(Int(offset)..<Int(offset) + bytes.count)
        return FileBytes(info: state.content.info, bytes: bytes)
      }
    }
  }

  /// Advances whenever it is read.
  private final class SteppingClock: Clock {
    let minimumResolution: Duration
    private let time = Mutex(ContinuousClock.now)

    init(step: Duration) { self.minimumResolution = step }

    var now: ContinuousClock.Instant { self.time.withLock { exchange(&$0, with: $0 + self.minimumResolution) } }

    func sleep(until deadline: ContinuousClock.Instant, tolerance: Duration?) async throws {}
  }

  private func run(
    _ source: Source, held: MemoryUsage = MemoryUsage(max: .max), readTime: Duration = .zero,
    _ body: (ReadAhead) async throws -> Void
  ) async throws {
    let backgroundWork = BackgroundWork()
    let reader = ReadAhead(backgroundWork, held, clock: SteppingClock(step: readTime)) {
      ReadAhead.KnownState(source.content.info)
    } read: { offset, count, version in
      await Task.yield()
      #expect(version.map { $0 <= source.content.info.version } == true)
      return try source.read(offset, count)
    }
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await backgroundWork.run() }
      let result: Result<Void, any Error>
      do { result = .success(try await body(reader)) } catch { result = .failure(error) }
      await reader.close()
      backgroundWork.endRunWhenIdle()
      try await group.waitForAll()
      try result.get()
    }
  }

  @Test("Sequential reads are anticipated, without repeated data or requests beyond the end")
  func sequence() async throws {
    let source = Source(byteCount: 5_000_000)
    try await self.run(source) { reader in
      let step = 131_072
      for offset in stride(from: 0, to: 5_000_000, by: step) {
        let bytes = try await reader.read(at: UInt64(offset), count: step)
        #expect(bytes == Array(source.content.bytes.dropFirst(offset).prefix(step)))
      }
      #expect(try await reader.read(at: 5_000_000, count: step).isEmpty)
    }
    // The first read is not anticipated, because the program's pattern is still unknown.
    #expect(source.askedByteCount <= 5_000_000 + 131_072)
    #expect(source.state.withLock { $0.reads.count } < 25)
  }

  @Test("Requests are large, and aligned to the kernel's next reads", arguments: [65_536, 1_048_576])
  func largePieces(step: Int) async throws {
    let source = Source(byteCount: 5_000_000)
    try await self.run(source) { reader in
      for offset in stride(from: 0, to: 5_000_000, by: step) {
        _ = try await reader.read(at: UInt64(offset), count: step)
      }
    }
    let reads = source.state.withLock { $0.reads }
    #expect(reads.reduce(0) { $0 + $1.count } == 5_000_000)
    #expect(reads.allSatisfy { $0.count <= MountLimits.transferByteCountMax })
    #expect(reads.count < 16)
    // In this case no data needs to be copied.
    if step == 1_048_576 { #expect(reads.allSatisfy { $0.lowerBound.isMultiple(of: step) }) }
  }

  @Test("After a seek, more is read ahead only on a long and fast link", arguments: [0, 100, 2_000])
  func distance(milliseconds: Int) async throws {
    let held = MemoryUsage(max: 64 << 20)
    try await self.run(Source(byteCount: 5_000_000), held: held, readTime: .milliseconds(milliseconds)) { reader in
      // Each pass needs one part that is read ahead: the end of the file.
      for _ in 0..<100 {
        for offset in UInt64(4_999_997)..<5_000_000 { _ = try await reader.read(at: offset, count: 1) }
        for _ in 0..<2 { await reader.dropIdlePieces() }
      }
      for offset in UInt64(0)..<2 { _ = try await reader.read(at: offset, count: 1) }
      let aheadByteCount: Int = (64 << 20) - held.remainingByteCount
      #expect(aheadByteCount == (milliseconds == 100 ? 1 << 20 : 256 << 10))
    }
  }

  @Test("A slow reader fetches each byte once")
  func slowReader() async throws {
    let source: Source = Source(byteCount: 5_000_000)
    try await self.run(source) { reader in
      for offset in stride(from: UInt64(0), to: 5_000_000, by: 100_000) {
        _ = try await reader.read(at: offset, count: 100_000)
        for _ in 0..<5 { await reader.dropIdlePieces() }
      }
    }
    #expect(source.askedByteCount == 5_000_000)
  }

  @Test("Random reads request only the wanted data")
  func jumps() async throws {
    let source = Source(byteCount: 4_000_000)
    var random = SeededRandom(seed: 1)
    try await self.run(source) { reader in
      for _ in 0..<200 {
        let offset = random.number(0...3_900_000)
        let bytes = try await reader.read(at: UInt64(offset), count: 4_096)
        #expect(bytes == Array(source.content.bytes[offset..<offset + 4_096]))
      }
    }
    #expect(source.askedByteCount == 200 * 4_096)
  }

  @Test("Little data is read in vain while the file is being written")
  func changes() async throws {
    let source = Source(byteCount: 4_000_000)
    try await self.run(source) { reader in
      for offset in stride(from: 0, to: 4_000_000, by: 100_000) {
        if offset > 2_000_000 { source.change(byteCount: 4_000_000) }
        let bytes = try await reader.read(at: UInt64(offset), count: 100_000)
        #expect(bytes == Array(source.content.bytes[offset..<offset + 100_000]))
      }
    }
    #expect(source.askedByteCount < 3 * 4_000_000 + (4 << 20))
  }

  @Test("Nothing is read ahead without memory or after closing")
  func room() async throws {
    let held = MemoryUsage(max: MountLimits.initialReadAheadByteCount)
    let source = Source(byteCount: 3_000_000)
    try await self.run(source, held: held) { reader in
      for offset in stride(from: 0, to: 1_000_000, by: 100_000) {
        let bytes = try await reader.read(at: UInt64(offset), count: 100_000)
        #expect(bytes.count == 100_000)
      }
    }
    #expect(!held.isFull)
    #expect(source.askedByteCount < 2_000_000)
  }

  @Test("An error while reading ahead is reported when the program needs the data")
  func failure() async throws {
    let source = Source(byteCount: 1_000_000)
    try await self.run(source) { reader in
      _ = try await reader.read(at: 0, count: 100_000)
      source.state.withLock { $0.failures = .max }
      await #expect(throws: TestError.self) { try await reader.read(at: 100_000, count: 100_000) }
      source.state.withLock { $0.failures = 0 }
      #expect(try await reader.read(at: 100_000, count: 100_000).count == 100_000)
    }
  }

  @Test("Random reads and writes always return the current contents", arguments: Seeds.first(4))
  func random(seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    let source = Source(byteCount: 1_500_000)
    try await self.run(source) { reader in
      var offset = 0
      for _ in 0..<400 {
        switch random.number(0...9) {
        case 0: source.change(byteCount: random.number(0...2_000_000))
        case 1: offset = random.number(0...2_000_000)
        case 2: await reader.dropIdlePieces()
        default: break
        }
        let count = random.number(1...400_000)
        let bytes = try await reader.read(at: UInt64(offset), count: count)
        #expect(bytes == Array(source.content.bytes.dropFirst(offset).prefix(count)))
        offset += bytes.count
      }
    }
  }
}
