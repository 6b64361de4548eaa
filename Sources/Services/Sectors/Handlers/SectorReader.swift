// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import SectorStore
internal import SwiftProtobuf
internal import Trust

/// Serves a principal's reads from a cluster, within the principal's permissions.
struct SectorReader: Sendable {
  let cluster: SectorCluster
  let caller: VerifiedCredential

  // MARK: Permission

  /// Whether the caller has at least one of these permissions for an inode, or its key, by one of its names.
  private func grantsPermission(anyOf wanted: [Permission], _ record: InodeRecord, _ accesses: [PathAccess]) -> Bool {
    let (file, caller) = (record.attributes.part, self.caller.identity)
    return accesses.contains { access in
      access.holdsKey(of: file, caller) || wanted.contains { access.permits($0, by: file, for: caller) }
    }
  }

  /// Whether the caller may read everything of an inode regardless of its rules: members may, and filesystem services
  /// at or above the inode.
  private func mayBypassPermissions(_ record: InodeRecord?) async throws(SectorError) -> Bool {
    if self.cluster.roles.isMember(self.caller) { return true }
    guard let directory = self.cluster.roles.filesystemServiceDirectory(of: self.caller) else { return false }
    if directory == self.cluster.home.directory { return true }
    // An inode that does not exist has no directories above it.
    guard let record else { return false }
    return try await self.cluster.isAtOrAbove(directory, record)
  }

  /// Whether the caller may read a record. Any permission on the inode is enough.
  private func mayReadRecord(
    _ file: FileID, _ record: InodeRecord?, _ accessCache: inout PathAccessCache
  ) async throws(SectorError) -> Bool {
    if file.inode == .superblock { return true }
    if try await self.mayBypassPermissions(record) { return true }
    guard let record else { return false }
    let attributes: AttributesPart = record.attributes.part
    // This is the caller's own directory, which it may have to delegate to a new cluster.
    if self.cluster.roles.sectorHostDirectory(of: self.caller) == file { return true }
    // This is the caller's own credential file, in which it publishes its addresses.
    if attributes.type == .credential, self.cluster.credentials.entry(self.caller.path)?.fileID == file { return true }
    // A process must check the permissions of all directories above its own.
    if attributes.type == .directory, try await self.cluster.isProcess(self.caller, atOrBelow: file) { return true }
    let accesses: [PathAccess] = try await self.cluster.accesses(to: record, &accessCache)
    if accesses.contains(where: { $0.hasOwnerRights(for: attributes, self.caller.identity) }) { return true }
    // Any caller that can reach a credential file may read it.
    if attributes.type == .credential, accesses.contains(where: \.mayPass) { return true }
    if accesses.contains(where: { $0.onlyPasses(attributes, for: self.caller.identity) }) { return true }
    if self.grantsPermission(anyOf: [.read, .write, .execute], record, accesses) { return true }
    return try await self.holdsReadcapAbove(record)
  }

  /// Whether the caller has the key of an inode, by a readcap on a directory above it. Check this last, because it
  /// may wait for the clusters above.
  private func holdsReadcapAbove(_ record: InodeRecord) async throws(SectorError) -> Bool {
    var queue = [record]
    var seen: Set<FileID> = []
    while let next = queue.popLast() {
      if next.fileID != record.fileID, PathAccess.open.holdsKey(of: next.attributes.part, self.caller.identity) {
        return true
      }
      // The key of an inode that is cut off cannot be derived from the directories above it.
      if next.attributes.part.isCutOff { continue }
      for parent in CommitPolicy.parentDirectories(of: next) where parent.generation == self.cluster.generation {
        guard seen.count < SectorLimits.ancestorsMax, seen.insert(parent).inserted,
          let directory = try await self.cluster.possiblyStaleRecord(parent)
        else { continue }
        queue.append(directory)
      }
      if CommitPolicy.parentDirectories(of: next).contains(self.cluster.home.directory),
        await self.cluster.hasKeyOfDelegatedHome(self.caller.identity)
      {
        return true
      }
    }
    return false
  }

  // MARK: Records, certificates, inode numbers

