// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Trust

/// The directories of which a holder may have leases, in a fixed size. The cluster stores it as a fact, so that a new
/// leader knows which changes must wait for the holder.
///
/// Many inodes share one bit. So the summary can contain directories without a lease, but never lacks one.
struct LeaseSummary: Hashable, Sendable {
  /// One half for the leased directories, and one for the inodes on their paths.
  private var bits = [UInt8](repeating: 0, count: 2 * Self.halfByteCount)

  private static let halfByteCount = 512
  private static let factPrefix = "lease."

  init() {}

  private static func position(of inode: InodeNumber, isOnPath: Bool) -> (index: Int, mask: UInt8) {
    let bit = Int(inode.rawValue % UInt64(8 * Self.halfByteCount))
    return (bit / 8 + (isOnPath ? Self.halfByteCount : 0), 1 << UInt8(bit % 8))
  }

  private func contains(_ inode: InodeNumber, isOnPath: Bool) -> Bool {
    let (index, mask) = Self.position(of: inode, isOnPath: isOnPath)
    return self.bits[index] & mask != 0
  }

  private mutating func insert(_ inode: InodeNumber, isOnPath: Bool) {
    let (index, mask) = Self.position(of: inode, isOnPath: isOnPath)
    self.bits[index] |= mask
  }

  mutating func insert(_ directory: InodeNumber, path: [InodeNumber]) {
    self.insert(directory, isOnPath: false)
    for inode in path { self.insert(inode, isOnPath: true) }
  }

  /// Adds the next numbers if the holder leases directories in the order of their numbers, as a mount does that makes a
  /// tree. Each of its new directories would otherwise cost a log entry.
  mutating func insertSuccessorsIfSequential(of directory: InodeNumber) {
    let number: UInt64 = directory.rawValue
    guard (1...8).count(where: { self.contains(InodeNumber(number &- $0), isOnPath: false) }) >= 6 else { return }
    for distance: UInt64 in 0...32 {
      let next: InodeNumber = InodeNumber(number &+ distance)
      self.insert(next, path: [next])
    }
  }

  func contains(_ directory: InodeNumber, path: [InodeNumber]) -> Bool {
    self.contains(directory, isOnPath: false) && path.allSatisfy { self.contains($0, isOnPath: true) }
  }

  /// Whether the holder may have cached data that the change makes stale.
  func mayBeAffected(by change: CachedDataChange) -> Bool {
    switch change.subject.data {
    case .access, .path: self.contains(change.subject.inode, isOnPath: true)
    case .description, .names, .absentNames: change.directories.contains { self.contains($0, isOnPath: false) }
    }
  }

  mutating func formUnion(_ other: LeaseSummary) {
    for index in self.bits.indices { self.bits[index] |= other.bits[index] }
  }

  // MARK: Facts

  /// The fact that stores a summary: the holder's digest, then the bits. Without a summary, the fact is removed.
  static func fact(_ summary: LeaseSummary?, of holder: LeaseHolderID) -> Change.Fact {
    .init(key: Self.factPrefix + holder.digest.description, value: summary.map { holder.digest.bytes + $0.bits } ?? [])
  }

  /// The stored summaries of all holders.
  static func all(in store: SectorStore) throws(StoreError) -> [LeaseHolderID: LeaseSummary] {
    var summaries: [LeaseHolderID: LeaseSummary] = [:]
    for (key, value) in try store.facts(prefix: Self.factPrefix) where !value.isEmpty {
      var summary = LeaseSummary()
      guard value.count == Digest32.byteCount + summary.bits.count,
        let digest = Digest32(bytes: value.prefix(Digest32.byteCount))
      else { throw .damaged(.fact(key)) }
      summary.bits = Array(value.dropFirst(Digest32.byteCount))
      summaries[LeaseHolderID(digest: digest)] = summary
    }
    return summaries
  }
}
