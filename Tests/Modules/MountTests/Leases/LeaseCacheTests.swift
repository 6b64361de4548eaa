// SPDX-License-Identifier: Apache-2.0

import Testing
import Trust

@testable import BlocktreeClient
@testable import Mount

@Suite("The cache under leases")
struct LeaseCacheTests {
  private static let directory = TestLeaseCache.directory
  private let one = FileInfo.leased(1)
  private let two = FileInfo.leased(2)

  @Test("The cache answers until the leases expire, and again after a renewal")
  func expiry() throws {
    var test = TestLeaseCache()
    try test.look(up: "a", one)
    try test.look(up: "b", nil)
    #expect(try test.answers("a", "b", "c") == [one.leasedAnswer, .absent, nil])
    #expect(test.listing == nil)
    try test.list(["a": one])
    test.now += .seconds(5)
    #expect(try test.answers("a", "b") == [nil, nil])
    #expect(test.description(of: one) == nil && test.listing == nil)
    test.renew()
    #expect(test.description(of: one) == one && test.listing == ["a": one.id])
  }

  @Test("The cache keeps only the parts of an answer that the lease covers")
  func uncovered() throws {
    var test = TestLeaseCache()
    try test.list(["a": one], test.ask { $0.isUsable = false })
    try test.look(up: "b", nil, test.ask { $0.coversAbsentNames = false })
    try test.list([:], test.ask { $0.coversAbsentNames = false })
    #expect(test.cache.count == 0 && test.listing == nil)
    try test.list(
      ["a": one, "b": two], test.ask { ($0.uncoveredNames, $0.uncoveredDescriptions) = ([one.id], [two.id]) })
    #expect(try test.answers("a", "b", "c") == [nil, two.leasedAnswer, .absent])
    #expect(test.description(of: one) == one && test.description(of: two) == nil && test.listing == nil)
  }

  @Test("A recall removes its data, also from answers that it has overtaken", arguments: [false, true])
  func recalls(overtakes: Bool) throws {
    let directories = [Self.directory]
    // Whether the description, the name and the absent name stay.
    let cases: [(LeaseRecall, [Bool])] = [
      (.description(one.id, in: directories), [false, true, true]),
      (.names(one.id, in: directories), [true, false, true]), (.names(two.id, in: directories), [true, true, true]),
      (.absentNames(in: directories), [true, true, false]), (.access(to: directories), [false, false, false]),
      (.paths(of: directories), [false, false, false]), (.everything, [false, false, false]),
    ]
    for (recall, expected) in cases {
      var test = TestLeaseCache()
      let granted = try test.ask()
      if overtakes { test.forget(recall) }
      try test.list(["a": one], granted)
      if !overtakes { test.forget(recall) }
      let answers = try test.answers("a", "b")
      #expect([test.description(of: one) != nil] + answers.map { $0 != nil } == expected, "\(recall)")
      try test.list(["a": one])
      #expect(test.description(of: one) == one && test.listing == ["a": one.id], "\(recall)")
    }
  }

  @Test("A recall still stops an earlier answer after its fence was freed", arguments: 1...3)
  func oldFences(periods: Int) throws {
    var test = TestLeaseCache()
    let granted = try test.ask()
    test.forget(.names(one.id, in: [Self.directory]))
    for _ in 0..<periods {
      test.now += .seconds(10)
      test.renew()
    }
    try test.look(up: "a", one, granted)
    #expect(try test.answers("a") == [nil])
  }

  @Test("Neither data nor answers from a lost stream are used with the next stream")
  func lostStream() throws {
    var test = TestLeaseCache()
    try test.look(up: "a", one)
    let granted = try test.ask()
    test.cache.loseLeases()
    #expect(test.cache.takeTicket(at: test.now) == nil)
    test.renew()
    try test.look(up: "b", two, granted)
    try test.look(up: "c", nil)
    #expect(try test.answers("a", "b", "c") == [nil, nil, .absent])
  }

