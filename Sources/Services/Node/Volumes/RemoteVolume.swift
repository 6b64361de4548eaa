// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Filesystem
internal import Foundation
internal import GRPCCore
internal import Inodes
internal import Pacing
internal import SectorStore
internal import Sectors
private import Support
internal import Trust

/// The client library has another type with this name.
typealias FileID = Inodes.FileID

/// One generation that another cluster serves, over its sector service.
///
/// Every call has a timeout, see ``RemoteVolumes/Timing``, and is retried within it where that is safe. Readers verify
/// everything except for its freshness; for records, use ``verify(_:)``. Two guarantees are weaker than in the cluster
/// itself: a version may be removed while it is being read, see ``pinFile(_:version:)``; and after a lost answer, it
/// may take until the timeout to learn the result.
final class RemoteVolume: Volume {
  /// The maximum number of bytes in one read of sectors or tree nodes.
  static let readByteCountMax = 4 << 20
  /// The maximum number of records that are cached for ``possiblyStaleRecord(_:)``.
  private static let cachedRecordsMax = 1_024

  let cluster: RemoteCluster
  let sectorSize: Int
  let signers: SignerCache
  let signatures: SignatureCache
  private let cachedRecords = Mutex<[FileID: InodeRecord]>([:])
  /// Ids for the commits that complete no operation of a caller.
  let operationIDs = OperationIDs()

  var generation: Generation { self.cluster.generation }
  var roundTrips: RoundTrips { self.cluster.link.roundTrips }
  /// The directory that the generation serves.
  var directory: TreePath { self.cluster.directory }

  /// Asks the cluster for its sector size.
  ///
  /// - Throws: `unreachable` when no process answers.
  init(
    _ cluster: RemoteCluster, signers: SignerCache, signatures: SignatureCache
  ) async throws(SectorError) {
    self.cluster = cluster
    self.signers = signers
    self.signatures = signatures
    let generation = cluster.generation
    self.sectorSize = try await cluster.call(.read) { call in
      let status = try await call.sectors.status(.init(), options: call.options)
      // Skip a process that serves another generation, as if it had returned this error itself.
      guard status.generation == generation.rawValue else {
        throw BlocktreeError(
          code: .failedPrecondition, reason: BlocktreeError.Reason(rawValue: "WRONG_GENERATION"),
          message: "The node serves another generation.")
      }
      let size = Int(status.superblock.sectorSize)
      guard RecordLimits.sectorSizes.contains(size) else { throw SectorError.malformedAnswer("sector_size") }
      return size
    }
  }

  func requireOwnGeneration(_ file: FileID) throws(SectorError) {
    guard file.generation == self.generation else { throw .wrongGeneration(file.generation) }
  }

  func space(below directory: FileID, owners: [TreePath], for process: VerifiedCredential) async throws(SectorError)
    -> UsableSpace
  {
    let status: Blocktree_V1_SectorServiceStatusResponse = try await self.cluster.call(.read) { call in
      var request: Blocktree_V1_SectorServiceStatusRequest = .init()
      (request.spaceBelow, request.spaceOwners) = (directory.message, owners.map(\.description))
      return try await call.sectors.status(request, options: call.options)
    }
    guard status.generation == self.generation.rawValue else { throw .malformedAnswer("generation") }
    guard status.hasSpace else { throw .malformedAnswer("space") }
    return try UsableSpace(status.space)
  }

  func quotas(covering file: FileID, owner: TreePath?, for process: VerifiedCredential) async throws(SectorError)
    -> [Quota]
  {
    let status: Blocktree_V1_SectorServiceStatusResponse = try await self.cluster.call(.read) { call in
      var request: Blocktree_V1_SectorServiceStatusRequest = .init()
      (request.quotasOf, request.quotaOwner) = (file.message, owner?.description ?? "")
      return try await call.sectors.status(request, options: call.options)
    }
    guard status.generation == self.generation.rawValue, status.hasQuotas, status.quotas.limits.count <= Quota.countMax
    else {
      throw .malformedAnswer("quotas")
    }
    return try status.quotas.limits.map { limit throws(SectorError) in try Quota(limit) }
  }

  func quotaSettings(for process: VerifiedCredential) async throws(SectorError) -> [QuotaSetting] {
    let status = try await self.cluster.call(.read) { call in
      var request = Blocktree_V1_SectorServiceStatusRequest()
      request.withLimits = true
      return try await call.sectors.status(request, options: call.options)
    }
    guard status.generation == self.generation.rawValue, status.limits.count <= Quota.countMax else {
      throw .malformedAnswer("limits")
    }
    return try status.limits.map { limit throws(SectorError) in try QuotaSetting(limit) }
  }