  func records(
    _ request: Blocktree_V1_ReadRecordsRequest
  ) async throws(SectorError) -> Blocktree_V1_ReadRecordsResponse {
    let found = request.fileIds.count
    guard found <= SectorLimits.readRecordsMax else {
      throw .tooLarge("file_ids", limit: SectorLimits.readRecordsMax, found: found)
    }
    guard request.knownDigests.count <= SectorLimits.readRecordsMax else {
      throw .tooLarge("known_digests", limit: SectorLimits.readRecordsMax, found: request.knownDigests.count)
    }
    let known: Set<Digest32> = Set(request.knownDigests.compactMap { Digest32(bytes: $0) })
    var files: [FileID] = []
    for file in request.fileIds { files.append(try FileID(schema: file, field: "file_ids")) }
    let records = try await self.cluster.records(files)
    var accessCache = PathAccessCache(self.caller.identity)
    var response = Blocktree_V1_ReadRecordsResponse()
    response.records.reserveCapacity(files.count)
    var byteCount = 0
    for (file, record) in zip(files, records) {
      guard try await self.mayReadRecord(file, record, &accessCache) else { throw .permissionDenied }
      if let record, !known.isEmpty, known.contains(record.acceptanceDigest) {
        response.records.append(.with { ($0.fileID, $0.version) = (file.message, record.version.rawValue) })
        continue
      }
      byteCount += record?.byteCountEstimate ?? 0
      guard byteCount <= SectorLimits.readRecordsByteCountMax || files.count == 1 else {
        throw .tooLarge("record bytes", limit: SectorLimits.readRecordsByteCountMax, found: byteCount)
      }
      response.records.append(record?.message ?? .with { $0.fileID = file.message })
    }
    return response
  }

  func certificates(
    _ request: Blocktree_V1_ReadCertificatesRequest
  ) async throws(SectorError) -> Blocktree_V1_ReadCertificatesResponse {
    let found = request.digests.count
    guard found <= SectorLimits.chainsMax else {
      throw .tooLarge("digests", limit: SectorLimits.chainsMax, found: found)
    }
    var response = Blocktree_V1_ReadCertificatesResponse()
    for digest in request.digests {
      guard let digest = Digest32(bytes: digest) else { throw .invalid(field: "digests") }
      let chain = try await self.cluster.chain(digest)
      response.chains.append(.with { $0.certificates = chain?.certificates.map { Data($0) } ?? [] })
    }
    return response
  }

  func allocateInodes(
    _ request: Blocktree_V1_AllocateInodesRequest
  ) async throws(SectorError) -> Blocktree_V1_AllocateInodesResponse {
    // Filesystem services create inodes for all principals, and may use any number.
    let principal = self.cluster.roles.isClusterWideFilesystemService(self.caller) ? nil : self.caller.actingPath
    let first = try await self.cluster.allocateInodes(request.count, for: principal)
    return .with {
      $0.first = first
      $0.count = request.count
      $0.generation = self.cluster.generation.rawValue
    }
  }

  // MARK: Sectors

  /// Consecutive blocks sent in one message.
  struct ResponseBlockRange: Sendable {
    let level: Int
    let indexes: Range<UInt64>
  }

  /// A version that is being read. It stays readable for as long as this value exists.
  struct PinnedRead: Sendable {
    fileprivate let cluster: SectorCluster
    fileprivate let file: FileID
    fileprivate let pin: Pin
    let pieces: [ResponseBlockRange]

    func read(_ piece: ResponseBlockRange) async throws(SectorError) -> Blocktree_V1_ReadSectorsResponse {
      var response = Blocktree_V1_ReadSectorsResponse()
      try await self.readPiece(piece, into: &response)
      return response
    }

    /// Reads all pieces into one message.
    func readAll() async throws(SectorError) -> Blocktree_V1_ReadSectorsResponse {
      var response = Blocktree_V1_ReadSectorsResponse()
      for piece in self.pieces { try await self.readPiece(piece, into: &response) }
      return response
    }

    private func readPiece(
      _ piece: ResponseBlockRange, into response: inout Blocktree_V1_ReadSectorsResponse
    ) async throws(SectorError) {
      let range = try await self.cluster.read(
        self.file, level: piece.level, indexes: piece.indexes, version: Version(self.pin.version))
      self.cluster.noteSent(sealed: range.bytes.count)
      response.version = range.version
      response.blocks.reserveCapacity(response.blocks.count + piece.indexes.count)
      for index in piece.indexes {
        response.blocks.append(
          .with {
            $0.level = UInt32(piece.level)
            $0.index = index
            if let bytes = range[index] { $0.bytes = Data(bytes) }
          })
      }
    }
  }

