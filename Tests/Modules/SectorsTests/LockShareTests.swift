// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestDomains
import Testing
import Trust

@testable import Sectors

@Suite("Fair shares of locks")
struct LockShareTests {
  private let ann = path("/ann")
  private let bob = path("/bob")
  private let owner = path("/owner")
  private let now = ContinuousClock.now

  /// Takes a lock on a range. Returns false if a limit is reached.
  private func take(
    _ book: inout LeaderLockTable, _ owner: TreePath, file: Int, holder: LockHolder = .random(),
    _ range: Range<UInt64> = 0..<1,
    mayUseReserve: Bool = false
  ) -> Bool {
    let request = LockRequest(holder: holder, kind: .shared, range: range, owner: owner)
    let file = FileID(generation: .root, inode: InodeNumber(UInt64(file + 1)))
    guard case .change(let change) = book.decideRequest(request, file, mayUseReserve: mayUseReserve, at: self.now)
    else {
      return false
    }
    book.applyProposed(change, at: self.now)
    return true
  }

  @Test("Locks end within a lease once renewal stops, and their holders are told")
  func ending() {
    var book = LeaderLockTable(at: self.now)
    let holder = LockHolder.random()
    #expect(self.take(&book, self.ann, file: 1, holder: holder))
    #expect(book.renewLeasesReturningLost([holder], at: self.now).isEmpty)
    book.acceptsLeaseRenewals = false
    #expect(book.renewLeasesReturningLost([holder], at: self.now + LockLimits.lease * 0.5) == [holder])
    #expect(book.hasLeases(at: self.now + LockLimits.lease * 0.9))
    #expect(!book.hasLeases(at: self.now + LockLimits.lease))
  }

  @Test("One principal cannot use up the number of lockable files")
  func files() {
    var book = LeaderLockTable(at: self.now)
    var next = 0
    func fill(_ owner: TreePath, mayUseReserve: Bool = false) -> Int {
      let start = next
      while self.take(&book, owner, file: next, mayUseReserve: mayUseReserve) { next += 1 }
      return next - start
    }
    #expect(fill(self.ann) == 7_168)
    #expect(fill(self.bob) == 3_584)
    // Another lock on an already locked file needs no space.
    #expect(self.take(&book, self.ann, file: next - 1))
    #expect(fill(self.owner, mayUseReserve: true) == LockLimits.lockedFilesMax - 7_168 - 3_584)
    #expect(book.fileCount == LockLimits.lockedFilesMax)
  }

  @Test("One principal cannot use up the locks of a file, in any way")
  func ranges() {
    var book = LeaderLockTable(at: self.now)
    let holder = LockHolder.random()
    var count = 0
    while self.take(&book, self.ann, file: 1, holder: holder, UInt64(2 * count)..<UInt64(2 * count + 1)) { count += 1 }
    #expect(count == LockLimits.principalRangesPerFileMax, "One alone gets all that one may have.")
    for other in [self.bob, self.owner] { #expect(self.take(&book, other, file: 1)) }
    // Many holders with long paths.
    let long = path("/" + Array(repeating: String(repeating: "a", count: 200), count: 15).joined(separator: "/"))
    count = 0
    while self.take(&book, long, file: 2) { count += 1 }
    #expect(count > 1 && count < 20)
    for other in [self.bob, self.owner] { #expect(self.take(&book, other, file: 2)) }
  }

  @Test("A principal can reuse the space of its released locks, also under a new leader")
  func again() {
    var book = LeaderLockTable(at: self.now)
    let holders = (0..<7_168).map { _ in LockHolder.random() }
    for (file, holder) in holders.enumerated() { #expect(self.take(&book, self.ann, file: file, holder: holder)) }
    #expect(!self.take(&book, self.ann, file: 10_000))
    let later = self.now + LockLimits.lease * 2
    while true {
      let ended = book.filesWithExpiredLeases(at: later)
      if ended.isEmpty { break }
      book.removeExpired(ended)
    }
    #expect(book.fileCount == 0)
    #expect(self.take(&book, self.ann, file: 10_000))
    var locks = FileLocks()
    locks.set(LockRequest(holder: .random(), kind: .shared, range: 0..<1, owner: self.ann), token: 1)
    let files = (0..<7_168).map { (InodeNumber(UInt64($0 + 1)), locks) }
    var next = LeaderLockTable(Dictionary(uniqueKeysWithValues: files), term: 2, at: self.now)
    #expect(!self.take(&next, self.ann, file: 10_000) && self.take(&next, self.bob, file: 10_000))
  }
}

@Suite("Fair shares of guests")
struct GuestShareTests {
  @Test("Guests of the directory that has the most are dropped first")
  func largest() throws {
    let remotePrincipals = RemotePrincipals()
    let key = Digest32(sha256: [1])
    func confirm(_ name: String, _ seconds: Int) {
      remotePrincipals.confirm(.init(path: path(name), keyID: key, kind: .user, services: []), for: .seconds(seconds))
    }
    for number in 0..<100 { confirm("/small/g\(number)", 100) }
    // Two directories together try to fill the registry.
    for number in 0..<RemotePrincipals.countMax { confirm("/\(number % 2 == 0 ? "a" : "b")/g\(number)", 10_000) }
    #expect((0..<100).allSatisfy { remotePrincipals.remotePrincipal(at: path("/small/g\($0)")) != nil })
  }
}
