// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import FoundationEssentials
internal import Inodes
internal import SectorStore
internal import Sectors
internal import SnapshotItems
internal import Support
internal import SwiftProtobuf
internal import Trust

/// Copies a backup, or the remains of a store, into a new store. All calls block.
struct RestoreImport: Sendable {
  struct Outcome: Sendable {
    let header: Blocktree_V1_BackupHeader
    let summary: BackupSummary
    /// The term with which the new history begins.
    let term: UInt64
    var salvage: BackupSalvage?
    var storeLosses: StoreSalvage.Losses?
    /// Whether records were signed with certificates that are lost.
    var lacksSigners: Bool = false

    var storeWarnings: [String] {
      guard let losses = self.storeLosses else { return [] }
      var warnings: [String] = []
      if let time = losses.completeUntil {
        let count: String = losses.entryCount > 0 ? "has lost \(losses.entryCount) of its" : "may have lost its last"
        warnings.append(
          "the log \(count) entries, written after \("\(Timestamp(nanoseconds: time))".prefix(19))Z: any file below / "
            + "that was created, changed or deleted after that time may be in its earlier state")
      }
      if losses.mayLackFacts {
        warnings.append(
          "the cluster's settings may be lost: set quotas and the trash's retention time again, and repeat unfinished "
            + "tasks, such as 'btrpc rekey'")
      }
      if self.lacksSigners {
        warnings.append(
          "some files cannot be verified, as their signers' certificates are lost; 'btrpc check' names them")
      }
      return warnings
    }
  }

  let source: RestoreSource
  let directory: String
  let generation: UInt64
  let domain: DomainID
  let skipsDamage: Bool
  let progress: (any WorkProgress)?
  /// Writes the new store. Only a backup is read with the caller's rights.
  let user: ActingUser

  /// Continues an interrupted import of the same source, or starts again if that proves impossible.
  func run() throws -> Outcome {
    let unfinished: UnfinishedRestore = UnfinishedRestore(path: self.directory)
    let wasInterrupted: Bool = unfinished.exists
    // A wrong file name must not cost the imported data.
    let reader: BackupFileReader?
    do {
      reader =
        self.source.isStore ? nil : try self.user.performOnThreadAsCaller { try BackupFileReader(self.source.path) }
    } catch {
      throw ClusterRestoration.userFacingError(error, self.source.path, self.directory)
    }
    do {
      return try reader.map(self.importBackup) ?? self.salvageStore()
    } catch {
      if UnfinishedRestore.isDoubtful(after: error) {
        unfinished.remove()
        if wasInterrupted, !unfinished.exists {
          if try self.user.performOnThreadAsCaller(self.source.canBeReadAgain) { return try self.run() }
          throw NodeError.restoreFailed("the interrupted restore cannot continue; repeat the command to start again")
        }
      }
      guard let damage = error as? BlocktreeError, damage.reason == .backupDamaged else { throw error }
      throw NodeError.malformed(
        damage.metadata["path"] ?? self.source.path,
        why: "\(BackupFault.sentence(of: damage)); to restore the intact files, add --accept-loss")
    }
  }

  private func begin(_ header: Blocktree_V1_BackupHeader) throws -> (StoreFromSnapshotBuilder, term: UInt64) {
    let name: String = "\(self.source.path) is a \(self.source.noun)"
    guard Digest32(bytes: header.domain) == self.domain.digest else {
      throw NodeError.restoreFailed("\(name) of another domain")
    }
    guard header.generation == self.generation else {
      throw NodeError.restoreFailed(
        "\(name) of generation \(header.generation), but this node has generation \(self.generation)")
    }
    // The header is only checked at the end of the file. If it is damaged, it can contain any term.
    let term: UInt64 = try SoleMemberTransition.firstTerm(after: header.term, of: self.source.path)
    let configuration: StoreConfiguration = .init(generation: self.generation, sectorSize: Int(header.sectorSize))
    try UnfinishedRestore(path: self.directory).returnToImport()
    // The header names the node that made the backup, and the nanosecond.
    let builder: StoreFromSnapshotBuilder = try .beginOrResume(
      at: self.directory, configuration, index: LogIndex(header.index), term: header.term,
      source: Digest32(sha256: try header.serializedBytes() as [UInt8]).bytes)
    return (builder, term)
  }

