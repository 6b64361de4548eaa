// SPDX-License-Identifier: Apache-2.0

import FUSE
import Testing
import Trust

@testable import BlocktreeClient
@testable import Mount

@Suite("The cache of file information")
struct KnownFilesTests {
  private static let begin = ContinuousClock.now
  private static let directory = FUSENode(rawValue: 7)

  private static func at(_ seconds: Int) -> ContinuousClock.Instant { self.begin + .seconds(seconds) }

  private static func place(_ name: String) throws -> NodeTable.EntryName {
    NodeTable.EntryName(self.directory, try PathComponent(name))
  }

  private static func info(_ number: UInt64, version: UInt64 = 1) -> FileInfo {
    let time = Timestamp(nanoseconds: 0)
    return FileInfo(
      id: FileID(generation: 1, inode: number), type: .file, size: version, version: version, linkCount: 1, mode: 0o644,
      owner: "/", group: "/", access: [], modified: time, changed: time, accessed: time, created: time,
      storedByteCount: 0)
  }

  private static func entry(_ name: String, _ info: FileInfo) -> DirectoryEntry {
    DirectoryEntry(name: name, id: info.id, type: .file, info: info)
  }

  /// The size of the file with this name; 0 if the name is known to be missing, nil if it is not cached.
  private static func size(_ name: String, _ known: MetadataCache, at second: Int) throws -> UInt64? {
    switch known.answer(try self.place(name), at: self.at(second)) {
    case .file(let info, _, _)?: info.size
    case .notFound?: 0
    case nil: nil
    }
  }

  @Test("The age of information counts from before its request was sent")
  func age() throws {
    var known = MetadataCache(.seconds(5), countMax: 100)
    known.recordLookup(Self.info(1), at: try Self.place("a"), asked: Self.at(0), now: Self.at(3))
    known.recordLookup(nil, at: try Self.place("b"), asked: Self.at(1), now: Self.at(3))
    #expect(try Self.size("a", known, at: 4) == 1)
    #expect(try Self.size("a", known, at: 5) == nil)
    #expect(try Self.size("b", known, at: 5) == 0)
    #expect(try Self.size("b", known, at: 6) == nil)
    #expect(try Self.size("c", known, at: 3) == nil)
    // This answer took too long to be useful.
    known.recordLookup(Self.info(1), at: try Self.place("a"), asked: Self.at(0), now: Self.at(6))
    #expect(try Self.size("a", known, at: 4) == 1)
    #expect(try Self.size("a", known, at: 6) == nil)
  }

  @Test("Without a cache time nothing is cached")
  func unused() throws {
    var known = MetadataCache(.zero, countMax: 100)
    known.recordChange(try Self.place("a"), to: Self.info(1), asked: Self.at(0), at: Self.at(0))
    known.recordCompleteListing(of: Self.directory, asked: Self.at(0), now: Self.at(0))
    #expect(try Self.size("a", known, at: 0) == nil && Self.size("b", known, at: 0) == nil)
    #expect(known.byteCount == 0)
  }

  @Test("After a complete listing, missing names are known")
  func whole() throws {
    var known = MetadataCache(.seconds(5), countMax: 100)
    known.recordLookup(Self.info(3), at: try Self.place("gone"), asked: Self.at(0), now: Self.at(0))
    known.recordListedEntries([Self.entry("a", Self.info(1))], in: Self.directory, asked: Self.at(1), now: Self.at(2))
    #expect(try Self.size("a", known, at: 2) == 1 && Self.size("b", known, at: 2) == nil)
    known.recordListedEntries([Self.entry("b", Self.info(2))], in: Self.directory, asked: Self.at(2), now: Self.at(3))
    known.recordCompleteListing(of: Self.directory, asked: Self.at(1), now: Self.at(3))
    #expect(try ["a", "b", "c", "gone"].map { try Self.size($0, known, at: 5) } == [1, 1, 0, 0])
    #expect(known.entries(of: Self.directory, at: Self.at(5))?.map(\.name).sorted() == ["a", "b"])
    // By now only the second page is valid.
    #expect(try ["a", "b", "c", "gone"].map { try Self.size($0, known, at: 6) } == [nil, 1, nil, nil])
    #expect(known.entries(of: Self.directory, at: Self.at(6)) == nil)
  }

