// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import GRPCCore
internal import Inodes
internal import SectorStore
internal import SnapshotItems
private import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// The gRPC backup service: lets this member catch up, then streams everything that it has applied, without blocking
/// other calls.
///
/// A call holds at most two pages of about ``SnapshotLimits/diskBatchByteCount`` in memory, besides the stream's own
/// buffers. `backupPieces` also holds the pieces of one offer.
package struct BackupServiceHandler: Blocktree_V1_BackupService.SimpleServiceProtocol {
  let cluster: SectorCluster
  private let onStaleBackup: @Sendable () -> Void
  private let addresses: (listen: String, advertise: [String])
  private let backupLock = BackupLock()
  let damagedPage = DamagedPagePosition()

  /// A client that reads nothing for this long is disconnected: its open snapshot holds disk space.
  private static let idleTimeout = Duration.seconds(60)

  /// Interval between checks that the caller may still make backups.
  private static let permissionCheckInterval = Duration.seconds(2)

  /// How long a member tries to catch up before a backup. Enough for several elections.
  private static let catchUpTimeout = Duration.seconds(5)

  /// - Parameters:
  ///   - addresses: the node's settings, for a restore on a new machine.
  ///   - onStaleBackup: called before a backup that may lack recent changes, because this member could not catch up.
  package init(
    _ cluster: SectorCluster, addresses: (listen: String, advertise: [String]) = ("", []),
    onStaleBackup: @escaping @Sendable () -> Void
  ) {
    self.cluster = cluster
    self.addresses = addresses
    self.onStaleBackup = onStaleBackup
  }

  private static func mayBackUp(_ caller: VerifiedCredential, _ cluster: SectorCluster) async throws(SectorError)
    -> Bool
  {
    guard cluster.roles.confirms(caller) else { return false }
    return try await cluster.roles.mayMaintain(caller)
  }

  package func backup(
    request: Blocktree_V1_BackupRequest, response: RPCWriter<Blocktree_V1_BackupResponse>, context: ServerContext
  ) async throws {
    try await self.sendWhilePermittedAndActive(context, idleTime: Self.idleTimeout) {
      try await self.send(to: $0.watching(response), mayBeStale: $1)
    }
  }

  /// Tries to catch up, then runs `send`. Stops if the caller may no longer make backups, if it reads nothing for
  /// `idleTime`, or if the server shuts down.
  func sendWhilePermittedAndActive(
    _ context: ServerContext, idleTime: Duration,
    _ send: @escaping @Sendable (StalledClientDetector, _ mayBeStale: Bool) async throws -> Void
  ) async throws {
    guard case .credential(let caller) = context.caller, try await Self.mayBackUp(caller, self.cluster) else {
      throw SectorError.permissionDenied
    }
    guard self.backupLock.tryLock() else { throw SectorError.busy }
    defer { self.backupLock.unlock() }
    let watch = StalledClientDetector()
    let cluster = self.cluster
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask {
        let isCurrent = try await self.catchUp(for: caller)
        try await send(watch, !isCurrent)
      }
      tasks.addTask {
        // End the stream when the server shuts down. Otherwise the shutdown would wait for the backup.
        try await context.cancellation.cancelled
        throw SectorError.notServing
      }
      tasks.addTask {
        // A backup may take hours. A caller that loses its permission does not get the rest.
        repeat {
          try await Task.sleep(for: Self.permissionCheckInterval)
        } while try await Self.mayBackUp(caller, cluster)
        throw SectorError.permissionDenied
      }
      tasks.addTask {
        try await watch.waitUntilIdle(idleTime)
        throw SectorError.notServing
      }
      defer { tasks.cancelAll() }
      try await tasks.next()
    }
  }

  /// Tries to apply all acknowledged commits. After a restart, a member has only the state of its last checkpoint until
  /// it learns the commit index. If no leader answers, the backup is still made: this may be the last copy of the data.
  ///
  /// - Returns: whether this member has caught up.
  private func catchUp(for caller: VerifiedCredential) async throws -> Bool {
    let isCurrent = try await self.cluster.catchUp(within: Self.catchUpTimeout)
    // The entries that were just applied may have revoked the permission.
    guard try await Self.mayBackUp(caller, self.cluster) else { throw SectorError.permissionDenied }
    if !isCurrent { self.onStaleBackup() }
    return isCurrent
  }

  private func send(to response: RPCWriter<Blocktree_V1_BackupResponse>, mayBeStale: Bool) async throws {
    let trailer = try await self.forEachPage(mayBeStale: mayBeStale) { header in
      try await response.write(.with { $0.header = header })
    } _: { page in
      var requests = SnapshotInstallRequestBuilder(page.items)
      while let piece = requests.next() {
        try await response.write(
          .with {
            $0.itemByteCounts = piece.itemByteCounts
            $0.items = piece.items
          })
      }
    }
    try await response.write(.with { $0.trailer = trailer })
  }

  /// Reads everything that this member has applied, one page ahead of `body`.
  func forEachPage(
    mayBeStale: Bool, begin: (Blocktree_V1_BackupHeader) async throws -> Void, _ body: (BackupPage) async throws -> Void
  ) async throws -> Blocktree_V1_BackupTrailer {
    try await self.withSnapshot(mayBeStale: mayBeStale) { snapshot, header in
      // The client tries another member only if it has no header yet. So look for known damage before the header.
      if let cursor = self.damagedPage.take() { _ = try await self.readPage(snapshot, after: cursor) }
      var page = try await self.readPage(snapshot, after: nil)
      try await begin(header)
      var tally = BackupTally()
      while true {
        let next = page.next
        // Read the next page from disk while this one is sent.
        async let following = next == nil ? nil : self.readPage(snapshot, after: next)
        let (present, former) = (page, tally)
        async let counted = self.tallyIncluding(present, after: former)
        try await body(page)
        tally = try await counted
        guard let following = try await following else { break }
        page = following
      }
      return try await self.trailer(after: tally, of: snapshot)
    }
  }

  func trailer(after tally: BackupTally, of snapshot: StoreSnapshot) async throws -> Blocktree_V1_BackupTrailer {
    let damaged: [UInt64] = try await tally.losses.inodes(in: snapshot, of: self.cluster.store) { cursor in
      try await self.readPage(snapshot, after: cursor, byteCountMax: 1)
    }
    return tally.trailer(damaged.map { FileID(generation: self.cluster.generation, inode: InodeNumber($0)) })
  }

  /// Runs `body` with a snapshot of everything that this member has applied, and translates the store's errors.
  func withSnapshot<Result>(
    mayBeStale: Bool, _ body: (StoreSnapshot, Blocktree_V1_BackupHeader) async throws -> Result
  ) async throws -> Result {
    let time = self.cluster.now()
    do {
      let snapshot = try await self.cluster.store.snapshot()
      // While the snapshot is open, the space of its data is not reused.
      defer { snapshot.close() }
      // Otherwise, the client asks a member that has these rows.
      if !self.cluster.members.hasOtherVoters { snapshot.omitDamagedRows() }
      return try await body(snapshot, self.header(snapshot, time, mayBeStale: mayBeStale))
    } catch StoreError.damaged(.fact) where self.cluster.members.hasOtherVoters {
      // Facts are rows of the index, too.
      throw SectorError.notServing
    } catch let error as StoreError {
      throw self.cluster.log.error(error)
    }
  }

  // The next two functions hash on the store's threads: the threads of connections must stay free for other calls.

  func tallyIncluding(_ page: BackupPage, after former: BackupTally) async throws(StoreError) -> BackupTally {
    try await self.cluster.store.runOnReaderThread { () throws(StoreError) in
      var tally = former
      tally.add(page)
      return tally
    }
  }

  func digests(of pieces: [[UInt8]]) async throws -> [Digest32] {
    do {
      return try await self.cluster.store.runOnReaderThread { () throws(StoreError) in
        pieces.map { Digest32(sha256: $0) }
      }
    } catch {
      throw self.cluster.log.errorNamingDamage(error)
    }
  }

  private func header(_ snapshot: StoreSnapshot, _ time: Int64, mayBeStale: Bool) -> Blocktree_V1_BackupHeader {
    .with {
      $0.generation = self.cluster.generation.rawValue
      $0.sectorSize = UInt32(clamping: self.cluster.sectorSize)
      $0.index = snapshot.index.rawValue
      $0.term = snapshot.term
      $0.domain = Data(self.cluster.member.credential.domain.digest.bytes)
      $0.timeNs = time
      $0.mayBeStale = mayBeStale
      $0.process = self.cluster.member.credential.path.description
      ($0.listen, $0.advertise) = self.addresses
    }
  }

  func readPage(
    _ snapshot: StoreSnapshot, after cursor: SnapshotCursor?, byteCountMax: Int = SnapshotLimits.diskBatchByteCount
  ) async throws(StoreError) -> BackupPage {
    let cluster = self.cluster
    do throws(StoreError) {
      return try await ReadHealing.readHealing { place in
        await cluster.healing.healForSnapshot(place)
      } _: { (lostGroups) throws(StoreError) in
        try await self.readPageWithoutHealing(snapshot, after: cursor, byteCountMax: byteCountMax, lostGroups)
      }
    } catch {
      if case .damaged = error, let cursor { self.damagedPage.set(cursor) }
      throw error
    }
  }

  private func readPageWithoutHealing(
    _ snapshot: StoreSnapshot, after cursor: SnapshotCursor?, byteCountMax: Int, _ lostGroups: Set<BlockGroupKey>
  ) async throws(StoreError) -> BackupPage {
    try await self.cluster.store.runOnReaderThread { () throws(StoreError) in
      let (items, next) = try snapshot.items(after: cursor, byteCountMax: byteCountMax, lostGroups: lostGroups)
      var page = BackupPage(items: items.map { $0.encoded() }, next: next)
      page.damagedInodes = items.compactMap { $0.groupWithLostBlocks?.inode }
      if case .end(let counts) = items.last { page.counts = counts }
      return page
    }
  }
}

