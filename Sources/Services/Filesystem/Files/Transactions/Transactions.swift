// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Trust

/// Performs transactions. Each is one request in a batch, and so part of one commit.
struct Transactions: Sendable {
  /// The findings of a request's last attempt.
  private final class Findings: Sendable {
    let tokens: Mutex<[ContentToken?]> = Mutex([])
    /// The file at the path of each check.
    let checkedFiles: Mutex<[FileID?]> = Mutex([])
  }

  /// The estimate for a condition, which limits their number in a commit.
  private static let checkByteCount: Int = 256

  let uploads: Uploads
  let renames: Renames
  private var core: Filesystem { self.uploads.core }

  /// - Returns: the content token of each step's file; nil for a removal.
  func perform(_ transaction: Transaction, _ request: OperationContext) async throws(FilesystemError)
    -> [ContentToken?]
  {
    _ = try request.writingPrincipal()
    var generation: Generation = self.core.sectors.generation
    do throws(FilesystemError) {
      return try await self.core.retryingPathLookup { () throws(FilesystemError) -> [ContentToken?]? in
        let base: BaseDirectory = try await BaseDirectory(
          transaction.directory, holding: transaction.paths, rotating: .ofDirectories, for: request.caller,
          in: self.core)
        generation = base.top.state.fileID.generation
        return try await self.core.nilIfRemoved([base.top.state]) { () throws(FilesystemError) in
          try await self.commit(transaction, in: base, request)
        }
      }
    } catch {
      // An earlier attempt may be the very change that makes this one fail.
      guard error.concernsOnePath, try await self.core.results.find(request.identifiedOperation, in: generation) != nil
      else { throw error }
      return Self.tokens(ofRepeated: transaction)
    }
  }

  /// A stored result has no room for the tokens. An empty one would disable the check of a later write.
  private static func tokens(ofRepeated transaction: Transaction) -> [ContentToken?] {
    transaction.steps.map { if case .remove = $0.change { nil } else { .random() } }
  }

  private func commit(_ transaction: Transaction, in base: BaseDirectory, _ request: OperationContext)
    async throws(FilesystemError) -> [ContentToken?]
  {
    var steps: [PlannedStep] = []
    for step in transaction.steps { steps.append(try await PlannedStep(step, in: base, self.uploads, request)) }
    let findings: Findings = Findings()
    let sectorSize: Int = self.core.sectors.sectorSize
    let directories: [InodeState] = base.states + steps.compactMap(\.removedDirectory)
    let byteCount: Int =
      transaction.steps.reduce(0) { $0 + $1.byteCount + 2 * sectorSize }
      + (transaction.checks.count + directories.count) * Self.checkByteCount
    let change: DirectoryChangeRequest = DirectoryChangeRequest(
      operation: request.identifiedOperation, estimatedByteCount: byteCount, droppable: request.droppable,
      openedDirectories: directories
    ) { [steps] edit throws(FilesystemError) in
      edit.caller = request.caller
      try await self.apply(transaction, steps, in: base, findings, &edit)
      return nil
    }
    do throws(FilesystemError) {
      let result: DirectoryChangeResult = try await Displacement.runTogether(steps.compactMap(\.displacement)) {
        () throws(FilesystemError) in
        try await self.core.commitTransaction(in: base.top.state, change, by: request.caller.path)
      }
      guard case .performed = result else { return Self.tokens(ofRepeated: transaction) }
      return findings.tokens.withLock { $0 }
    } catch {
      guard case .sector(.fenced(_, let file)) = error else { throw error }
      let files: [FileID?] = findings.checkedFiles.withLock { $0 }
      let index: Int? = zip(transaction.checks, files).map(\.self).firstIndex { check, checked in
        if case .locked = check.condition { checked == file } else { false }
      }
      throw index.map { .refused(.check($0), error) } ?? error
    }
  }

  private func apply(
    _ transaction: Transaction, _ steps: [PlannedStep], in base: BaseDirectory, _ findings: Findings, _ edit: inout Edit
  ) async throws(FilesystemError) {
    try await base.open(in: &edit)
    var checked: [DirectoryEntry?] = []
    for (index, check) in transaction.checks.enumerated() {
      try await base.about(.check(index)) { () throws(FilesystemError) in
        checked.append(try await base.entry(at: check.path, &edit))
      }
    }
    findings.checkedFiles.withLock { $0 = checked.map { $0?.fileID } }
    var changed: [[DirectoryEntry?]] = Array(repeating: [], count: steps.count)
    for (index, step) in transaction.steps.enumerated() {
      try await base.about(.step(index)) { () throws(FilesystemError) in
        for path in step.paths { changed[index].append(try await base.entry(at: path, &edit)) }
      }
    }
    for (index, (check, entry)) in zip(transaction.checks, checked).enumerated() {
      do throws(FilesystemError) { try await check.require(of: entry, &edit) } catch {
        guard error.concernsOnePath else { throw error }
        // A caller that lacks a permission must hear that, instead of retrying. The failure undoes these steps.
        do throws(FilesystemError) { _ = try await self.apply(steps, to: changed, &edit) } catch {
          if case .refused(_, .permissionDenied) = error { throw error }
        }
        throw .refused(.check(index), error)
      }
    }
    let tokens: [ContentToken?] = try await self.apply(steps, to: changed, &edit)
    // Versions from before a delegation can belong to another cluster.
    guard !edit.spansClusters else { throw .crossGeneration }
    if steps.contains(where: \.addsInode) { edit.roomRequest = RoomRequest(writer: edit.caller.path, reach: .allItems) }
    findings.tokens.withLock { $0 = tokens }
  }

  private func apply(_ steps: [PlannedStep], to entries: [[DirectoryEntry?]], _ edit: inout Edit)
    async throws(FilesystemError) -> [ContentToken?]
  {
    var files: Set<FileID> = []
    for (index, entries) in entries.enumerated() {
      for case let entry? in entries {
        guard files.insert(entry.fileID).inserted else { throw .refused(.step(index), .stepsOverlap) }
        // An edit cannot change an inode and then delete it, so an earlier request must be committed first.
        guard edit.drafts[entry.fileID] == nil, !edit.changedDirectories.contains(entry.fileID) else {
          throw .contended
        }
      }
    }
    var tokens: [ContentToken?] = []
    for (index, step) in steps.enumerated() {
      do throws(FilesystemError) {
        let file: FileID? = try await step.apply(to: entries[index], self.renames, &edit)
        tokens.append(file.flatMap { edit.knownDraft($0)?.currentContent?.token })
      } catch {
        throw error.about(.step(index))
      }
    }
    return tokens
  }
}
