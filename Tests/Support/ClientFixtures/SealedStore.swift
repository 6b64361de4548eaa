// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Crypto
import Foundation
import GRPCCore
import GRPCProtobuf
import Inodes
import SwiftProtobuf
import Synchronization
import TestDomains
import Testing
import Trust

/// The stored data of one directory's processes: records with real signatures, and sealed sectors. Tests can make it
/// return false data.
final class SealedStore: Sendable {
  struct State {
    var records: [Inodes.FileID: InodeRecord] = [:]
    var blocks: [Inodes.FileID: [Key: [UInt8]]] = [:]
    /// Changes the returned blocks.
    var lie: (@Sendable (inout Blocktree_V1_Block) -> Void)?
    var recordLie: (@Sendable (inout Blocktree_V1_InodeRecord) -> Void)?
    /// Number of further sector calls that fail after their first message.
    var breakCount = 0
    /// Number of further record calls that are refused, as by processes that have joined another cluster.
    var wrongGenerationCount = 0
    /// Whether old versions are unavailable.
    var isGone = false
    /// Number of calls for sectors.
    var readCount = 0
    /// Number of calls for records.
    var recordCallCount = 0
    /// Greatest number of blocks in one request.
    var blockCountMax = 0
  }

  struct Key: Hashable {
    var level: Int
    var index: UInt64
  }

  static let sectorSize = 4_096

  let domain: TestDomain
  let generation: UInt64
  let state = Mutex(State())
  /// A process of the directory, which signs for the cluster.
  private let member: TestPrincipal
  private let writer: TestPrincipal

  /// - Parameters:
  ///   - directory: Contains the processes' credentials.
  ///   - acceptor: Accepts records in place of one of these processes.
  init(of domain: TestDomain, generation: UInt64 = 1, in directory: String = "/", acceptor: String? = nil) throws {
    self.domain = domain
    self.generation = generation
    let path = acceptor ?? (directory == "/" ? "" : directory) + "/node1"
    self.member = try domain.principal(.process, path)
    self.writer = try domain.principal(.user, "/writer")
  }

  func file(_ inode: UInt64) -> Inodes.FileID {
    Inodes.FileID(generation: Generation(self.generation), inode: InodeNumber(inode))
  }

  /// A principal that gets a readcap.
  struct Reader {
    var path: String
    var key: AgreementPublicKey
  }

  /// Removes an inode.
  func remove(_ inode: UInt64) {
    self.state.withLock { state in (state.records[self.file(inode)], state.blocks[self.file(inode)]) = (nil, nil) }
  }

