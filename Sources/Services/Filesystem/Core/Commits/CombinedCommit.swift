// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors

/// One or more small commits that have no inode and no operation in common, as one commit.
struct CombinedCommit: Sendable {
  private(set) var commit: Commit
  private var files: Set<FileID>
  private var operations: Set<OperationID>
  private var byteCount: Int

  private static let fileCountMax: Int = SectorLimits.commitRecordsMax / 4
  private static let byteCountMax: Int = SectorLimits.commitByteCountMax / 2

  /// Nil if the commit is large enough by itself, or has requirements that must not apply to other commits.
  init?(_ commit: Commit) {
    self.byteCount = commit.blockByteCount
    guard commit.requiredLocks.isEmpty, commit.chains.isEmpty, commit.removals.isEmpty || commit.failsOnOpenRemovals,
      commit.records.count < SectorLimits.operationsPerCommitMax, self.byteCount <= Self.byteCountMax / 4
    else { return nil }
    self.commit = commit
    self.files = Set(commit.records.map(\.fileID) + commit.conditions.map(\.fileID) + commit.removals)
    self.operations = Set(commit.operations.map(\.id))
  }

  /// Returns false, and adds nothing, if the commits overlap or are too large together.
  mutating func add(_ other: CombinedCommit) -> Bool {
    guard self.files.count + other.files.count <= Self.fileCountMax,
      self.operations.count + other.operations.count <= SectorLimits.operationsPerCommitMax,
      self.byteCount + other.byteCount <= Self.byteCountMax, self.files.isDisjoint(with: other.files),
      self.operations.isDisjoint(with: other.operations)
    else { return false }
    self.files.formUnion(other.files)
    self.operations.formUnion(other.operations)
    self.byteCount += other.byteCount
    self.commit.conditions += other.commit.conditions
    self.commit.records += other.commit.records
    self.commit.removals += other.commit.removals
    self.commit.operations += other.commit.operations
    for (file, blocks) in other.commit.blocks { self.commit.blocks[file] = blocks }
    if other.commit.failsOnOpenRemovals { self.commit.failsOnOpenRemovals = true }
    return true
  }

  /// Whether the outcome of a commit that contained this one is the outcome of this one, too. Otherwise nothing was
  /// changed, perhaps because of another part, and the caller must send this one alone.
  func isAnswered(by outcome: Result<CommitSuccess, SectorError>) -> Bool {
    switch outcome {
    case .success(.applied), .failure(.notLeader), .failure(.unreachable): true
    // The commit may have been applied.
    case .failure(.leadershipLost), .failure(.notServing), .failure(.internalFault): true
    case .failure(.conflict(let file, _)): self.files.contains(file)
    case .success(.repeated), .failure: false
    }
  }
}
