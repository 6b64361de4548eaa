// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import SwiftProtobuf

/// Conditions and changes below one directory, which ``commit()`` applies in one atomic step: all changes, or none.
///
/// ```swift
/// var release = client.transaction(in: "/app")
/// release.requireLock("deploy.lock", token: token)
/// release.write(settings, to: "settings")
/// release.rename("staged", to: "program")
/// try await release.commit()
/// ```
///
/// Paths are below the directory, as for ``FileOperations/readFiles(_:in:)``. A transaction takes 32 changes with 1 MiB
/// together, and 64 conditions. Each file that it has read counts as one: the file must be unchanged, or still absent.
/// ``Client/transact(in:_:)`` retries after such conflicts.
public struct FileTransaction: Sendable {
  private let operations: any FileOperations
  private let directory: String
  /// One check for each path that was read.
  private var reads: [Blocktree_V1_Check] = []
  private var checks: [Blocktree_V1_Check] = []
  private var steps: [Blocktree_V1_Step] = []
  /// Set once a file that was read has certainly changed. The transaction then cannot commit.
  private(set) var conflict: BlocktreeError?

  fileprivate init(_ operations: any FileOperations, in directory: String) {
    (self.operations, self.directory) = (operations, directory)
  }

  // MARK: Reads

  /// Reads one file, as ``readFiles(_:)`` does.
  ///
  /// - Throws: with the reason ``BlocktreeError/Reason/notFound`` if the file does not exist.
  public mutating func read(_ path: String) async throws -> FileContent {
    if let file = try await self.readFiles([path])[path] { return file }
    throw BlocktreeError(code: .notFound, reason: .notFound, message: "The file does not exist.")
      .naming(path, in: self.directory)
  }

  /// Reads files, and requires that they stay unchanged. All reads of a transaction see the same moment. For that, each
  /// one reads the earlier files again, so read several files in one call.
  ///
  /// - Parameter paths: nil for all regular files in the directory, whose names must then stay unchanged, too.
  /// - Throws: with the reason ``BlocktreeError/Reason/fileChanged`` if a file of an earlier read has changed.
  public mutating func readFiles(_ paths: [String]? = nil) async throws -> FileSnapshot {
    try self.refuseReadOfOwnChange(paths)
    guard let paths else { return try await self.readDirectory() }
    let earlier: [String] = self.reads.map(\.path).filter { !paths.contains(where: $0.hasSameBytes) }
    var snapshot: FileSnapshot = try await self.readAndRecord(paths + earlier)
    snapshot.files.removeAll { earlier.contains(where: $0.path.hasSameBytes) }
    return snapshot
  }

  private mutating func readDirectory() async throws -> FileSnapshot {
    let hasEarlierReads: Bool = !self.reads.isEmpty
    let snapshot: FileSnapshot = try await self.operations.readFiles(in: self.directory)
    guard let token = snapshot.directoryToken else {
      throw BlocktreeError(
        code: .permissionDenied, reason: .permissionDenied,
        message: "\(self.directory): The directory hides names from the caller; read its files by name.")
    }
    try self.record(".", token: token)
    // An append does not change the directory's token.
    for file in snapshot.files { try self.record(file.path, token: file.token) }
    if hasEarlierReads { _ = try await self.readAndRecord(self.reads.map(\.path)) }
    return snapshot
  }

  private mutating func readAndRecord(_ paths: [String]) async throws -> FileSnapshot {
    let snapshot: FileSnapshot = try await self.operations.readFiles(paths, in: self.directory)
    for path in paths { try self.record(path, token: snapshot[path]?.token) }
    return snapshot
  }

  /// - Parameter token: nil for an absent file.
  private mutating func record(_ path: String, token: String?) throws(BlocktreeError) {
    let condition: Blocktree_V1_Check.OneOf_Condition = token.map { .contentToken($0) } ?? .exists(false)
    guard let earlier = self.reads.first(where: { $0.path.hasSameBytes(as: path) }) else {
      return self.reads.append(.with { ($0.path, $0.condition) = (path, condition) })
    }
    guard earlier.condition != condition else { return }
    let error: BlocktreeError = BlocktreeError(
      code: .failedPrecondition, reason: .fileChanged, message: "The file has changed since the transaction read it."
    ).naming(path, in: self.directory)
    self.conflict = error
    throw error
  }

  /// Such a read would return the content from before the change.
  private func refuseReadOfOwnChange(_ paths: [String]?) throws(BlocktreeError) {
    let changed: [String] = self.steps.flatMap { [$0.path, $0.renameTo] }.filter { !$0.isEmpty }
    guard let path = changed.first(where: { paths?.contains(where: $0.hasSameBytes) ?? true }) else { return }
    throw .invalid("A transaction cannot read its own changes; read first.", field: "paths")
      .naming(path, in: self.directory)
  }

  // MARK: Conditions

  /// Requires a ``FileContent/token``, or for `.` a ``FileSnapshot/directoryToken``. Otherwise the commit fails with
  /// ``BlocktreeError/Reason/fileChanged``.
  public mutating func requireUnchanged(_ path: String, token: String) { self.require(path, .contentToken(token)) }

  /// Requires that a name exists. Otherwise the commit fails with ``BlocktreeError/Reason/notFound``.
  public mutating func requireExists(_ path: String) { self.require(path, .exists(true)) }

  /// Requires that a name does not exist. Otherwise the commit fails with ``BlocktreeError/Reason/alreadyExists``.
  public mutating func requireAbsent(_ path: String) { self.require(path, .exists(false)) }

