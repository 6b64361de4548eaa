// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

/// The only way to write: conditions, records, and the sectors and tree nodes that belong to them, all in one
/// generation. A commit is atomic.
package struct Commit: Sendable {
  /// Required versions of inodes, in addition to those that `records` imply. Version 0 means that the inode must not
  /// exist.
  package var conditions: [Condition] = []
  /// The records to store. Each has the present version plus one.
  package var records: [InodeRecord] = []
  /// Sealed sectors and tree nodes of the inodes in `records`.
  package var blocks: [FileID: Blocks] = [:]
  /// Inodes to remove, with all their data.
  package var removals: [FileID] = []
  /// Certificate chains of signers, needed to verify the records later. The committer's own may be omitted.
  package var chains: [CertificateChain] = []
  /// Locks that must be held when the commit takes effect.
  package var requiredLocks: [RequiredLock] = []
  /// Whether to refuse the commit if a client has a file among `removals` open.
  package var failsOnOpenRemovals = false
  /// The operations that this commit completes. A retry of one of them gets the stored answer and is not applied again.
  package var operations: [Operation] = []
  /// Whether a filesystem service commits these operations on behalf of other callers. Only such a service may set
  /// this.
  package var isForOtherCallers = false
  /// The holder of leases that has requested all changes of names in this commit, and needs no recall for them. It is
  /// not sent to other processes.
  package var leaseHolder: LeaseHolderID?

  package init() {}

  package struct Condition: Hashable, Sendable {
    package let fileID: FileID
    package let version: Version
    /// The acceptance digest that the record must have; nil for any.
    package let acceptanceDigest: Digest32?

    package init(_ fileID: FileID, _ version: Version, acceptanceDigest: Digest32? = nil) {
      self.fileID = fileID
      self.version = version
      self.acceptanceDigest = acceptanceDigest
    }
  }

  package struct Operation: Hashable, Sendable {
    package let id: OperationID
    /// The answer for retries; at most 64 bytes.
    package let result: [UInt8]
    /// Identifies the request; at most 64 bytes, empty if it is unknown.
    package let requestDigest: [UInt8]
    /// Not sent to other processes.
    let forgottenFiles: ForgottenFiles?

    package init(id: OperationID, result: [UInt8], requestDigest: [UInt8] = [], forgottenFiles: ForgottenFiles? = nil) {
      self.id = id
      self.result = result
      self.requestDigest = requestDigest
      self.forgottenFiles = forgottenFiles
    }
  }

  /// Sealed sectors and changed tree nodes of one inode.
  package struct Blocks: Sendable {
    package var runs: [SealedSectors] = []
    package var nodes: [TreeNodePosition: [UInt8]] = [:]

    package init() {}

    package var byteCount: Int {
      self.runs.reduce(self.nodes.count * TreeShape.nodeByteCount) { $0 + $1.ciphertext.count }
    }
  }

  /// Identifies the changes of this commit. It needs no key, because the sector service knows them. The records cover
  /// their blocks.
  var changesDigest: [UInt8] {
    var digest = RunningDigest()
    for record in self.records { digest.update(record.acceptanceDigest) }
    for file in self.removals { withUnsafeBytes(of: file.inode.rawValue.bigEndian) { digest.update($0) } }
    return digest.digest.bytes
  }

  /// Throws `operationReused` if a stored result belongs to other changes. A filesystem service checks the operations
  /// of its callers itself, because only it has the key of their digests.
  func requireRetry(of stored: [UInt8]) throws(SectorError) {
    let digest = StoredResult(bytes: stored).requestDigest
    guard self.isForOtherCallers || digest.isEmpty || digest == self.changesDigest else { throw .operationReused }
  }

  /// Whether this commit builds on a refused one: it has a record with a later version than the one in
  /// `refusedVersions`.
  func isBuilt(on refusedVersions: [FileID: Version]) -> Bool {
    !refusedVersions.isEmpty
      && self.records.contains { record in refusedVersions[record.fileID].map { $0 < record.version } ?? false }
  }

  /// Adds the versions that this refused commit would have created.
  func noteRefusal(in refusedVersions: inout [FileID: Version]) {
    for record in self.records {
      refusedVersions[record.fileID] = min(refusedVersions[record.fileID] ?? record.version, record.version)
    }
  }

  /// The limit of ``blockByteCount``.
  func blockByteCountMax(isFromFilesystem: Bool) -> Int {
    isFromFilesystem && self.records.count == 1 && self.conditions.count <= 1 && self.removals.isEmpty
      && self.chains.isEmpty ? SectorLimits.largeCommitByteCountMax : SectorLimits.commitByteCountMax
  }

  /// Bytes of sectors and tree nodes.
  package var blockByteCount: Int {
    self.blocks.values.reduce(0) { $0 + $1.byteCount }
  }
}

