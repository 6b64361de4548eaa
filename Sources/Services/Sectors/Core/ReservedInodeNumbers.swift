// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Support
package import Trust

/// The inode numbers reserved for each principal to create inodes with, as the leader knows them in its term. The store
/// also has a fact for each principal.
///
/// A principal must not use numbers reserved for another one. It could take an inode from that principal, or learn
/// whether the inode exists.
struct ReservedInodeNumbers {
  /// The most ranges remembered for one principal. The oldest are dropped.
  static let rangesPerPrincipalMax = 256
  /// The most principals cached here. The store has all of them.
  private static let cachedPrincipalsMax = 4_096

  private var cacheTerm: UInt64 = 0
  private var ranges: [TreePath: [Range<UInt64>]] = [:]

  mutating func loadReservedRanges(
    of principal: TreePath, in term: UInt64, _ store: SectorStore
  ) throws(StoreError) -> [Range<UInt64>] {
    if self.cacheTerm == term, let known = self.ranges[principal] { return known }
    let key = Self.factKey(principal)
    let bytes = try store.fact(key)
    guard let runs = Self.ranges(in: bytes ?? []) else { throw .damaged(.fact(key)) }
    self.note(runs, of: principal, in: term)
    return runs
  }

  mutating func note(_ newRanges: [Range<UInt64>], of principal: TreePath, in term: UInt64) {
    if self.cacheTerm != term || self.ranges.count >= Self.cachedPrincipalsMax { self.ranges = [:] }
    self.cacheTerm = term
    self.ranges[principal] = newRanges
  }

  /// Adds a range, and drops the oldest if there are too many.
  static func adding(_ range: Range<UInt64>, to ranges: [Range<UInt64>]) -> [Range<UInt64>] {
    guard let last = ranges.last, last.upperBound == range.lowerBound else {
      return ranges.suffix(self.rangesPerPrincipalMax - 1) + [range]
    }
    return ranges.dropLast() + [last.lowerBound..<range.upperBound]
  }

  // MARK: As a fact

  static func factKey(_ principal: TreePath) -> String { "inodes-given.\(Digest32(sha256: principal.bytes))" }

  /// Encodes each range as two numbers: its first number, and the number after its last one. Each takes 8 bytes,
  /// big-endian.
  static func bytes(of ranges: [Range<UInt64>]) -> [UInt8] {
    ranges.flatMap { run in
      [run.lowerBound, run.upperBound].flatMap { number in withUnsafeBytes(of: number.bigEndian, Array.init) }
    }
  }

  /// Returns nil if the bytes are malformed.
  static func ranges(in bytes: [UInt8]) -> [Range<UInt64>]? {
    guard bytes.count % 16 == 0, bytes.count <= 16 * self.rangesPerPrincipalMax else { return nil }
    var runs: [Range<UInt64>] = []
    for start in stride(from: 0, to: bytes.count, by: 16) {
      let first = bytes[start..<start + 8].reduce(0) { $0 << 8 | UInt64($1) }
      let end = bytes[start + 8..<start + 16].reduce(0) { $0 << 8 | UInt64($1) }
      guard first < end else { return nil }
      runs.append(first..<end)
    }
    return runs
  }
}

extension SectorCluster {
  /// Reserves numbers for a principal, unless `propose` throws. Call this in the order of the log.
  ///
  /// - Parameter propose: proposes a change with the fact that stores the numbers.
  func assignInodeNumbers(
    _ run: Range<UInt64>, to principal: TreePath, in term: UInt64,
    propose: (Change.Fact) throws(SectorError) -> PendingChange
  ) throws(SectorError) -> PendingChange {
    try self.reservedNumbers.withLock { given throws(SectorError) in
      let former = try self.log.translating(given.loadReservedRanges(of: principal, in: term, self.store))
      let runs = ReservedInodeNumbers.adding(run, to: former)
      let pending = try propose(
        Change.Fact(key: ReservedInodeNumbers.factKey(principal), value: ReservedInodeNumbers.bytes(of: runs)))
      // Remember the numbers only after the log has accepted the change. If the log refuses it, the same numbers may go
      // to another principal.
      given.note(runs, of: principal, in: term)
      return pending
    }
  }

  /// Whether an inode number is reserved for a principal. Also false if the principal has reserved so many ranges since
  /// that this one was dropped.
  func isAssigned(_ inode: InodeNumber, to principal: TreePath, in term: UInt64) throws(SectorError) -> Bool {
    try self.reservedNumbers.withLock { given throws(SectorError) in
      try self.log.translating(given.loadReservedRanges(of: principal, in: term, self.store))
    }.contains { $0.contains(inode.rawValue) }
  }

  /// Allocates inode numbers that are never reused. Durable on return.
  package func allocateInodes(_ count: UInt32) async throws(SectorError) -> UInt64 {
    try await self.allocateInodes(count, for: nil)
  }

  /// Allocates inode numbers, and reserves them if a principal will create the inodes itself.
  ///
  /// - Parameter principal: that principal; nil for filesystem services.
  package func allocateInodes(_ count: UInt32, for principal: TreePath?) async throws(SectorError) -> UInt64 {
    guard count > 0, count <= SectorLimits.inodeAllocationMax else { throw .invalid(field: "count") }
    let term = try await self.requireLeadingTerm()
    // Use a single lock, so that the numbers follow the order of the log.
    // Check the term: in a later one, another leader may have allocated the same numbers.
    let (first, pending) = try self.leaderState.withLock(in: term) { state throws(SectorError) in
      let numbers: Range<UInt64> = state.nextInode..<state.nextInode + UInt64(count)
      let next = Change.Fact(ClusterLog.nextInodeFactKey, number: numbers.upperBound)
      let pending: PendingChange
      if let principal {
        pending = try self.assignInodeNumbers(numbers, to: principal, in: term) { fact throws(SectorError) in
          try self.log.propose(Change(facts: [next, fact]), in: term)
        }
      } else {
        pending = try self.log.propose(Change(facts: [next]), in: term)
      }
      state.nextInode = numbers.upperBound
      return (numbers.lowerBound, pending)
    }
    try await self.log.waitUntilDurable(pending)
    return first
  }
}