/// Encoded items, and the position of the next page; nil after the last.
struct BackupPage: Sendable {
  var items: [[UInt8]]
  var next: SnapshotCursor?
  /// The inodes of which blocks were lost, in order; may have repetitions.
  var damagedInodes: [UInt64] = []
  /// The number of items of each kind in the whole backup; set only on the last page.
  var counts: SnapshotCounts?
  /// If the client has these items, they are only outlines, and lack this many bytes.
  var skippedBlockByteCount: Int?
}

/// Counts and digest of the items sent so far.
struct BackupTally {
  /// The schema's limit.
  private static let damagedFilesMax = 1_000

  let losses: BackupLosses = BackupLosses()
  /// Nil if the client does not need it, or once a page was skipped.
  private var digest: RunningDigest?
  private var outlineDigest: RunningDigest = RunningDigest()
  private var itemCount: UInt64 = 0
  private var byteCount: UInt64 = 0
  private var counts = SnapshotCounts()
  private var lostRecordCount: UInt64 = 0

  init(hashesBlocks: Bool = true) { self.digest = hashesBlocks ? RunningDigest() : nil }

  mutating func add(_ page: BackupPage) {
    self.losses.add(page)
    if let skipped = page.skippedBlockByteCount {
      self.digest = nil
      self.byteCount += UInt64(skipped)
    }
    for item in page.items {
      self.digest?.update(item)
      self.outlineDigest.update(BackupPiece.outline(of: item))
      self.itemCount += 1
      self.lostRecordCount += LostRecordsFact.count(inItem: item) ?? 0
      self.byteCount += UInt64(item.count)
    }
    if let counts = page.counts { self.counts = counts }
  }