  func shares(of person: TreePath?, onlyHandovers: Bool, for process: VerifiedCredential) async throws(SectorError)
    -> ShareIndex.Found
  {
    let answer = try await self.cluster.call(.read) { call in
      var request = Blocktree_V1_FindSharesRequest()
      request.person = person?.description ?? ""
      request.onlyHandovers = onlyHandovers
      return try await call.sectors.findShares(request, options: call.options)
    }
    // Commits in flight can exceed the limit a little.
    let folders = answer.folders.prefix(2 * ShareIndex.countMax).compactMap { try? FileID($0) }
    guard folders.count == answer.folders.count, folders.allSatisfy({ $0.generation == self.generation }) else {
      throw .malformedAnswer("folders")
    }
    return ShareIndex.Found(folders: folders, children: answer.children.compactMap { ChildCluster($0) })
  }

  func use(of key: Digest32?, for process: VerifiedCredential) async throws(SectorError) -> KeyUse {
    try await KeyUse.collect { first throws(SectorError) in
      try await self.cluster.call(.read) { call in
        var request: Blocktree_V1_FindKeyUseRequest = Blocktree_V1_FindKeyUseRequest()
        (request.keyID, request.firstInode) = (Data(key?.bytes ?? []), first)
        let answer: Blocktree_V1_FindKeyUseResponse = try await call.sectors.findKeyUse(request, options: call.options)
        var use: KeyUse = KeyUse(mayBeUsed: answer.mayBeUsed, children: answer.children.compactMap(ChildCluster.init))
        if answer.nextInode > 0 { use.nextInode = answer.nextInode }
        return use
      }
    }
  }

  func report(_ removal: ReportedRemoval, by process: VerifiedCredential) async throws(SectorError) {
    // This call is idempotent, so it can be retried like a read.
    _ = try await self.cluster.call(.read) { call in
      try await call.sectors.reportRemoval(removal.message, options: call.options)
    }
  }

  // MARK: Records

  func record(_ file: FileID) async throws(SectorError) -> InodeRecord? {
    try self.requireOwnGeneration(file)
    var request = Blocktree_V1_ReadRecordsRequest()
    request.fileIds = [file.message]
    // A site reads the directories above it every second while it is in use, and they rarely change.
    let known: InodeRecord? = self.cachedRecords.withLock { $0[file] }.flatMap {
      $0.attributes.part.type == .directory ? $0 : nil
    }
    if let known { request.knownDigests = [Data(known.acceptanceDigest.bytes)] }
    let messages = try await self.cluster.call(.read) { [request] call in
      // The cluster confirms this read with a majority, so its time includes the links between the members.
      let outcome = try await self.cluster.measuringRoundTrip {
        try await call.stream.perform(.readRecords(request), byteCount: 64, deadline: call.deadline)
      }
      guard case .readRecords(let response) = outcome else { throw SectorError.malformedAnswer("result") }
      return response.records
    }
    guard let message = messages.first, messages.count == 1 else { throw .malformedAnswer("records") }
    guard message.version > 0 else {
      self.removeCachedRecord(file)
      return nil
    }
    if let known, !message.hasContent, message.version == known.version.rawValue { return known }
    let record: InodeRecord
    do throws(RecordError) { record = try InodeRecord(message) } catch { throw .dataLoss(file, place: .record) }
    guard record.fileID == file else { throw .malformedAnswer("file_id") }
    self.cacheRecord(record)
    return record
  }

  func possiblyStaleRecord(_ file: FileID) async throws(SectorError) -> InodeRecord? {
    if let record = self.cachedRecords.withLock({ $0[file] }) { return record }
    return try await self.record(file)
  }

  func cacheRecord(_ record: InodeRecord) {
    self.cachedRecords.withLock { records in
      if let known = records[record.fileID], known.version >= record.version { return }
      if records.count >= Self.cachedRecordsMax, records[record.fileID] == nil { records.removeAll() }
      records[record.fileID] = record
    }
  }

  func removeCachedRecord(_ file: FileID) { self.cachedRecords.withLock { $0[file] = nil } }

  /// Verifies a record like the cluster itself. In addition, a process whose credential is in the cluster's directory
  /// must have accepted it, because only those can be members. Fetches unknown chains from the cluster.
  func verify(_ record: InodeRecord) async throws(SectorError) {
    try self.requireOwnGeneration(record.fileID)
    var verifier: RecordVerifier = RecordVerifier(record, signers: self.signers)
    for chain in try await self.fetchChains(verifier.unknownSigners) { verifier.add(chain) }
    guard verifier.verify(as: .process(clusterDirectory: self.directory), signatures: self.signatures).faults.isEmpty
    else { throw .dataLoss(record.fileID, place: .record) }
  }

  /// Fetches unknown chains. Chains that the cluster does not know either are left out.
  func fetchChains(_ unknown: [Digest32]) async throws(SectorError) -> [CertificateChain] {
    if unknown.isEmpty { return [] }
    var request = Blocktree_V1_ReadCertificatesRequest()
    request.digests = unknown.map { Data($0.bytes) }
    let chains = try await self.cluster.call(.read) { [request] call in
      try await call.sectors.readCertificates(request, options: call.options).chains
    }
    guard chains.count == unknown.count else { throw .malformedAnswer("chains") }
    return chains.compactMap { message in try? CertificateChain(message.certificates.map { Array($0) }) }
      .filter { unknown.contains($0.digest) }
  }