  /// Reads back an interrupted import, and passes the items that no salvage has changed to `body`.
  private func verifyImportedItems(of builder: StoreFromSnapshotBuilder, _ body: (SnapshotItem) throws -> Void) throws {
    guard builder.cursor != nil else { return }
    let imported: ImportedItems = builder.importedItems
    self.progress?.begin("checking the copied data", total: imported.blockByteCount)
    do {
      try imported.read { item, isOriginal in
        if case .blocks(let blocks) = item { self.progress?.add(UInt64(blocks.bytes.count)) }
        if isOriginal { try body(item) }
      }
    } catch let error as StoreError {
      // The error is not about the source.
      throw SnapshotImportError.store(error)
    }
  }

  // MARK: Backups

  private func importBackup(_ reader: BackupFileReader) throws -> Outcome {
    try OpenFileLimit.require(forStoreOf: reader.byteCount ?? 0)
    let (builder, term): (StoreFromSnapshotBuilder, UInt64) = try self.begin(reader.header)
    defer { builder.releaseDirectory() }
    var salvage: BackupSalvage? = self.skipsDamage ? BackupSalvage() : nil
    // Prefer the imported items to those of the backup, which may have decayed meanwhile.
    var lastKept: SnapshotCursor?
    try self.verifyImportedItems(of: builder) { item in
      guard self.skipsDamage || reader.canSkipItems else { return }
      if !self.skipsDamage { try reader.skip(item.encoded()) }
      try builder.add(try salvage?.add([item]) ?? [item])
      lastKept = item.cursor
    }
    reader.report(to: self.progress, as: "restoring")
    let summary: BackupSummary =
      try salvage?.copy(reader, after: lastKept, sectorSize: Int(reader.header.sectorSize), to: builder, as: self.user)
      ?? self.copy(reader, to: builder)
    try builder.finish(hardState: LogTermAndVote(term: term))
    return Outcome(header: reader.header, summary: summary, term: term, salvage: salvage)
  }

  private func copy(_ reader: BackupFileReader, to builder: StoreFromSnapshotBuilder) throws -> BackupSummary {
    while let encoded = try self.user.performOnThreadAsCaller(reader.next) {
      let items: [SnapshotItem] = encoded.compactMap { SnapshotItem(encoded: $0) }
      guard items.count == encoded.count else { throw NodeError.malformed(self.source.path, why: "an item is damaged") }
      try builder.add(items, areOriginal: true)
    }
    // Only a file that was read to its end has a summary. Without one, the backup is incomplete.
    guard let summary = reader.summaryAtEnd else {
      throw NodeError.malformed(self.source.path, why: "it is incomplete")
    }
    return summary
  }

  // MARK: Stores

  private func salvageStore() throws -> Outcome {
    try OpenFileLimit.require(forStoreAt: self.source.path)
    let scratch: String = self.directory + "-rows"
    OwnerOnlyFiles.removeTree(scratch)
    try OwnerOnlyFiles.makeDirectory(scratch)
    defer { OwnerOnlyFiles.removeTree(scratch) }
    do {
      var store: StoreSalvage = try StoreSalvage(of: self.source.path, scratch: scratch) {
        (try? InodeRecord(serialized: $0.bytes))?.acceptance?.accepted
      }
      try store.readRows(
        begin: { self.progress?.begin("reading the index", total: $0) }, progress: { self.progress?.add($0) })
      return try self.copy(&store)
    } catch StoreError.damaged(.index(let reason)) {
      throw self.refusal(reason)
    } catch StoreError.damaged(let place) {
      throw self.refusal("a part that all files need is lost: \(place)")
    } catch let error as StoreError where error != .noSpace {
      throw NodeError.store(self.source.path, error)
    }
  }