  /// Stores an inode.
  ///
  /// - Parameters:
  ///   - holes: Sectors that were never written.
  ///   - earlier: Sectors that are still sealed under a former key. `key` is the one after it.
  ///   - parents: The directories that contain the inode's names.
  func put(
    _ inode: UInt64, _ type: Inodes.FileType, _ plain: [UInt8], key: FileKey, readers: [Reader] = [],
    holes: Set<UInt64> = [], earlier: (key: FileKey, sectors: Set<UInt64>)? = nil, served: UInt64? = nil,
    isCutOff: Bool = false, parents: [UInt64] = [], version: UInt64 = 1,
    directoryFormat: UInt32 = DirectorySector.format
  ) throws {
    let (file, version) = (self.file(inode), Version(version))
    let contentID = (0..<16).map { _ in UInt8.random(in: .min ... .max) }
    var content = ContentPart(
      fileID: file, version: version, size: UInt64(plain.count), sectorSize: Self.sectorSize, contentID: contentID,
      keyEpoch: earlier?.key.epoch ?? key.epoch, modified: 1)
    if type == .directory { content.directoryFormat = directoryFormat }
    var blocks: [Key: [UInt8]] = [:]
    if type == .symbolicLink {
      content.inlineContent = try SectorCipher(key: key, contentID: contentID).seal(plain, as: .inlineContent)
    } else {
      var tree = IntegrityTree()
      try tree.resize(to: content.sectorCount)
      for index in 0..<content.sectorCount where !holes.contains(index) {
        let start = Int(index) * Self.sectorSize
        let old = earlier.flatMap { $0.sectors.contains(index) ? $0.key : nil }
        let cipher = SectorCipher(key: old ?? key, contentID: contentID)
        let (leaves, run) = try cipher.seal(
          plain[start..<min(start + Self.sectorSize, plain.count)], from: index, sectorSize: Self.sectorSize)
        try tree.set(leaves[0], at: index)
        blocks[Key(level: 0, index: index)] = run.ciphertext
      }
      for node in tree.updateDigests() { blocks[Key(level: node.key.level, index: node.key.index)] = node.bytes }
      content.recordLeaves = tree.recordLeaves
      content.integrityRoot = tree.levels == 0 ? .zero : tree.root
      content.treeLevels = tree.levels
    }
    if let earlier { try content.beginEpoch(from: earlier.key, to: key) }
    var attributes = AttributesPart(
      fileID: file, version: version, type: type,
      rules: AccessRules(owner: try TreePath(parsing: "/writer"), group: .root, mode: Mode(truncating: 0o640)),
      changed: 1, created: 1)
    attributes.readcaps = try readers.map { reader in
      let path = try TreePath(parsing: reader.path)
      let context = ReadcapContext(
        domain: self.domain.root.domain, generation: self.generation, inode: inode, epoch: key.epoch,
        recipient: path)
      let seal = try ReadcapCiphertext.seal(SymmetricKey(data: key.bytes), to: reader.key, context: context)
      return Readcap(
        principal: path, keyID: Digest32(sha256: reader.key.x963Representation), epoch: key.epoch,
        sealedKey: seal.bytes)
    }
    attributes.servedByGeneration = served.map { Generation($0) }
    attributes.isCutOff = isCutOff
    let links = LinksPart(fileID: file, version: version, count: 1, parents: parents.map(self.file))
    let signer = RecordSigner(key: self.writer.key, chainDigest: self.writer.chain.digest)
    var record = InodeRecord(
      fileID: file, version: version, content: try signer.sign(content), attributes: try signer.sign(attributes),
      links: try signer.sign(links))
    record.acceptance = Acceptance(
      signature: try self.member.key.sign(record.acceptanceDigest, purpose: .acceptance),
      signer: self.member.chain.digest, accepted: Int64(Date.now.timeIntervalSince1970 * 1e9))
    let (stored, sealed) = (record, blocks)
    self.state.withLock { state in
      state.records[file] = stored
      state.blocks[file] = sealed
    }
  }

