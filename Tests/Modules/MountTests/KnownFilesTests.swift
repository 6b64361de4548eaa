// SPDX-License-Identifier: Apache-2.0

import Synchronization
import Testing
import Trust

@testable import BlocktreeClient
@testable import Mount

@Suite("The cache under leases by time")
struct KnownFilesTests {
  private static let begin = ContinuousClock.now
  private static let directory = DirectoryReference.id(FileID(generation: 1, inode: 1 << 30))

  private final class Known: Sendable {
    private final class Time: Sendable { let second = Mutex(-10) }
    private let time = Time()
    private let leases: TimedLeases

    init(seconds: Int) throws {
      let cache = SharedLeaseCache(MemoryCacheSize(mebibytes: 16)) { [time] in
        KnownFilesTests.at(time.second.withLock { $0 })
      }
      self.leases = try #require(TimedLeases(.seconds(seconds), in: cache))
    }

    func at(_ second: Int) -> TimedLeases {
      self.time.second.withLock { $0 = second }
      return self.leases
    }

    func look(up name: String, _ info: FileInfo?, asked: Int, at second: Int) throws {
      self.at(second).record(info, named: try PathComponent(name), in: directory, asked: KnownFilesTests.at(asked))
    }

    func list(
      _ files: [String: FileInfo], after cursor: [UInt8]? = nil, next: [UInt8]? = nil, asked: Int, at second: Int
    ) {
      let page = DirectoryPage(
        entries: files.map { DirectoryEntry(name: $0, id: $1.id, type: .file, info: $1) }, nextCursor: next)
      self.at(second).record(page, after: cursor, of: directory, asked: KnownFilesTests.at(asked))
    }

    /// The sizes of files; 0 if a name is known to be missing, nil if it is not cached.
    func sizes(_ names: String..., at second: Int) throws -> [UInt64?] {
      try names.map { self.at(second).cache.info(of: try PathComponent($0), in: directory).map { $0?.size ?? 0 } }
    }

    func names(at second: Int) -> [String]? {
      self.at(second).cache.with { $0.entries(of: directory, at: $1) }?.map(\.name).sorted()
    }
  }

  private static func at(_ seconds: Int) -> ContinuousClock.Instant { self.begin + .seconds(seconds) }

  private static func info(_ number: UInt64, version: UInt64 = 1) -> FileInfo {
    let time = Timestamp(nanoseconds: 0)
    return FileInfo(
      id: FileID(generation: 1, inode: number), type: .file, size: version, version: version, linkCount: 1, mode: 0o644,
      owner: "/", group: "/", access: [], modified: time, changed: time, accessed: time, created: time,
      storedByteCount: 0)
  }

  @Test("The age of information counts from before its request was sent, and later answers do not prolong it")
  func age() throws {
    let known = try Known(seconds: 5)
    try known.look(up: "a", Self.info(1), asked: 0, at: 3)
    try known.look(up: "b", nil, asked: 0, at: 3)
    try known.look(up: "c", Self.info(2), asked: 3, at: 3)
    #expect(try known.sizes("a", "b", "c", "d", at: 4) == [1, 0, 1, nil])
    #expect(try known.sizes("a", "b", at: 5) == [nil, nil])
    // This answer took too long to be useful.
    try known.look(up: "a", Self.info(1), asked: 0, at: 6)
    try known.look(up: "d", nil, asked: 6, at: 6)
    #expect(try known.sizes("a", "b", "d", at: 6) == [nil, nil, 0])
    #expect(known.at(7).info(of: Self.info(2).id)?.asked == Self.at(3))
  }

  @Test("After a complete listing, missing names are known")
  func whole() throws {
    let known = try Known(seconds: 5)
    try known.look(up: "gone", Self.info(3), asked: 0, at: 0)
    known.list(["a": Self.info(1)], next: [1], asked: 1, at: 2)
    #expect(try known.sizes("a", "b", at: 2) == [1, nil])
    known.list(["b": Self.info(2)], after: [1], asked: 2, at: 3)
    #expect(try known.sizes("a", "b", "c", "gone", at: 5) == [1, 1, 0, 0])
    #expect(known.names(at: 5) == ["a", "b"])
    #expect(try known.sizes("a", "c", "gone", at: 6) == [nil, nil, nil])
    #expect(known.names(at: 6) == nil)
  }

