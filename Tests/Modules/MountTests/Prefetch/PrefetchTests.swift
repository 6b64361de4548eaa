// SPDX-License-Identifier: Apache-2.0

import Testing
import Trust

@testable import BlocktreeClient
@testable import Mount

@Suite("Fetching ahead of a program")
struct PrefetchTests {
  private static let smallTree = DistantWalker.paths([10, 1], files: 5)

  @Test("a deep path takes one call, which leases no other tree")
  func deepPath() throws {
    var walker = DistantWalker(["a/b/c/d/e/f/g/h/file"] + Self.smallTree)
    try walker.stat("a/b/c/d/e/f/g/h/file")
    #expect(walker.roundCount == 1 && walker.cache.directories.count == 9)
  }

  @Test("a small tree is listed in one call, and read in a few", arguments: [false, true])
  func smallWalk(sorts: Bool) throws {
    var walker = DistantWalker(Self.smallTree + DistantWalker.paths([], files: 50, in: "other"))
    try walker.walk("tree", reads: false)
    #expect(walker.roundCount == 1)
    try walker.stat("other/f0")
    try walker.walk("tree", reads: true, sorts: sorts)
    #expect(walker.guessedByteCounts.count <= 12)
    #expect(walker.contents.byteCount == 0, "a file outside of the tree was read")
  }

  @Test("the lookups of git status take two calls")
  func gitStatus() throws {
    let paths = ["tree/.git/HEAD", "tree/.git/refs/heads/main"] + Self.smallTree + ["tree/.git/objects/pack/a"]
    var walker = DistantWalker(paths)
    try walker.relist(DistantWalker.root.id)
    for path in paths { try walker.stat(path) }
    #expect(walker.roundCount == 2)
  }

  @Test("thousands of files take dozens of sequential calls", arguments: [[4, 4, 4, 4], [400], []])
  func largeWalks(fanOuts: [Int]) throws {
    let paths = DistantWalker.paths(fanOuts, files: fanOuts.isEmpty ? 2_000 : 5)
    var (find, status) = (DistantWalker(paths), DistantWalker(paths))
    try find.walk("tree", reads: false)
    for path in paths.sorted() { try status.stat(path) }
    #expect(find.roundCount <= 40)
    #expect(status.roundCount <= 40)
    var grep = DistantWalker(paths)
    try grep.walk("tree", reads: true)
    #expect(grep.roundCount <= 70)
  }

  @Test("a slow link and little memory limit the guesses", arguments: [(250_000, 32 << 20), (10_000_000, 512 << 10)])
  func limits(bytesPerSecond: Int, memoryByteCount: Int) throws {
    var walker = DistantWalker(DistantWalker.paths([10], files: 100))
    (walker.bytesPerSecond, walker.memoryByteCount) = (bytesPerSecond, memoryByteCount)
    try walker.walk("tree", reads: true)
    #expect((50_000...256 << 10).contains(walker.guessedByteCounts.max() ?? 0))
  }

  @Test("guessing stops while it is not used, and starts again for a walk")
  func unusedContents() throws {
    let paths = DistantWalker.paths([], files: 3_000).sorted()
    var walker = DistantWalker(paths + DistantWalker.paths([], files: 500, in: "other"))
    for index in stride(from: 0, to: paths.count, by: 60) { try walker.read(paths[index]) }
    #expect(walker.guessedByteCounts.first == 0)
    #expect(walker.guessedByteCounts.reduce(0, +) <= 2 * ContentPrefetch.initialByteCount)
    let before = walker.roundCount
    try walker.walk("other", reads: true)
    #expect(walker.roundCount - before <= 15)
    walker.contents.dropUnused(at: walker.now + ContentPrefetch.unusedContentTime)
    #expect(walker.contents.byteCount == 0)
  }

  @Test("one lookup leases a limited part of a tree, and unused leases are returned early")
  func unusedLeases() throws {
    var walker = DistantWalker(DistantWalker.paths([100], files: 1))
    try walker.stat("tree/d0/f0")
    #expect(walker.cache.directories.count == 1 + DirectoryPrefetch.initialGuessCount)
    _ = walker.cache.takeUnusedDirectories(at: walker.now + DirectoryPrefetch.unusedLeaseTime)
    #expect(walker.cache.directories.count == 3)
  }

  @Test("a directory that keeps changing is not listed for each lookup")
  func changingDirectory() throws {
    var walker = DistantWalker(Self.smallTree)
    try walker.stat("tree")
    walker.cache.forget(.absentNames(in: [DistantWalker.root.id]), at: walker.now)
    let requests = walker.directories.requests(
      for: DistantWalker.root.reference, name: try PathComponent("new"), in: &walker.cache, at: walker.now)
    #expect(requests.isEmpty)
  }

  @Test("a walk fetches ahead again after a change of leader")
  func newLeader() throws {
    let paths = DistantWalker.paths([], files: 300).sorted()
    var walker = DistantWalker(paths)
    for path in paths.prefix(100) { try walker.read(path) }
    walker.cache.loseLeases()
    walker.directories.recordLossOfLeases()
    walker.cache.renew(until: walker.now + .seconds(600), returned: [], at: walker.now)
    let before = walker.roundCount
    for path in paths.dropFirst(100) { try walker.read(path) }
    #expect(walker.roundCount - before <= 8)
  }

  enum Event: CaseIterable { case nothing, write, recallOfAccess, lossOfLeases, expiry }

  @Test("guessed content is used only while its version has been leased without a break", arguments: Event.allCases)
  func staleContents(event: Event) throws {
    var walker = DistantWalker(DistantWalker.paths([], files: 3))
    for name in ["f0", "f1"] { try walker.read("tree/\(name)") }
    let (directory, file) = (try walker.stat("tree").id, try walker.stat("tree/f2"))
    switch event {
    case .nothing: break
    case .write: walker.change("f2", in: directory)
    case .recallOfAccess: walker.cache.forget(.access(to: [directory]), at: walker.now)
    case .lossOfLeases:
      walker.cache.loseLeases()
      walker.cache.renew(until: walker.now + .seconds(5), returned: [], at: walker.now)
    case .expiry: walker.cache.renew(until: walker.now, returned: [], at: walker.now)
    }
    try walker.relist(directory)
    let content = walker.contents.open(file, in: walker.cache, at: walker.now)
    #expect((content != nil) == (event == .nothing))
  }

  @Test("one quick answer shows that the leader is near")
  func distance() {
    let distance = LeaderDistance()
    let start = ContinuousClock.now
    #expect(!distance.isDistant)
    distance.recordAnswer(sent: start, at: start + .milliseconds(40))
    #expect(distance.isDistant)
    distance.recordAnswer(sent: start + .milliseconds(40), at: start + .milliseconds(41))
    #expect(!distance.isDistant)
  }
}