  func trailer(_ damagedFiles: [FileID]) -> Blocktree_V1_BackupTrailer {
    .with {
      $0.itemCount = self.itemCount
      $0.itemByteCount = self.byteCount
      if let digest = self.digest {
        $0.sha256 = Data(digest.digest.bytes)
      } else {
        $0.outlineSha256 = Data(self.outlineDigest.digest.bytes)
      }
      $0.recordCount = self.counts.records
      $0.groupCount = self.counts.blockGroups
      $0.sessionCount = self.counts.sessions
      $0.resultCount = self.counts.results
      $0.certificateCount = self.counts.certificates
      $0.factCount = self.counts.facts
      $0.damagedFiles = damagedFiles.prefix(Self.damagedFilesMax).map { "\($0)" }
      $0.omittedDamagedFiles = self.lostRecordCount + UInt64(damagedFiles.dropFirst(Self.damagedFilesMax).count)
    }
  }
}

/// The position of the page at which damage has ended the last backup.
final class DamagedPagePosition: Sendable {
  private let cursor = Mutex<SnapshotCursor?>(nil)

  func set(_ cursor: SnapshotCursor) { self.cursor.withLock { $0 = cursor } }

  /// Returns the position, and forgets it.
  func take() -> SnapshotCursor? { self.cursor.withLock { $0.take() } }
}

/// Allows one backup at a time.
private final class BackupLock: Sendable {
  private let isLocked = Mutex(false)

  func tryLock() -> Bool {
    self.isLocked.withLock { isTaken in
      defer { isTaken = true }
      return !isTaken
    }
  }

  func unlock() { self.isLocked.withLock { $0 = false } }
}
