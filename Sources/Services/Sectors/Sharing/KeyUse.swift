// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
package import Trust

/// A cluster's answer to the question whether a key opens any of its files, or ever has.
///
/// The past matters, because a file that was moved out of a directory keeps its key until it is written. The holder of
/// a former readcap for that directory may still know the key. So the removal of a readcap leaves a fact behind.
package struct KeyUse: Sendable {
  package var mayBeUsed: Bool
  /// The inode number at which the search must continue; nil if it has ended.
  package var nextInode: UInt64?
  package var children: [ChildCluster]

  private static let completeFact: Change.Fact = Change.Fact(key: "former-key.complete", value: [1])
  private static let inodesPerStep: UInt64 = 20_000
  private static let pageDuration: Duration = .seconds(1)

  package init(mayBeUsed: Bool, children: [ChildCluster] = []) {
    self.mayBeUsed = mayBeUsed
    self.children = children
  }

  /// Keys share 4,096 facts, so that no user can fill the store with them. A collision only costs time.
  private static func factKey(_ key: Digest32) -> String {
    "former-key.\(key.bytes.prefix(2).reduce(0) { $0 << 8 | Int($1) } >> 4)"
  }

  /// The facts for a record that is changed or removed.
  static func facts(from old: InodeRecord?, to new: InodeRecord?) -> [Change.Fact] {
    if old == nil, new?.fileID == .rootDirectory { return [Self.completeFact] }
    guard let former = old?.attributes.part.readcaps, !former.isEmpty else { return [] }
    let kept: Set<Digest32> = Set(new?.attributes.part.readcaps.map(\.recipientKeyID) ?? [])
    return former.map(\.recipientKeyID).filter { !kept.contains($0) }.map {
      Change.Fact(key: self.factKey($0), value: [1])
    }
  }

  /// Whether the facts cover all former readcaps that still matter. A store can have readcaps that were
  /// removed without a fact, so this needs a new domain, or ``noteCompleteRekey(in:)``.
  package static func isComplete(in cluster: SectorCluster) -> Bool {
    (try? cluster.log.fact(Self.completeFact.key)) != nil
  }

  /// Records that all compromised keys at and below the cluster's home were replaced. This member must lead.
  package static func noteCompleteRekey(in cluster: SectorCluster) async throws(SectorError) {
    if !Self.isComplete(in: cluster) { try await cluster.log.write([Self.completeFact], in: nil) }
  }

  /// Searches a cluster's records for about a second.
  ///
  /// - Parameter key: nil to get only the child clusters.
  package static func page(
    of key: Digest32?, from first: UInt64, in cluster: SectorCluster, for service: VerifiedCredential
  ) async throws(SectorError) -> KeyUse {
    try await cluster.log.waitUntilCurrent()
    guard cluster.roles.filesystemServiceDirectory(of: service) != nil else { throw .permissionDenied }
    // Read the children first and the fact last. Then a readcap that moves during the search is found in one place.
    var use: KeyUse = KeyUse(mayBeUsed: false, children: try await ChildCluster.all(in: cluster, below: service))
    guard let key else { return use }
    let pageEnd: ContinuousClock.Instant = .now + Self.pageDuration
    var next: UInt64 = first
    while !use.mayBeUsed, next <= cluster.status().allocatedInodeNumberCount {
      guard .now < pageEnd || next == first else {
        use.nextInode = next
        return use
      }
      let numbers: ClosedRange<UInt64> = next...next + min(Self.inodesPerStep, .max - 1 - next)
      use.mayBeUsed = try await cluster.log.readFromDisk { store throws(StoreError) in
        try !store.inodes(.containing(key.bytes, in: numbers)).isEmpty
      }
      next = numbers.upperBound + 1
    }
    if try cluster.log.fact(Self.factKey(key)) != nil { use.mayBeUsed = true }
    return use
  }

  /// Combines all pages of a search.
  package static func collect(_ page: (UInt64) async throws(SectorError) -> KeyUse) async throws(SectorError) -> KeyUse
  {
    var use: KeyUse = try await page(0)
    while let first = use.nextInode {
      let next: KeyUse = try await page(first)
      guard next.nextInode ?? .max > first else { throw .internalFault("malformed answer: next_inode") }
      (use.mayBeUsed, use.nextInode) = (next.mayBeUsed, next.nextInode)
    }
    return use
  }
}