  @Test("Older answers do not hide this mount's own changes")
  func changes() throws {
    var known = MetadataCache(.seconds(50), countMax: 100)
    let (old, new) = (Self.info(1), Self.info(1, version: 2))
    // Files are created, removed and written while a listing is being received.
    known.recordChange(try Self.place("made"), to: Self.info(3), asked: Self.at(0), at: Self.at(2))
    known.recordChange(try Self.place("removed"), to: nil, asked: Self.at(0), at: Self.at(2))
    known.recordChange(new, asked: Self.at(0), at: Self.at(2))
    known.forget(try Self.place("doubtful"), at: Self.at(2))
    let entries = [Self.entry("removed", Self.info(4)), Self.entry("written", old)]
    known.recordListedEntries(entries, in: Self.directory, asked: Self.at(1), now: Self.at(3))
    known.recordCompleteListing(of: Self.directory, asked: Self.at(1), now: Self.at(3))
    let names = ["made", "removed", "written", "doubtful", "other"]
    #expect(try names.map { try Self.size($0, known, at: 4) } == [1, 0, 2, nil, 0])
    // The listing is incomplete while one of its names is uncertain.
    #expect(known.entries(of: Self.directory, at: Self.at(4)) == nil)
    known.forgetNames(of: Self.directory, at: Self.at(5))
    known.recordListedEntries(entries, in: Self.directory, asked: Self.at(4), now: Self.at(6))
    known.recordCompleteListing(of: Self.directory, asked: Self.at(4), now: Self.at(6))
    #expect(try names.allSatisfy { try Self.size($0, known, at: 6) == nil })
  }

  @Test("The latest of several concurrent changes counts, and none if one took too long")
  func order() throws {
    var known = MetadataCache(.seconds(5), countMax: 100)
    let versions = (1...5).map { Self.info(1, version: $0) }
    func version(at second: Int) -> UInt64? { known.info(of: versions[0].id, at: Self.at(second))?.info.version }
    known.recordChange(versions[2], asked: Self.at(1), at: Self.at(2))
    known.recordChange(versions[1], asked: Self.at(0), at: Self.at(3))
    #expect(version(at: 3) == 3)
    known.recordChange(versions[3], asked: Self.at(2), at: Self.at(3))
    #expect(version(at: 3) == 4)
    // This change began before all others.
    known.recordChange(versions[4], asked: Self.at(-1), at: Self.at(4))
    #expect(version(at: 4) == nil)
    known.recordInfo(versions[3], asked: Self.at(3), at: Self.at(5))
    #expect(version(at: 5) == nil)
    known.recordInfo(versions[4], asked: Self.at(4), at: Self.at(5))
    #expect(version(at: 5) == 5)
  }

  @Test("The cache is limited, and starts again when it is full")
  func bounds() throws {
    var known = MetadataCache(.seconds(50), countMax: 100)
    for number in 1...1_001 {
      let place = try Self.place("\(number)")
      known.recordLookup(Self.info(UInt64(number)), at: place, asked: Self.at(1), now: Self.at(1))
      #expect(known.byteCount <= 101 * MetadataCache.entryByteCount)
    }
    // An older answer might contradict a change whose record was dropped, so it is ignored.
    known.recordLookup(Self.info(1), at: try Self.place("late"), asked: Self.at(0), now: Self.at(1))
    #expect(try Self.size("late", known, at: 1) == nil)
    #expect(try Self.size("1001", known, at: 1) == 1)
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
    var known = MetadataCache(.seconds(50), countMax: 100)
    func looks(in node: UInt64) -> Int {
      for count in 1...3 {
        let begins = known.startsPrefetch(
          in: FUSENode(rawValue: node), below: Self.directory, isKnown: false, at: Self.at(0))
        if begins { return count }
      }
      return 0
    }
    #expect([10, 11, 12, 13].map(looks) == [2, 2, 1, 1])
  }
}