  /// Accepts records again with one signature, as a commit does.
  func acceptTogether(_ inodes: [UInt64]) throws {
    let records = try inodes.map { inode in try #require(self.state.withLock { $0.records[self.file(inode)] }) }
    let signatures = try self.member.key.sign(records.map(\.acceptanceDigest), purpose: .acceptance)
    for (record, signature) in zip(records, signatures) {
      let acceptance = Acceptance(
        signature: signature, signer: self.member.chain.digest, accepted: try #require(record.acceptance).accepted)
      self.state.withLock { $0.records[record.fileID]?.acceptance = acceptance }
    }
  }

  /// Stores a directory.
  func put(
    _ inode: UInt64, entries: [Inodes.DirectoryEntry], key: FileKey, readers: [Reader] = [], served: UInt64? = nil,
    parents: [UInt64] = [], version: UInt64 = 1
  ) throws {
    // One entry in each sector, so that there are several sectors.
    let plain = try entries.flatMap { try DirectorySector.encode([$0], sectorSize: Self.sectorSize) }
    try self.put(
      inode, .directory, plain, key: key, readers: readers, served: served, parents: parents, version: version)
  }

  /// Stores a large directory.
  ///
  /// - Parameter convertedByteCount: How many bytes of entries were moved from the former format.
  func putLarge(
    _ inode: UInt64, entries: [Inodes.DirectoryEntry], key: FileKey, convertedByteCount: Int = .max
  ) throws {
    let list = entries.map { [$0] }
    var tree = DirectoryTree(converting: list, sectorSize: Self.sectorSize)
    try tree.convertNextEntries(byteCountMax: convertedByteCount)
    // The sectors of the former format that have not changed.
    var sectors = try list.map { try DirectorySector.encode($0, sectorSize: Self.sectorSize) }
    sectors += [[UInt8]](repeating: [], count: tree.sectorCount - sectors.count)
    for (sector, bytes) in try tree.takeChangedSectors() { sectors[sector] = bytes }
    try self.put(
      inode, .directory, sectors.flatMap(\.self), key: key, directoryFormat: DirectoryTree.format)
  }

  /// The information that a filesystem service returns about an inode.
  func info(_ inode: UInt64) throws -> Blocktree_V1_FileInfo {
    let record = try #require(self.state.withLock { $0.records[self.file(inode)] })
    return .with {
      $0.fileID = record.fileID.message
      $0.type = record.attributes.part.type.message
      $0.version = 1
      $0.readcaps = record.attributes.part.readcaps.map { "\($0.principal)" }
    }
  }

  func chains(_ digests: [Data]) -> [Blocktree_V1_CertificateChain] {
    let known = [self.member.chain, self.writer.chain]
    return digests.map { digest in
      .with { message in
        let chain = known.first { Array(digest) == $0.digest.bytes }
        message.certificates = chain?.certificates.map { Data($0) } ?? []
      }
    }
  }
}

/// The sector service of a member, with the calls that readers need.
struct TestSectors: RegistrableRPCService {
  let cluster: MockCluster
  let index: Int

  func registerMethods<Transport: ServerTransport>(with router: inout RPCRouter<Transport>) {
    typealias Method = Blocktree_V1_SectorService.Method
    router.answer(Method.Status.descriptor, self.status)
    router.answer(Method.ReadRecords.descriptor, self.readRecords)
    router.answer(Method.ReadCertificates.descriptor, self.readCertificates)
    router.registerHandler(
      forMethod: Method.ReadSectors.descriptor, deserializer: ProtobufDeserializer<Blocktree_V1_ReadSectorsRequest>(),
      serializer: ProtobufSerializer<Blocktree_V1_ReadSectorsResponse>()
    ) { request, _ in
      let message = try await ServerRequest(stream: request).message
      return StreamingServerResponse { response in
        try await self.readSectors(message, response)
        return [:]
      }
    }
  }

  private func store() throws -> SealedStore {
    guard let store = self.cluster.state.withLock({ $0.sealed }) else {
      throw RPCError(code: .unimplemented, message: "not in this test")
    }
    return store
  }

  @Sendable private func status(
    _ request: Blocktree_V1_SectorServiceStatusRequest
  ) async throws -> Blocktree_V1_SectorServiceStatusResponse {
    let store = try self.store()
    return .with { $0.generation = store.generation }
  }

  @Sendable private func readRecords(
    _ request: Blocktree_V1_ReadRecordsRequest
  ) async throws -> Blocktree_V1_ReadRecordsResponse {
    let store = try self.store()
    let isOfAnother = store.state.withLock { state in
      state.recordCallCount += 1
      defer { state.wrongGenerationCount = max(0, state.wrongGenerationCount - 1) }
      return state.wrongGenerationCount > 0
    }
    if isOfAnother { throw Declined(reason: "WRONG_GENERATION", code: .failedPrecondition) }
    let records = try request.fileIds.map { message in
      let (record, lie) = try store.state.withLock { state in
        (state.records[try Inodes.FileID(message)], state.recordLie)
      }
      var answer = record?.message ?? .with { $0.fileID = message }
      lie?(&answer)
      return answer
    }
    return .with { $0.records = records }
  }

  private func readSectors(
    _ request: Blocktree_V1_ReadSectorsRequest, _ response: RPCWriter<Blocktree_V1_ReadSectorsResponse>
  ) async throws {
    let store = try self.store()
    let file = try Inodes.FileID(request.fileID)
    let wanted = request.runs.flatMap { run in
      (run.start..<run.start + UInt64(run.count)).map { SealedStore.Key(level: Int(run.level), index: $0) }
    }
    let isGone = store.state.withLock { state in
      state.isGone || request.version != 0 && state.records[file]?.version.rawValue != request.version
    }
    if isGone { throw Declined(reason: "VERSION_GONE", code: .aborted) }
    let (blocks, lie, breaks) = store.state.withLock { state in
      state.readCount += 1
      state.blockCountMax = max(state.blockCountMax, wanted.count)
      let breaks = state.breakCount > 0
      state.breakCount = max(0, state.breakCount - 1)
      return (state.blocks[file] ?? [:], state.lie, breaks)
    }
    for key in wanted {
      var block = Blocktree_V1_Block()
      block.level = UInt32(key.level)
      block.index = key.index
      block.bytes = Data(blocks[key] ?? [])
      lie?(&block)
      let answer = block
      try await response.write(.with { $0.blocks = [answer] })
      if breaks { try await self.cluster.die(self.index) }
    }
  }

  @Sendable private func readCertificates(
    _ request: Blocktree_V1_ReadCertificatesRequest
  ) async throws -> Blocktree_V1_ReadCertificatesResponse {
    let store = try self.store()
    return .with { $0.chains = store.chains(request.digests) }
  }
}