  /// Requires that a file still has the exclusive lock for which ``Client/withLockedFile(_:_:creating:patience:_:)``
  /// gave this token. Otherwise the commit fails with ``BlocktreeError/Reason/fenced``.
  public mutating func requireLock(_ path: String, token: UInt64) { self.require(path, .lockToken(token)) }

  private mutating func require(_ path: String, _ condition: Blocktree_V1_Check.OneOf_Condition) {
    self.checks.append(.with { ($0.path, $0.condition) = (path, condition) })
  }

  // MARK: Changes

  /// Creates or replaces a file.
  ///
  /// - Parameter mode: the mode of a new file. A replaced file keeps its permissions.
  public mutating func write(_ bytes: [UInt8], to path: String, mode: FileMode = 0o644) {
    self.add(path, .write(Data(bytes)), mode: mode)
  }

  /// Removes a file, symbolic link or empty directory.
  public mutating func remove(_ path: String) { self.add(path, .remove(true)) }

  /// Renames a file, and replaces a file at the new path.
  public mutating func rename(_ path: String, to newPath: String) { self.add(path, .renameTo(newPath)) }

  /// Creates a directory. The other changes of this transaction cannot use it.
  public mutating func makeDirectory(_ path: String, mode: FileMode = 0o755) {
    self.add(path, .makeDirectory(true), mode: mode)
  }

  private mutating func add(_ path: String, _ change: Blocktree_V1_Step.OneOf_Change, mode: FileMode? = nil) {
    var step: Blocktree_V1_Step = .with { ($0.path, $0.change) = (path, change) }
    if let mode { step.mode = UInt32(mode.rawValue) }
    self.steps.append(step)
  }

  // MARK: Committing

  /// Checks the conditions, and makes the changes. Sends nothing if the transaction has only read.
  ///
  /// - Returns: for each change, the content token of its file; empty for a removal. If the first response was lost,
  ///   the tokens match no file.
  /// - Throws: an error about one condition or change names its path, and has its index in the metadata `check` or
  ///   `step`. The conditions of reads come first.
  @discardableResult
  public func commit() async throws -> [String] {
    if let conflict { throw conflict }
    if self.steps.isEmpty, self.checks.isEmpty { return [] }
    var request: Blocktree_V1_TransactRequest = .init()
    request.directory = try self.operations.treePath(self.directory)
    (request.checks, request.steps) = (self.reads + self.checks, self.steps)
    let response: FileResponse
    do { response = try await self.operations.perform(FileRequest(call: request)) } catch let error as BlocktreeError {
      let path: String? = error.item("check", of: request.checks)?.path ?? error.item("step", of: self.steps)?.path
      throw error.naming(path, in: self.directory)
    }
    guard case .transacted(let done) = response.result, done.contentTokens.count == self.steps.count else {
      throw BlocktreeError.malformedAnswer("content_tokens")
    }
    return done.contentTokens
  }

  /// Commits, and sets ``conflict`` if that has certainly failed because the reads are outdated.
  mutating func commitNotingConflict() async throws {
    do { try await self.commit() } catch let error as BlocktreeError where !error.mayBeDone && error.reason != .fenced {
      if error.item("check", of: self.reads) != nil, [.fileChanged, .alreadyExists, .notFound].contains(error.reason) {
        self.conflict = error
      } else if !self.reads.isEmpty, error.metadata["check"] != nil || error.metadata["step"] != nil {
        // The node can refuse a step before it evaluates the checks, such as the removal of a file that is gone.
        _ = try? await self.readAndRecord(self.reads.map(\.path))
      }
      throw error
    }
  }
}

extension FileOperations {
  /// Begins a transaction below a directory, which can be a symbolic link. Nothing is sent or locked.
  public func transaction(in directory: String) -> FileTransaction { FileTransaction(self, in: directory) }
}

extension Client {
  /// The first and the last limit of the random pause after a conflict. The limit doubles each time.
  private static let conflictPauses: ClosedRange<Duration> = .milliseconds(4)...(.milliseconds(250))

  /// Runs `body`, and commits its transaction. Begins again if another client has changed a file that `body` has read.
  ///
  /// ```swift
  /// try await client.permanent.transact(in: "/queue") { queue in
  ///   let job = try await queue.read("next")
  ///   queue.remove("next")
  ///   queue.write(job.bytes, to: "running")
  /// }
  /// ```
  ///
  /// `body` can run several times, so it must have no other effects, and must not commit. Its own errors, its failed
  /// conditions, and errors with ``BlocktreeError/mayBeDone`` go to the caller. After ``timeout``, the last conflict
  /// does.
  public func transact<Result>(
    in directory: String, _ body: (inout FileTransaction) async throws -> Result
  ) async throws -> Result {
    let deadline: ContinuousClock.Instant? = self.timeout.map { .now + $0 }
    var pauseMax: Duration = Self.conflictPauses.lowerBound
    while true {
      var transaction: FileTransaction = self.transaction(in: directory)
      do {
        let result: Result = try await body(&transaction)
        try await transaction.commitNotingConflict()
        return result
      } catch {
        guard let conflict = transaction.conflict else { throw error }
        if let deadline, deadline <= .now { throw conflict }
      }
      try await Task.sleep(for: pauseMax * Double.random(in: 0...1))
      pauseMax = min(pauseMax * 2, Self.conflictPauses.upperBound)
    }
  }
}
