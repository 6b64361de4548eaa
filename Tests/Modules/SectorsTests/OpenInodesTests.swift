// SPDX-License-Identifier: Apache-2.0

import Inodes
import Synchronization
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Sectors

@Suite("Open inodes")
struct OpenInodesTests {
  private static let start = ContinuousClock.now

  private static func open(_ inode: UInt64) -> OpenInode {
    OpenInode(FileID(generation: 1, inode: InodeNumber(inode)), opening: .random())
  }

  @Test("An inode is open until its last opening is closed or has not been renewed for a lease")
  func openings() {
    var open = OpenInodes(isMarked: false, at: Self.start)
    let (first, second, other) = (Self.open(5), Self.open(5), Self.open(6))
    let areKept = [first, second, other, first].map { open.tryAddOrRenew($0, at: Self.start) }
    #expect(areKept == [true, true, true, true])
    open.close(first.handleID)
    open.close(first.handleID)
    #expect(open.isOpen(5, at: Self.start) && open.isOpen(6, at: Self.start) && !open.isOpen(7, at: Self.start))
    let later = Self.start + LockLimits.lease * 0.9
    _ = open.tryAddOrRenew(other, at: later)
    let end = Self.start + LockLimits.lease
    #expect(!open.isOpen(5, at: end) && open.isOpen(6, at: end))
    open.removeExpired(at: end)
    open.close(other.handleID)
    #expect(!open.isOpen(6, at: end))
  }

  @Test("A new leader treats every inode as open for a lease if any was open before")
  func newLeader() {
    let end = Self.start + LockLimits.lease
    var marked = OpenInodes(isMarked: true, at: Self.start)
    #expect(marked.isOpen(5, at: Self.start) && !marked.isOpen(5, at: end))
    #expect(!marked.isAnyOpenMarkObsolete(at: end))
    marked.removeExpired(at: end)
    // The leader needs the mark to remove the files that were open before.
    #expect(!marked.isAnyOpenMarkObsolete(at: end))
    #expect(marked.isAnyOpenMarkObsolete(at: Self.start + .seconds(60)))
    #expect(!OpenInodes(isMarked: false, at: Self.start).isOpen(5, at: Self.start))
  }

  @Test("The number of openings is limited")
  func limit() {
    var open = OpenInodes()
    var count = 0
    while open.tryAddOrRenew(Self.open(UInt64(count) + 1), at: Self.start) { count += 1 }
    #expect(count == LockLimits.openHandlesPerClusterMax)
    let isKeptLater = open.tryAddOrRenew(Self.open(1), at: Self.start + LockLimits.lease)
    #expect(isKeptLater)
  }

  @Test("A report of open inodes covers those of the service, and ignores removed and moved ones")
  func elsewhere() async throws {
    let test = try await InProcessCluster()
    let node = test.domain.node
    let directory = try await test.makeFile(mode: 0o755, type: .directory)
    let site = try test.domain.principal(.process, "/site/node2", services: [.filesystem])
    try await test.add(site, in: directory.fileID)
    let rules = AccessRules(owner: test.domain.ann.path, group: .root, mode: Mode(truncating: 0o600))
    var below = TestInode(try await test.number(), type: .file, rules: rules, in: directory.fileID)
    try await test.apply(below.commit(by: site), by: site)
    let (outside, gone) = (try await test.makeFile().fileID, try await test.number())
    func keep(_ files: [FileID]) async throws {
      let opened = files.map { OpenInode($0, opening: .random()) }
      try await test.group.openFiles.keepOpen(opened, closed: [], for: site.credential, in: test.group)
    }
    func remove(_ file: FileID) async throws {
      var removal = Commit()
      removal.removals = [file]
      removal.failsOnOpenRemovals = true
      try await test.apply(removal, by: node)
    }
    for file in [outside, gone] { await expectRefused(.permissionDenied) { try await keep([file]) } }
    try await keep([outside, gone, below.fileID])
    await expectRefused(.inUse([below.fileID])) { try await remove(below.fileID) }
    // The service has no say about an inode outside its directory.
    try await remove(outside)
  }

  @Test("After a restart, an unlinked inode is removed although no process reports it")
  func unlinkedBeforeRestart() async throws {
    let test = try await InProcessCluster()
    var inode = try await test.makeFile()
    try await test.group.openFiles.keepOpen([OpenInode(inode.fileID, opening: .random())], closed: [])
    inode.links.parents = []
    inode.links.pending = PendingMark(directory: .rootDirectory, operation: nil, since: 1, isRemovedWhileOpen: true)
    try await test.apply(inode.commit(.links, by: test.domain.node), by: test.domain.node)
    try await test.reopen(orderly: false)
    #expect(try await !NamelessFileCleanup(test.group).removeUnlinkedFiles())
    test.clockAdvance.withLock { $0 += LockLimits.lease * 1.01 }
    // In the order in which the leader does this regularly.
    while try await test.group.locks.removeExpiredLocks() {}
    #expect(try await NamelessFileCleanup(test.group).removeUnlinkedFiles())
    #expect(try await test.group.possiblyStaleRecord(inode.fileID) == nil)
  }

  @Test("An unlinked inode is removed once it is closed, and unfinished ones stay")
  func unlinked() async throws {
    let test = try await InProcessCluster()
    let (group, node) = (try test.group, test.domain.node)
    func makeNameless(isRemovedWhileOpen: Bool) async throws -> FileID {
      var inode = try await test.makeFile()
      inode.links.parents = []
      inode.links.pending = PendingMark(
        directory: .rootDirectory, operation: nil, since: 1, isRemovedWhileOpen: isRemovedWhileOpen)
      try await test.apply(inode.commit(.links, by: node), by: node)
      return inode.fileID
    }
    let closed = try await makeNameless(isRemovedWhileOpen: true)
    let unfinished = try await makeNameless(isRemovedWhileOpen: false)
    let open = OpenInode(try await makeNameless(isRemovedWhileOpen: true), opening: .random())
    let inodeCount = group.status().inodes
    try await group.openFiles.keepOpen([open], closed: [])
    #expect(try await NamelessFileCleanup(group).removeUnlinkedFiles())
    #expect(try await !NamelessFileCleanup(group).removeUnlinkedFiles())
    #expect(try await group.possiblyStaleRecord(closed) == nil)
    #expect(try await group.possiblyStaleRecord(open.fileID) != nil)
    try await group.openFiles.keepOpen([], closed: [open.handleID])
    #expect(try await NamelessFileCleanup(group).removeUnlinkedFiles())
    #expect(try await group.possiblyStaleRecord(open.fileID) == nil)
    #expect(try await group.possiblyStaleRecord(unfinished) != nil)
    #expect(group.status().inodes == inodeCount - 2)
  }
}