package enum CommitSuccess: Sendable {
  case applied(CommitReceipt)
  /// The operation had been applied before. Contains the bytes of its ``StoredResult``.
  case repeated([UInt8])
}

/// The cluster's confirmation of a durable commit.
package struct CommitReceipt: Sendable {
  /// The stored records with their acceptances, in the order of the commit.
  package let records: [InodeRecord]
  /// The position in the cluster's log.
  package let logIndex: UInt64
  /// The members that had the commit on disk when it was acknowledged.
  package let confirmingMembers: [TreePath]
  /// SHA-256 of the concatenated acceptance digests of the records.
  package let acceptancesDigest: Digest32

  package init(records: [InodeRecord], logIndex: UInt64, members: [TreePath], acceptancesDigest: Digest32) {
    self.records = records
    self.logIndex = logIndex
    self.confirmingMembers = members
    self.acceptancesDigest = acceptancesDigest
  }

  /// The digest that the leader signs to state that these members had the commit at this index on disk.
  package var digest: Digest32 {
    var bytes = Array("blocktree/receipt/v1".utf8)
    withUnsafeBytes(of: self.logIndex.bigEndian) { bytes.append(contentsOf: $0) }
    for (number, member) in self.confirmingMembers.enumerated() {
      if number > 0 { bytes.append(0) }
      bytes.append(contentsOf: member.bytes)
    }
    bytes.append(0)
    bytes.append(contentsOf: self.acceptancesDigest.bytes)
    return Digest32(sha256: bytes)
  }
}

/// Limits for calls to the sector service.
package enum SectorLimits {
  /// The most bytes of sectors and tree nodes in a commit.
  package static let commitByteCountMax = 4 << 20
  /// The most such bytes if a filesystem service changes a single inode. The rest of that log entry takes less than 256
  /// KiB, so it fits into one append.
  package static let largeCommitByteCountMax: Int = (8 << 20) - (256 << 10)
  /// The most records in a commit. Removals have the same limit.
  package static let commitRecordsMax = 1_024
  /// The most conditions in a commit. A filesystem service needs one for each directory that it brings into a share.
  static func conditionsMax(isFromFilesystem: Bool) -> Int { isFromFilesystem ? 20_480 : Self.commitRecordsMax }
  /// The most records in one read.
  package static let readRecordsMax = 256
  /// The most bytes of records in one read of more than one record.
  package static let readRecordsByteCountMax = 4 << 20
  /// The most runs of consecutive sectors in one read.
  package static let sectorRunsPerReadMax = 64
  /// The most sectors in one read.
  package static let readSectorsMax = 65_536
  /// Bytes in one message of a streamed read.
  package static let messageByteCount = 128 << 10
  /// The most bytes that one operation of a session stream may read.
  package static let operationReadByteCountMax = 1 << 20
  /// The most operations in one message of a session stream, and also the most operations in flight on one stream.
  package static let sessionInFlightOperationsMax = 256
  /// The most bytes of requests in flight on a session stream.
  package static let sessionInFlightByteCountMax = 4 << 20
  /// The most certificate chains in one read or commit.
  package static let chainsMax = 64
  /// The most inode numbers in one allocation.
  package static let inodeAllocationMax: UInt32 = 65_536
  /// The most credential files directly in a delegated directory. The directory's own cluster keeps copies of them.
  package static let memberCredentialsMax = 512
  /// The most bytes that the credential files directly in a delegated directory may have together.
  package static let memberCredentialsByteCountMax = 2 << 20
  /// Bytes of the claim with which a process obtains a generation.
  package static let generationClaimByteCount = 16
  /// The most generations that one process may claim.
  package static let generationsPerProcessMax: UInt64 = 64
  /// The most operations of its callers that a filesystem service may complete with one commit request.
  package static let operationsPerCommitMax = 64
  /// The most bytes of the result that a commit request stores for each operation of a filesystem service's callers.
  package static let operationResultByteCountMax = 64
  /// The most ancestors to follow when checking whether one inode is below another.
  package static let ancestorsMax = 1_024
}