  private func refusal(_ reason: String) -> NodeError {
    .restoreFailed("\(self.source.path) cannot be salvaged, because \(reason); keep it, and restore a backup instead")
  }

  private func copy(_ store: inout StoreSalvage) throws -> Outcome {
    let isRoot: Bool = self.generation == Generation.root.rawValue
    // Only facts tell which directory a site serves, and who its nodes are.
    guard isRoot || !store.losses.mayLackFacts else { throw self.refusal("it has lost the site's own state") }
    let header: Blocktree_V1_BackupHeader = self.header(of: store)
    let (builder, term): (StoreFromSnapshotBuilder, UInt64) = try self.begin(header)
    defer { builder.releaseDirectory() }
    try self.verifyImportedItems(of: builder) { _ in }
    self.progress?.begin("salvaging", total: store.blockByteCount)
    var (salvage, state, counts): (BackupSalvage, SalvagedState, SnapshotCounts) = (.init(), .init(), .init())
    try store.forEachItem { item in
      if case .record(let stored) = item {
        counts.records += 1
        if let record = try? InodeRecord(serialized: stored.bytes) { state.add(try self.requiringDomain(record)) }
      } else if case .blocks(let blocks) = item {
        self.progress?.add(UInt64(blocks.bytes.count))
      } else {
        return state.add(item)
      }
      try builder.add(try salvage.add([item]))
    }
    guard !isRoot || salvage.hasRootDirectory else { throw self.refusal("it has lost the root directory") }
    let summary: BackupSummary? = BackupSummary(header, .with { $0.recordCount = counts.records })
    let rest: [SnapshotItem] = state.items(after: store.losses)
    for item in rest { counts.countRow(item.cursor.kind) }
    if store.losses.mayLackRecords { counts.records += state.missingRecordCount }
    try builder.add(try salvage.add(rest + [.end(counts)]))
    if isRoot, salvage.damagedInodes.contains(Inodes.FileID.rootDirectory.inode.rawValue) {
      throw self.refusal("it has lost the entries of the root directory")
    }
    try builder.finish(hardState: LogTermAndVote(term: term))
    guard let summary else { throw self.refusal("its domain is unknown") }
    return Outcome(
      header: header, summary: summary, term: term, salvage: salvage, storeLosses: store.losses,
      lacksSigners: store.losses.mayLackCertificates && state.lacksSigners)
  }

  /// Only the credentials in a store tell its domain.
  private func requiringDomain(_ record: InodeRecord) throws(NodeError) -> InodeRecord {
    guard let file = try? CredentialFile(bytes: record.credential), file.claims.domainPath.domain != self.domain else {
      return record
    }
    throw .restoreFailed("\(self.source.path) is a store of another domain")
  }

  /// The header that a backup of the store would have. The node's name and addresses are in the files beside it.
  private func header(of store: borrowing StoreSalvage) -> Blocktree_V1_BackupHeader {
    var header: Blocktree_V1_BackupHeader = Blocktree_V1_BackupHeader()
    (header.generation, header.domain) = (store.configuration.generation, Data(self.domain.digest.bytes))
    (header.sectorSize, header.timeNs) = (UInt32(clamping: store.configuration.sectorSize), store.lastChangeTime)
    (header.index, header.term) = (store.lastIndex.rawValue, store.lastTerm)
    let node: NodeDirectory = NodeDirectory(OwnerOnlyFiles.split(self.source.path).parent)
    let credential: CredentialFile? = try? CredentialFile(bytes: OwnerOnlyFiles.read(node.credential))
    header.process = credential?.claims.domainPath.path.description ?? ""
    if let state = try? StoredNodeState(readingFrom: node.stateFile) {
      (header.listen, header.advertise) = (state.listen, state.detectedAddress == nil ? state.advertise : [])
    }
    return header
  }
}