  @Test("A listing of several pages is complete only without gaps and without a recall of absent names")
  func pages() throws {
    var test = TestLeaseCache()
    try test.list(["a": one], next: [1])
    #expect(test.cache.awaitsPage(of: .root, after: [1]) && !test.cache.awaitsPage(of: .root, after: [2]))
    try test.list([:], after: [2])
    #expect(try test.answers("a", "c") == [one.leasedAnswer, nil])
    var recalled = test
    recalled.forget(.absentNames(in: [Self.directory]))
    try recalled.list(["b": two], after: [1])
    #expect(try recalled.answers("b", "c") == [two.leasedAnswer, nil])
    // The change may fail, so a recalled name must not count as absent.
    test.forget(.names(one.id, in: [Self.directory]))
    try test.list(["b": two], after: [1])
    #expect(try test.answers("a", "b", "c") == [nil, two.leasedAnswer, .absent])
  }

  @Test("A listing says nothing about the names of own changes that overlap with it", arguments: [false, true])
  func ownChangeDuringListing(endsFirst: Bool) throws {
    var test = TestLeaseCache()
    let granted = try test.ask()
    let rename = [try test.beginChange(of: "a"), try test.beginChange(of: "b")]
    if endsFirst { for change in rename { test.cache.end(change, as: .unknown) } }
    try test.list(["a": one], next: [1], granted)
    if !endsFirst { for change in rename { test.cache.end(change, as: .unknown) } }
    try test.list([:], after: [1])
    #expect(try test.answers("a", "b", "c") == [nil, nil, .absent])
  }

  @Test("The results of own changes keep a listing complete")
  func ownResults() throws {
    var test = TestLeaseCache()
    try test.list(["a": one])
    let (a, b, c) = (try test.beginChange(of: "a"), try test.beginChange(of: "b"), try test.beginChange(of: "c"))
    #expect(try test.answers("a", "b", "c") == [nil, nil, nil])
    test.cache.end(a, as: .removed)
    test.cache.end(b, as: .opened(two))
    test.cache.end(c, as: .named(one))
    #expect(test.listing == ["b": two.id, "c": one.id])
  }

  @Test("The result of an own change is not cached if another change may have replaced it without a recall")
  func doubtfulResults() throws {
    var test = TestLeaseCache()
    let beforeLease = try test.beginChange(of: "a")
    try test.look(up: "z", nil)
    let (recalled, existing) = (try test.beginChange(of: "b"), try test.beginChange(of: "c"))
    let (first, second) = (try test.beginChange(of: "d"), try test.beginChange(of: "d"))
    let removal = try test.beginChange(of: "e")
    for change in [beforeLease, second, first] { test.cache.end(change, as: .named(one)) }
    test.cache.end(existing, as: .opened(one))
    test.forget(.names(two.id, in: [Self.directory]))
    test.cache.end(recalled, as: .named(two))
    test.forget(.absentNames(in: [Self.directory]))
    try test.look(up: "z", nil)
    test.cache.end(removal, as: .removed)
    #expect(try test.answers("a", "b", "c", "d", "e") == [nil, nil, nil, nil, nil])
  }

  @Test("A rename keeps a listing complete, unless both names may have stayed", arguments: [UInt32(1), 2])
  func ownRename(linkCount: UInt32) throws {
    var test = TestLeaseCache()
    let file = FileInfo.leased(1, linkCount: linkCount)
    try test.list(["a": file, "b": two])
    let (source, target) = (try test.beginChange(of: "a"), try test.beginChange(of: "b"))
    test.cache.end(source, as: .movedAway(file))
    test.cache.end(target, as: .named(file))
    #expect(test.listing == (linkCount == 1 ? ["b": file.id] : nil))
  }

  @Test("A new file's description is cached only if no recall has come since the request")
  func ownCreation() throws {
    let directories = [Self.directory]
    let recalls: [LeaseRecall?] = [
      nil, .absentNames(in: directories), .description(one.id, in: directories), .access(to: directories),
    ]
    for recall in recalls {
      var test = TestLeaseCache()
      try test.list([:])
      let change = try test.beginChange(of: "a")
      if let recall { test.forget(recall) }
      try test.look(up: "z", nil)
      test.cache.end(change, as: .named(one))
      test.cache.recordCreation(of: one, by: change, at: test.now)
      #expect(test.description(of: one) == (recall == nil ? one : nil))
    }
  }