  /// Checks a request, and pins the version that it asks for.
  func beginRead(_ request: Blocktree_V1_ReadSectorsRequest) async throws(SectorError) -> PinnedRead {
    let file = try FileID(schema: request.fileID, field: "file_id")
    let pieces = try self.planPieces(of: request)
    let record = try await self.cluster.record(file)
    // To change a part of a file, a writer without permission to read needs the tree, but not the sectors.
    let wanted: [Permission] = pieces.contains { $0.level == 0 } ? [.read] : [.read, .write]
    var isPermitted = try await self.mayBypassPermissions(record)
    if !isPermitted, let record {
      var accessCache = PathAccessCache(self.caller.identity)
      // This service cannot tell to whom a frozen item is open. Other callers could not decrypt it anyway.
      let (attributes, identity): (AttributesPart, CallerIdentity) = (record.attributes.part, self.caller.identity)
      let accesses: [PathAccess] =
        attributes.rules.owner == identity.path || PathAccess.open.holdsKey(of: attributes, identity)
        ? try await self.cluster.accesses(to: record, &accessCache)
        : try await self.cluster.liveAccesses(to: record, &accessCache)
      isPermitted = self.grantsPermission(anyOf: wanted, record, accesses)
    }
    if !isPermitted, let record { isPermitted = try await self.holdsReadcapAbove(record) }
    guard isPermitted else { throw .permissionDenied }
    guard record != nil else { throw .notFound(file) }
    let version = request.version == 0 ? nil : Version(request.version)
    return PinnedRead(
      cluster: self.cluster, file: file, pin: try self.cluster.pin(file, version: version), pieces: pieces)
  }

  /// Divides the runs into pieces, one for each message.
  private func planPieces(of request: Blocktree_V1_ReadSectorsRequest) throws(SectorError) -> [ResponseBlockRange] {
    guard !request.runs.isEmpty else { throw .invalid(field: "runs") }
    guard request.runs.count <= SectorLimits.sectorRunsPerReadMax else {
      throw .tooLarge("runs", limit: SectorLimits.sectorRunsPerReadMax, found: request.runs.count)
    }
    let total = Self.blockCount(of: request)
    guard total <= SectorLimits.readSectorsMax else {
      throw .tooLarge("runs", limit: SectorLimits.readSectorsMax, found: total)
    }
    var pieces: [ResponseBlockRange] = []
    for run in request.runs {
      let indexMax = TreeShape.fileByteCountMax / UInt64(self.cluster.sectorSize)
      guard run.count > 0, run.level <= UInt32(TreeShape.levelsMax), run.start <= indexMax else {
        throw .invalid(field: "runs")
      }
      let blockSize = self.blockSize(level: Int(run.level))
      // Leave room in the message for a few bytes besides each block.
      let step = UInt64(max(1, (SectorLimits.messageByteCount - 64) / (blockSize + 32)))
      let end = run.start + UInt64(run.count)
      var start = run.start
      while start < end {
        let next = min(start + step, end)
        pieces.append(ResponseBlockRange(level: Int(run.level), indexes: start..<next))
        start = next
      }
    }
    return pieces
  }

  private static func blockCount(of request: Blocktree_V1_ReadSectorsRequest) -> Int {
    request.runs.reduce(0) { min($0 + Int($1.count), 1 << 40) }
  }

  /// The total bytes of the blocks that a request asks for.
  func byteCount(of request: Blocktree_V1_ReadSectorsRequest) -> Int {
    // Limit the sum: the client chooses the counts, so they could cause an overflow.
    request.runs.reduce(0) { sum, run in
      let count = min(Int(run.count), SectorLimits.readSectorsMax)
      return min(sum + count * self.blockSize(level: run.level == 0 ? 0 : 1), 1 << 40)
    }
  }

  private func blockSize(level: Int) -> Int { level == 0 ? self.cluster.sectorSize : TreeShape.nodeByteCount }
}

extension InodeRecord {
  /// Approximate bytes of the record in a message.
  fileprivate var byteCountEstimate: Int {
    self.content.body.count + self.attributes.body.count + self.links.body.count + self.credential.count + 512
  }
}
