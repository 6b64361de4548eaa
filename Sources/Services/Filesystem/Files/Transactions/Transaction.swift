// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Conditions, and changes that are made together if all conditions hold.
struct Transaction: Sendable {
  struct Check: Sendable {
    enum Condition: Sendable {
      case unchanged(ExpectedFile)
      case exists(Bool)
      case locked(token: UInt64)
    }

    let path: RelativePath
    let condition: Condition
  }

  struct Step: Sendable {
    enum Change: Sendable {
      case write([UInt8], Mode)
      case remove
      case rename(to: RelativePath)
      case makeDirectory(Mode)
    }

    let path: RelativePath
    let change: Change

    /// The names that the step changes.
    var paths: [RelativePath] {
      if case .rename(let target) = self.change { [self.path, target] } else { [self.path] }
    }
    var byteCount: Int { if case .write(let data, _) = self.change { data.count } else { 0 } }
  }

  static let checkCountMax: Int = 64
  static let stepCountMax: Int = 32
  static let byteCountMax: Int = 1 << 20

  let directory: TreePath
  let checks: [Check]
  let steps: [Step]

  /// Refuses steps that one commit cannot make.
  init(in directory: TreePath, checks: [Check], steps: [Step]) throws(FilesystemError) {
    (self.directory, self.checks, self.steps) = (directory, checks, steps)
    // Without a change, there would be no commit to check the conditions.
    guard !steps.isEmpty else { throw .invalid(field: "steps") }
    let byteCount: Int = steps.reduce(0) { $0 + $1.byteCount }
    guard byteCount <= Self.byteCountMax else { throw .tooLarge("data", limit: Self.byteCountMax, found: byteCount) }
    let lockCount: Int = checks.count { if case .locked = $0.condition { true } else { false } }
    guard lockCount <= LockLimits.requiredLocksPerCommitMax else {
      throw .tooLarge("lock_token", limit: LockLimits.requiredLocksPerCommitMax, found: lockCount)
    }
    let paths: [RelativePath] = steps.flatMap(\.paths)
    var changed: Set<RelativePath> = []
    for (index, step) in steps.enumerated() {
      guard step.paths.allSatisfy({ $0.name != nil }) else { throw .refused(.step(index), .invalid(field: "path")) }
      guard step.paths.allSatisfy({ changed.insert($0).inserted }) else { throw .refused(.step(index), .stepsOverlap) }
      if case .remove = step.change, paths.contains(where: step.path.isAncestor) {
        throw .refused(.step(index), .stepsOverlap)
      }
    }
  }

  var paths: [RelativePath] { self.checks.map(\.path) + self.steps.flatMap(\.paths) }
}

extension Transaction.Check {
  /// Requires the condition now, after the edit's earlier requests, and at the commit. The check's directory must be a
  /// condition of the commit already.
  func require(of entry: DirectoryEntry?, _ edit: inout Edit) async throws(FilesystemError) {
    switch self.condition {
    case .exists(let exists):
      guard exists == (entry != nil) else { throw exists ? .notFound : .alreadyExists }
    case .unchanged(let expected):
      // A directory gets its new token only when the edit is sealed.
      guard let file = entry?.fileID, !edit.changedDirectories.contains(file) else { throw .fileChanged }
      let draft: Edit.RecordDraft = try await edit.draft(file)
      try expected.requireUnchanged(file, stored: draft.old, lastChange: draft.currentContent?.plainVersion ?? .absent)
      _ = try await edit.requireUnchanged(file)
    case .locked(let token):
      guard let entry, entry.type == .file, try await edit.draft(entry.fileID).old != nil else {
        throw .sector(.fenced(current: 0))
      }
      let lock: RequiredLock = RequiredLock(entry.fileID, holder: nil, token: token)
      if edit.requiredLocks.contains(lock) { return }
      // The earlier requests of the batch must be committed first.
      guard edit.requiredLocks.count < LockLimits.requiredLocksPerCommitMax else { throw .contended }
      edit.requiredLocks.append(lock)
    }
  }
}