  @Test("Older answers do not hide this mount's own changes")
  func changes() throws {
    let known = try Known(seconds: 50)
    // Files are created, removed and written while a listing is being received.
    known.at(2).recordChange(of: try PathComponent("made"), in: Self.directory, to: Self.info(3), asked: Self.at(0))
    known.at(2).recordChange(of: try PathComponent("removed"), in: Self.directory, to: nil, asked: Self.at(0))
    known.at(2).recordChange(Self.info(1, version: 2), asked: Self.at(0))
    known.at(2).forget(try PathComponent("doubtful"), in: Self.directory)
    #expect(try known.sizes("made", "removed", at: 2) == [1, 0])
    let files = ["removed": Self.info(4), "written": Self.info(1)]
    known.list(files, asked: 1, at: 3)
    #expect(try known.sizes("made", "removed", "written", "doubtful", "other", at: 4) == [nil, nil, 2, nil, 0])
    #expect(known.names(at: 4) == nil)
    known.at(5).forgetContents(of: Self.directory)
    known.list(files, asked: 4, at: 6)
    #expect(try known.sizes("removed", "written", "other", at: 6) == [nil, nil, nil])
  }

  @Test("The latest of several concurrent changes counts, and none if one took too long")
  func order() throws {
    let known = try Known(seconds: 5)
    let versions = (1...5).map { Self.info(1, version: $0) }
    func version(at second: Int) -> UInt64? { known.at(second).info(of: versions[0].id)?.info.version }
    known.at(2).recordChange(versions[2], asked: Self.at(1))
    known.at(3).recordChange(versions[1], asked: Self.at(0))
    #expect(version(at: 3) == 3)
    known.at(3).recordChange(versions[3], asked: Self.at(2))
    #expect(version(at: 3) == 4)
    // This change began before all others.
    known.at(4).recordChange(versions[4], asked: Self.at(-1))
    #expect(version(at: 4) == nil)
    known.at(5).record(versions[3], asked: Self.at(3))
    #expect(version(at: 5) == nil)
    known.at(5).record(versions[4], asked: Self.at(5))
    #expect(version(at: 5) == 5)
  }

  @Test("The cache is limited, and frees expired answers")
  func bounds() throws {
    let known = try Known(seconds: 50)
    let cache = known.at(1).cache
    let countMax = cache.with { cache, _ in cache.countMax }
    for number in 1...countMax { try known.look(up: "\(number)", Self.info(UInt64(number)), asked: 1, at: 1) }
    #expect(cache.with { cache, _ in cache.count } <= countMax)
    #expect(try known.sizes("1", "\(countMax)", at: 1) == [nil, 1])
    known.at(60).forgetDescription(of: Self.info(1).id)
    #expect(cache.with { cache, _ in cache.byteCount } == 0)
  }

  @Test("The second lookup in a directory causes a listing, which stays short in large directories")
  func ahead() {
    var ahead = ListingPrefetch()
    func look(_ moment: ContinuousClock.Instant, isOutdated: Bool = true) -> Bool {
      ahead.startsPrefetch(isOutdated: isOutdated, isWalk: false, at: moment)
    }
    #expect(!look(Self.at(0)))
    // A long time later, counting starts again.
    #expect(!look(Self.at(10)))
    #expect(look(Self.at(10)))
    // One listing at a time, with as many names as the program seems to need.
    #expect(!look(Self.at(10)))
    let goesOn = (1...4).map { _ in ahead.continuesPrefetch(after: 1_000, countMax: 9_999) }
    #expect(goesOn == [true, true, true, false])
    ahead.recordPrefetchEnd(isWhole: false, at: Self.at(10))
    for _ in 0..<10 { #expect(!look(Self.at(10))) }
    let later = Self.at(10) + ListingPrefetch.retryDelay
    #expect(!look(later))
    #expect(look(later))
    #expect(ahead.continuesPrefetch(after: 320, countMax: 9_999) == true)
    ahead.recordPrefetchEnd(isWhole: true, at: later)
    // The next listing needs as many lookups as it costs.
    #expect((1...10).map { _ in look(later) } == [Bool](repeating: false, count: 9) + [true])
    ahead.recordPrefetchEnd(isWhole: true, at: later)
    #expect(!look(later, isOutdated: false))
    #expect(!ahead.isIdle(at: later) && ahead.isIdle(at: later + ListingPrefetch.relatedLookupIntervalMax))
  }

  @Test("A program that walks through directories causes a listing with its first lookup")
  func walk() throws {
    let known = try Known(seconds: 50)
    let counts = try (10...13).map { (number: UInt64) in
      try known.look(up: "\(number)", Self.info(number), asked: 0, at: 0)
      return (1...3).first { _ in known.at(0).startPrefetch(of: .id(Self.info(number).id), isNameCached: false) != nil }
    }
    #expect(counts == [2, 2, 1, 1])
  }
}
