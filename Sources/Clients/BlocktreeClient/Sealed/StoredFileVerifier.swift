// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
package import Inodes
private import Support
package import Trust

/// The result of verifying one stored file.
package struct VerificationReport: Sendable {
  /// A problem that was found.
  package struct Finding: Hashable, Sendable {
    /// `acceptance`, `content`, `attributes`, `links`, `credential`, `node LEVEL:INDEX` or `sector INDEX`.
    package let part: String
    package let problem: String
  }

  package let record: InodeRecord
  /// The paths of the signers, from their certificates, by the digests of their certificate chains.
  package internal(set) var signers: [Digest32: TreePath] = [:]
  package internal(set) var signatureCount = 0
  package internal(set) var nodeCount: UInt64 = 0
  package internal(set) var sectorCount: UInt64 = 0
  package internal(set) var holeCount: UInt64 = 0
  /// At most ``findingCountMax``.
  package internal(set) var findings: [Finding] = []

  package static let findingCountMax = 100

  package init(record: InodeRecord) { self.record = record }

  package var isGood: Bool { self.findings.isEmpty }

  mutating func note(_ part: String, _ problem: String) {
    if self.findings.count < Self.findingCountMax { self.findings.append(Finding(part: part, problem: problem)) }
  }
}

/// Fetches and verifies all stored data of one file, trusting only the domain's root: the acceptance by the cluster,
/// the signatures of the record's parts, the integrity tree, and the digest of every encrypted sector.
package struct StoredFileVerifier: Sendable {
  let sectors: SectorClient
  private let verified: SigningCache

  /// Number of sectors that are checked together.
  private static let sectorsPerBatch: UInt64 = 4096
  private static let runsPerRequest = 64

  /// - Parameter sectors: the cluster that stores the files; nil for the cluster of the profile's first process.
  package init(_ client: Client, _ sectors: SectorClient? = nil) {
    self.init(client, sectors, SigningCache(root: client.core.profile.root))
  }

  /// - Parameter known: chains and signatures that were verified before, for other files.
  init(_ client: Client, _ sectors: SectorClient?, _ known: SigningCache) {
    self.sectors = sectors ?? client.sectors
    self.verified = known
  }

  /// Reads a record, and checks only its format.
  package func unverifiedRecord(of file: FileID) async throws -> InodeRecord {
    guard let record = try await self.unverifiedRecords(of: [file]).first ?? nil else {
      throw BlocktreeError(
        code: .notFound, reason: .notFound, message: "The inode does not exist.", metadata: ["file": "\(file)"])
    }
    return record
  }

  /// Reads the records of up to 256 inodes, as of one moment, in the requested order; nil for missing inodes. Checks
  /// only the format.
  func unverifiedRecords(of files: [FileID]) async throws -> [InodeRecord?] {
    try zip(files, try await self.sectors.readRecords(files)).map { file, message in
      guard message.version > 0 else { return nil }
      let record: InodeRecord
      do {
        record = try InodeRecord(message)
      } catch {
        throw BlocktreeError.damaged(file, "The record is malformed: \(error)")
      }
      guard FileID(record.fileID) == file else { throw BlocktreeError.malformedAnswer("file_id") }
      return record
    }
  }

  /// Verifies the signatures of a record, and that a member of the cluster accepted the record.
  ///
  /// - Throws: with the reason ``BlocktreeError/Reason/dataLoss`` if a check fails.
  func verify(_ record: InodeRecord) async throws { try await self.sectors.verify(record, cache: self.verified) }

  /// - Parameter progress: called with the number of bytes that were checked since its last call.
  package func verify(
    _ file: FileID, progress: (_ byteCount: UInt64) -> Void = { _ in }
  ) async throws -> VerificationReport {
    var report = VerificationReport(record: try await self.unverifiedRecord(of: file))
    let outcome: RecordVerifier.Outcome = try await self.sectors.examine(report.record, cache: self.verified)
    (report.signers, report.signatureCount) = (outcome.signers, outcome.signatureCount)
    for fault in outcome.faults { report.note(fault.part, fault.problem) }
    if report.record.content.part.sectorCount > 0 { try await self.verifyContent(file, &report, progress) }
    return report
  }

  // MARK: Content

  private func verifyContent(
    _ file: FileID, _ report: inout VerificationReport, _ progress: (UInt64) -> Void
  ) async throws {
    let content = report.record.content.part
    let version = report.record.version.rawValue
    var tree = IntegrityTree(content)
    var start: UInt64 = 0
    while start < content.sectorCount {
      let window = start..<min(start + Self.sectorsPerBatch, content.sectorCount)
      guard try await self.loadTreeNodes(window, of: file, version, into: &tree, &report) else { return }
      if let end = tree.endOfEmptySubtree(from: start) {
        report.holeCount += end - start
        progress((end - start) * UInt64(content.sectorSize))
        start = end
        continue
      }
      var leaves: [UInt64: Leaf] = [:]
      for sector in window {
        guard let leaf = try? tree.leaf(at: sector) else {
          report.note("sector \(sector)", "its leaf is malformed")
          continue
        }
        if leaf.isHole { report.holeCount += 1 } else { leaves[sector] = leaf }
      }
      try await self.checkSectors(leaves, of: file, version, content.sectorSize, &report)
      tree.forgetUnchangedNodes()
      start = window.upperBound
      progress(UInt64(window.count) * UInt64(content.sectorSize))
    }
  }

  /// Loads the tree nodes for some sectors. Returns false if one is wrong, because nothing below it can be checked.
  private func loadTreeNodes(
    _ sectors: Range<UInt64>, of file: FileID, _ version: UInt64, into tree: inout IntegrityTree,
    _ report: inout VerificationReport
  ) async throws -> Bool {
    while true {
      let missing = tree.missing(for: sectors)
      guard let level = missing.first?.level else { return true }
      let blocks = try await self.unverifiedBlocks(of: file, version, level: level, indexes: missing.map(\.index))
      for key in missing {
        do {
          try tree.insert(blocks[key.index] ?? [], at: key)
          report.nodeCount += 1
        } catch {
          let problem = blocks[key.index] == nil ? "it is missing" : "it is not the one that was signed"
          report.note("node \(key.level):\(key.index)", problem)
          return false
        }
      }
    }
  }

  private func checkSectors(
    _ leaves: [UInt64: Leaf], of file: FileID, _ version: UInt64, _ sectorSize: Int,
    _ report: inout VerificationReport
  ) async throws {
    // Keep only the digests, because this many of the largest sectors would take 256 MiB.
    let fetched = try await self.fetchUnverifiedBlocks(leaves.keys.sorted(), of: file, version, level: 0) { block in
      block.bytes.count == sectorSize ? Digest32(sha256: block.bytes) : Digest32.zero
    }
    for (sector, leaf) in leaves.sorted(by: { $0.key < $1.key }) {
      report.sectorCount += 1
      switch fetched.found[sector] {
      case leaf.digest: break
      case nil where fetched.damaged.contains(sector):
        report.note("sector \(sector)", "the node finds it damaged on its disk")
      case nil: report.note("sector \(sector)", "it is missing")
      default: report.note("sector \(sector)", "its bytes are not those that were signed")
      }
    }
  }

  private func unverifiedBlocks(
    of file: FileID, _ version: UInt64, level: Int, indexes: [UInt64]
  ) async throws -> [UInt64: [UInt8]] {
    try await self.fetchUnverifiedBlocks(indexes, of: file, version, level: level) { Array($0.bytes) }.found
  }

  private struct FetchedBlocks<Value: Sendable>: Sendable {
    var found: [UInt64: Value] = [:]
    /// Blocks that the process itself reports as damaged.
    var damaged: Set<UInt64> = []
  }

  /// Fetches blocks, and keeps the result of `value` for each. A block that is damaged at the process is skipped.
  private func fetchUnverifiedBlocks<Value: Sendable>(
    _ indexes: [UInt64], of file: FileID, _ version: UInt64, level: Int,
    _ value: @escaping @Sendable (Blocktree_V1_Block) -> Value
  ) async throws -> FetchedBlocks<Value> {
    let fetched = Mutex(FetchedBlocks<Value>())
    var wanted = indexes
    while !wanted.isEmpty {
      let runs = SectorRuns.of(wanted, level: level).prefix(Self.runsPerRequest)
      do {
        try await self.sectors.readSectors(file, version: version, runs: Array(runs)) { messages in
          for try await message in messages {
            for block in message.blocks where block.level == UInt32(level) {
              let kept = value(block)
              fetched.withLock { $0.found[block.index] = kept }
            }
          }
        }
        // Blocks that were requested but did not arrive are missing.
        let asked = runs.last.map { $0.start + UInt64($0.count) } ?? 0
        wanted = wanted.filter { $0 >= asked }
      } catch let error as BlocktreeError where error.reason == .dataLoss {
        guard let index = error.metadata["index"].flatMap({ UInt64($0) }), wanted.contains(index) else { throw error }
        let isTooMuch = fetched.withLock { fetched in
          fetched.damaged.insert(index)
          return fetched.damaged.count > VerificationReport.findingCountMax
        }
        if isTooMuch { throw error }
        let known = fetched.withLock { $0 }
        wanted = wanted.filter { known.found[$0] == nil && !known.damaged.contains($0) }
      }
    }
    return fetched.withLock { $0 }
  }
}

extension BlocktreeError {
  /// The data from the process differs from the signed data.
  package static func damaged(_ file: FileID, _ message: String, part: String = "record") -> BlocktreeError {
    BlocktreeError(
      code: .dataLoss, reason: .dataLoss, message: message, metadata: ["file": "\(file)", "part": part])
  }
}

/// Combines consecutive indexes into runs.
enum SectorRuns {
  static func of(_ indexes: [UInt64], level: Int) -> [Blocktree_V1_SectorRun] {
    var runs: [Blocktree_V1_SectorRun] = []
    for index in indexes {
      if let last = runs.last, last.start + UInt64(last.count) == index {
        runs[runs.count - 1].count += 1
      } else {
        var run = Blocktree_V1_SectorRun()
        run.level = UInt32(level)
        run.start = index
        run.count = 1
        runs.append(run)
      }
    }
    return runs
  }
}