  @Test("The result of a write replaces a cached description, but does not restore a recalled one")
  func ownWrite() throws {
    var test = TestLeaseCache()
    try test.list(["a": one, "b": two])
    test.forget(.description(two.id, in: [Self.directory]))
    for var file in [one, two] {
      let change = test.cache.beginChange(of: file.id)
      file.version += 1
      test.cache.end(change, with: file, at: test.now)
    }
    #expect(test.description(of: one)?.version == 2 && test.description(of: two) == nil)
    #expect(test.cache.isChanging(one.id, at: test.now) && !test.cache.isChanging(one.id, at: test.now + .seconds(1)))
  }

  @Test("After a recall of access or paths, the results of own changes are cached only under a new grant")
  func endedLease() throws {
    for recall in [LeaseRecall.access(to: [Self.directory]), .paths(of: [Self.directory])] {
      var test = TestLeaseCache()
      try test.look(up: "z", nil)
      test.forget(recall)
      let uncovered = try test.beginChange(of: "a")
      test.cache.end(uncovered, as: .named(one))
      try test.look(up: "z", nil)
      let covered = try test.beginChange(of: "b")
      test.cache.end(covered, as: .named(two))
      #expect(try test.answers("a", "b") == [nil, two.leasedAnswer], "\(recall)")
    }
  }

  @Test("No names are lent for a second after an own change", arguments: [FileType.file, .directory])
  func pauseAfterOwnChange(type: FileType) throws {
    var test = TestLeaseCache()
    try test.look(up: "a", one)
    #expect(test.cache.directories[Self.directory]?.mayLendName(of: type, at: test.now) == true)
    _ = try test.beginChange(of: "b")
    let directory = try #require(test.cache.directories[Self.directory])
    #expect(!directory.mayLendName(of: type, at: test.now + .milliseconds(999)))
    #expect(directory.mayLendName(of: type, at: test.now + .seconds(1)))
  }

  @Test("An unused directory is returned, and only requests after the leader's answer lease it again")
  func returning() throws {
    var test = TestLeaseCache()
    try test.list(["a": one])
    test.now += LeaseCache.idleTime - .seconds(1)
    test.renew()
    #expect(test.cache.takeUnusedDirectories(at: test.now) == [] && !test.cache.isIdle(at: test.now))
    test.now += .seconds(1)
    #expect(test.cache.takeUnusedDirectories(at: test.now) == [Self.directory])
    #expect(test.cache.byteCount == 0 && test.cache.isIdle(at: test.now))
    let early = try test.ask()
    try test.look(up: "a", one)
    test.renew(returned: [Self.directory])
    try test.look(up: "b", two, early)
    try test.look(up: "c", nil)
    #expect(try test.answers("a", "b", "c") == [nil, nil, .absent])
  }

  @Test("A lease that only delays other clients is returned early")
  func uselessLease() throws {
    var test = TestLeaseCache()
    try test.look(up: "a", one)
    test.now += LeaseCache.uselessLease.idleTime
    for _ in 0..<LeaseCache.uselessLease.recallCount {
      #expect(test.cache.takeUnusedDirectories(at: test.now) == [])
      test.forget(.description(one.id, in: [Self.directory]))
    }
    #expect(test.cache.takeUnusedDirectories(at: test.now) == [Self.directory])
  }

  @Test("A full cache evicts a directory, and does not complete the listing that has filled it")
  func limit() throws {
    var test = TestLeaseCache(countMax: 3)
    try test.list(["a": one, "b": two], next: [1])
    #expect(test.cache.count == 0 && test.description(of: one) == nil)
    try test.list(["c": one], after: [1])
    #expect(try test.answers("a", "c") == [nil, one.leasedAnswer])
  }
}
