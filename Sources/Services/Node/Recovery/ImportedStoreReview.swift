// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Inodes
internal import Raft
internal import Replication
internal import SectorStore
internal import Sectors
internal import Trust

/// Examines a store that was just imported, and records the files that its backup had lost.
struct ImportedStoreReview: Sendable {
  /// The processes that may have been members.
  private(set) var members: [KnownProcess] = []
  /// False if the store has lost its membership.
  private(set) var hasOneMember: Bool = false
  /// The credential of the root directory's owner.
  private(set) var owner: CredentialClaims?
  /// The owner of the root directory, if that user's credential is lost.
  private(set) var lostOwner: TreePath?

  static func run(at place: String, _ source: RestoreImport.Outcome, home: TreePath) async throws -> ImportedStoreReview
  {
    let store: SectorStore = try await LocalFile.onThread { try SectorStore.open(at: place) }
    do {
      let (review, facts): (ImportedStoreReview, [Change.Fact]) = try await store.runOnReaderThread {
        () throws(StoreError) in
        (try ImportedStoreReview(store, home: home), try self.lostRecordFacts(of: source.summary, in: store))
      }
      try await UnservedStore.write(facts, to: store, term: source.term)
      try await store.close()
      return review
    } catch {
      store.stopWithoutCheckpoint()
      throw error
    }
  }

  private init(_ store: SectorStore, home: TreePath) throws(StoreError) {
    let credentials: CredentialIndex = try UnservedStore.credentials(of: store)
    self.members = credentials.processes(in: home).filter { $0.credential.claims.services.contains(.sector) }
      .map { KnownProcess(path: $0.path, addresses: $0.credential.addresses?.addresses.addresses ?? []) }
    self.hasOneMember = (try? store.membership()).flatMap { Membership(bytes: $0.bytes) }?.members.count == 1
    guard home.isRoot, let owner = try UnservedStore.record(.rootDirectory, in: store)?.attributes.part.rules.owner
    else { return }
    self.owner = credentials.entry(owner)?.credential.claims
    if owner.parent?.isRoot == true, self.owner == nil { self.lostOwner = owner }
  }

  /// Later backups cannot see that a record is missing. Without this fact, pruning would take them for complete.
  private static func lostRecordFacts(of backup: BackupSummary, in store: SectorStore) throws(StoreError) -> [Change
    .Fact]
  {
    var count: UInt64 = 0
    for file in backup.damagedFiles where try store.record(file.inode) == nil { count += 1 }
    guard count > 0 else { return [] }
    let former: [UInt8] = try store.fact(LostRecordsFact.key) ?? []
    return [Change.Fact(key: LostRecordsFact.key, value: LostRecordsFact.value(adding: count, to: former))]
  }

  var warnings: [String] {
    guard let lostOwner else { return [] }
    return [
      "the credential of \(lostOwner) is lost; when the node runs, make a new owner with 'btrpc profile recover --owner "
        + "/NAME'"
    ]
  }
}