  // MARK: Sectors

  func read(
    _ file: FileID, level: Int, indexes: Range<UInt64>, version: Version
  ) async throws(SectorError) -> BlockContents {
    try self.requireOwnGeneration(file)
    let blockSize = level == 0 ? self.sectorSize : TreeShape.nodeByteCount
    guard let level = UInt32(exactly: level), level <= UInt32(TreeShape.levelsMax) else {
      throw .invalid(field: "level")
    }
    let countMax = Self.readByteCountMax / blockSize
    guard indexes.count <= countMax else { throw .tooLarge("indexes", limit: countMax, found: indexes.count) }
    if indexes.isEmpty {
      return try Self.makeBlockContents(indexes, blockSize, version, bytes: [], isHole: [])
    }
    var run = Blocktree_V1_SectorRun()
    run.level = level
    run.start = indexes.lowerBound
    run.count = UInt32(indexes.count)
    var request = Blocktree_V1_ReadSectorsRequest()
    request.fileID = file.message
    request.version = version.rawValue
    request.runs = [run]
    let isSmall = indexes.count * blockSize <= SectorStream.operationByteCountMax
    return try await self.cluster.call(.read, byteCount: indexes.count * blockSize) { [request] call in
      if isSmall {
        let outcome = try await call.stream.perform(.readSectors(request), byteCount: 64, deadline: call.deadline)
        guard case .readSectors(let message) = outcome else { throw SectorError.malformedAnswer("result") }
        var received = ReceivedBlocks(indexes: indexes, level: level, blockSize: blockSize, version: version)
        try received.add(message)
        return try received.contents
      }
      return try await call.sectors.readSectors(request, options: call.options) { response in
        var received = ReceivedBlocks(indexes: indexes, level: level, blockSize: blockSize, version: version)
        for try await message in response.messages { try received.add(message) }
        return try received.contents
      }
    }
  }

  static func makeBlockContents(
    _ indexes: Range<UInt64>, _ blockSize: Int, _ version: Version, bytes: [UInt8], isHole: [Bool]
  ) throws(SectorError) -> BlockContents {
    guard isHole.count == indexes.count,
      let range = BlockContents(
        first: indexes.lowerBound, blockSize: blockSize, version: version.rawValue, received: bytes, isHole: isHole)
    else { throw .malformedAnswer("blocks") }
    return range
  }

  /// Does nothing, because a version cannot be kept over the network. If it is overwritten and no other reader keeps
  /// it, a read ends with `versionGone`, and the reader must start again with the new version.
  func pinFile(_ file: FileID, version: Version) async throws(SectorError) -> any BestEffortPin {
    return NoOpPin()
  }
}

/// The result of `pinFile`, which keeps no version.
private final class NoOpPin: BestEffortPin {}

/// The blocks of one answer. It must be complete and in order, and each block must have the right size and version.
struct ReceivedBlocks {
  private let indexes: Range<UInt64>
  private let level: UInt32
  private let blockSize: Int
  private let version: Version
  private var bytes: [UInt8] = []
  private var isHole: [Bool] = []

  init(indexes: Range<UInt64>, level: UInt32, blockSize: Int, version: Version) {
    self.indexes = indexes
    self.level = level
    self.blockSize = blockSize
    self.version = version
    self.bytes.reserveCapacity(indexes.count * blockSize)
    self.isHole.reserveCapacity(indexes.count)
  }

  mutating func add(_ message: Blocktree_V1_ReadSectorsResponse) throws(SectorError) {
    guard message.version == self.version.rawValue else { throw .malformedAnswer("version") }
    for block in message.blocks {
      guard self.isHole.count < self.indexes.count,
        block.index == self.indexes.lowerBound + UInt64(self.isHole.count), block.level == self.level
      else { throw .malformedAnswer("blocks") }
      if block.bytes.isEmpty {
        self.bytes += [UInt8](repeating: 0, count: self.blockSize)
      } else {
        guard block.bytes.count == self.blockSize else { throw .malformedAnswer("blocks") }
        self.bytes.append(contentsOf: block.bytes)
      }
      self.isHole.append(block.bytes.isEmpty)
    }
  }

  var contents: BlockContents {
    get throws(SectorError) {
      try RemoteVolume.makeBlockContents(
        self.indexes, self.blockSize, self.version, bytes: self.bytes, isHole: self.isHole)
    }
  }
}

extension SectorError {
  /// An answer that breaks the schema's rules.
  static func malformedAnswer(_ field: String) -> SectorError { .internalFault("malformed answer: \(field)") }
}
