// SPDX-License-Identifier: Apache-2.0

import Actors
import Inodes
import Sectors
import Support
import Trust

@testable import Filesystem

/// Lets a test reach each feature through the core.
extension Filesystem {
  var parts: FilesystemParts {
    guard let state = self.hooks as? FeatureState else { preconditionFailure("not made by FilesystemParts") }
    return FilesystemParts(core: self, state: state)
  }
  /// Nil in a gateway.
  var member: SectorCluster? { self.role.replica(of: self.sectors.generation) }
  var tasks: TaskTable { self.parts.tasks.table }
  var watches: WatchTable { self.parts.watches.table }
  var drains: SequentialDrains { self.parts.drains.queue }
  var trashKeeper: TrashKeeper { self.parts.trashKeeper }
  var trashLedger: TrashLedger { self.parts.trashLedger }
  var trash: Trash { self.parts.trash }

  func beginTask(
    _ kind: TaskRecord.Kind, _ path: TreePath, _ file: FileID, for reason: TaskReason = .cluster,
    withdrawing holder: TaskRecord.RevokedPrincipal? = nil, from generation: Generation? = nil
  ) async throws(FilesystemError) -> TaskProgress {
    try await self.parts.tasks.beginTask(kind, path, file, for: reason, withdrawing: holder, from: generation)
  }

  func cancel(_ progress: TaskProgress) async throws(FilesystemError) {
    try await self.parts.tasks.cancel(progress)
  }

  func unfinishedTasks() -> [TaskProgress] {
    self.parts.tasks.unfinishedTasks()
  }

  func tasks(at path: TreePath, for caller: CallerIdentity) async throws(FilesystemError) -> [TaskProgress] {
    try await self.parts.tasks.tasks(at: path, for: caller)
  }

  func withRekeyTask<Result>(
    for file: FileID, at path: TreePath, _ reason: TaskReason, _ change: () async throws(FilesystemError) -> Result
  ) async throws(FilesystemError) -> (Result, TaskProgress) {
    try await self.parts.keys.withRekeyTask(for: file, at: path, reason, change)
  }

  func rekey(_ task: TaskRecord, _ progress: TaskProgress) async throws(FilesystemError) -> String {
    try await self.parts.keys.rekey(task, progress)
  }

  func resealPiece(
    of state: InodeState, from index: UInt64, byteCountMax: Int
  ) async throws(FilesystemError) -> KeyRotation.ResealResult {
    try await self.parts.keys.resealPiece(of: state, from: index, byteCountMax: byteCountMax)
  }

  func revokeReadcaps(_ holder: TaskRecord.RevokedPrincipal, from file: FileID) async throws(FilesystemError) {
    try await self.parts.keys.revokeReadcaps(holder, from: file)
  }

  func grantPermission(
    _ path: TreePath, to subject: AccessEntry.Subject, _ permission: Permission, withKey: Bool,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.parts.grants.grantPermission(path, to: subject, permission, withKey: withKey, request)
  }

  func revoke(
    _ path: TreePath, from subject: AccessEntry.Subject, _ request: OperationContext
  ) async throws(FilesystemError) -> (info: FileInfo, task: TaskProgress?) {
    try await self.parts.grants.revoke(path, from: subject, request)
  }

  func rekey(
    _ path: TreePath, _ request: OperationContext
  ) async throws(FilesystemError) -> (info: FileInfo, task: TaskProgress) {
    try await self.parts.grants.rekey(path, request)
  }

  func cutOff(
    _ path: TreePath, _ isCutOff: Bool, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.parts.grants.cutOff(path, isCutOff, request)
  }

  func addCredential(
    _ bytes: [UInt8], _ request: OperationContext, refusesFormerPath: Bool = false, mustBeNew: Bool = false
  ) async throws(FilesystemError) -> JoinData {
    try await self.parts.credentials.addCredential(
      bytes, request, refusesFormerPath: refusesFormerPath, mustBeNew: mustBeNew)
  }

  func checkDrain(
    _ path: TreePath, for caller: CallerIdentity
  ) async throws(FilesystemError) -> (path: TreePath, file: FileID, generation: Generation) {
    try await self.parts.drains.checkDrain(path, for: caller)
  }

  func drain(
    _ path: TreePath, _ file: FileID, from generation: Generation?, _ progress: TaskProgress
  ) async throws(FilesystemError) -> String {
    try await self.parts.drains.drain(path, file, from: generation, progress)
  }

  func cancelDrain(_ path: TreePath, _ file: FileID) async throws(FilesystemError) {
    try await self.parts.drains.cancelDrain(path, file)
  }

  func beginDrain(_ path: TreePath, for caller: CallerIdentity) async throws(FilesystemError) -> TaskProgress {
    try await self.parts.drains.beginDrain(path, for: caller)
  }

  func cancelDrain(_ path: TreePath, for caller: CallerIdentity) async throws(FilesystemError) -> TaskProgress {
    try await self.parts.drains.cancelDrain(path, for: caller)
  }

  func runTasks() async {
    await self.parts.taskRunner.runTasks(JobMonitor())
  }

  func runDueTasks(from first: TaskProgress) async {
    await self.parts.taskRunner.runDueTasks(from: first)
  }

  func watch(
    _ request: WatchRequest, for caller: CallerIdentity, confirm: @Sendable () throws -> Void = {},
    report: (WatchReport) async throws -> Void
  ) async throws {
    try await self.parts.watches.watch(request, for: caller, confirm: confirm, report: report)
  }

  func removeAbandonedUploads(olderThan nanoseconds: Int64) async throws(FilesystemError) -> Int {
    try await self.parts.collector.removeAbandonedUploads(olderThan: nanoseconds)
  }

  func cleanUpMarkedInodes(
    _ round: inout MarkedInodeScan, stepsOlderThan steps: Int64?, uploadsOlderThan uploads: Int64?
  ) async throws(FilesystemError) -> (settled: Int, removed: Int) {
    try await self.parts.collector.cleanUpMarkedInodes(&round, stepsOlderThan: steps, uploadsOlderThan: uploads)
  }

  func file(_ path: some FileReferenceConvertible, for caller: CallerIdentity) async throws(FilesystemError)
    -> FoundFile
  {
    try await self.parts.handles.file(path, for: caller)
  }

  func file(reopenedBy proof: OpeningProof) async throws(FilesystemError) -> FoundFile {
    try await self.parts.handles.file(reopenedBy: proof)
  }

  func keepOpen(_ opened: [OpenInode], in generation: Generation) async throws(FilesystemError) {
    try await self.parts.handles.keepOpen(opened, in: generation)
  }

  func releaseHandle(of open: OpenInode) async {
    await self.parts.handles.releaseHandle(of: open)
  }

  func changeLock(_ request: LockRequest, on file: FileID) async throws(FilesystemError) -> SuccessfulLockChange {
    try await self.parts.handles.changeLock(request, on: file)
  }

  func conflictingLock(against request: LockRequest, on file: FileID) async throws(FilesystemError) -> ConflictingLock?
  {
    try await self.parts.handles.conflictingLock(against: request, on: file)
  }

  func beginUpload(
    _ path: some FileReferenceConvertible, mode: Mode, unix: UnixAttributes? = nil, mustBeNew: Bool,
    takesName: Bool = false,
    replaced: ExpectedFile? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> Upload {
    try await self.parts.uploads.beginUpload(
      path, mode: mode, unix: unix, mustBeNew: mustBeNew, takesName: takesName, replaced: replaced, request)
  }

  func makeFile(
    _ path: some FileReferenceConvertible, mode: Mode, unix: UnixAttributes? = nil, _ request: OperationContext
  ) async throws(FilesystemError) {
    _ = try await self.parts.uploads.makeFileAfterPreparing(path, mode: mode, unix: unix, takesName: false, request) {
      _ in
    }
  }

  func openForReading(_ path: some FileReferenceConvertible, for caller: CallerIdentity)
    async throws(FilesystemError)
    -> FileReader
  {
    try await self.parts.reads.openForReading(path, for: caller)
  }

  func write(
    _ data: ArraySlice<UInt8>, to path: some FileReferenceConvertible, at offset: UInt64?, in file: FileID? = nil,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.parts.writes.write(data, to: path, at: offset, in: file, request)
  }

  func truncate(
    _ path: some FileReferenceConvertible, to size: UInt64, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.parts.writes.truncate(path, to: size, request)
  }

  func setAttributes(
    _ path: some FileReferenceConvertible, follow: Bool, _ change: AttributeChange, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.parts.attributes.setAttributes(path, follow: follow, change, request)
  }

  func statFilesystem(
    _ path: some FileReferenceConvertible, for caller: CallerIdentity
  ) async throws(FilesystemError) -> FilesystemInfo {
    try await self.parts.attributes.statFilesystem(path, for: caller)
  }

  func extendedAttributes(
    of path: some FileReferenceConvertible, follow: Bool, for caller: CallerIdentity
  ) async throws(FilesystemError) -> ExtendedAttributes {
    try await self.parts.attributes.extendedAttributes(of: path, follow: follow, for: caller)
  }

  func changeExtendedAttribute(
    _ name: String, of path: some FileReferenceConvertible, follow: Bool, _ change: ExtendedAttributes.Change,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.parts.attributes.changeExtendedAttribute(name, of: path, follow: follow, change, request)
  }

  func list(
    _ path: some FileReferenceConvertible, after cursor: [UInt8], count: Int, withInfo: Bool, inTrash: Bool = false,
    lease: LeaseRequest? = nil, for caller: CallerIdentity
  ) async throws(FilesystemError) -> (
    entries: [ListedEntry], next: [UInt8], isStale: Bool, isFiltered: Bool, grant: LeaseGrant?
  ) {
    try await self.parts.listings.list(
      path, after: cursor, count: count, withInfo: withInfo, inTrash: inTrash, lease: lease, for: caller)
  }

  func readSymbolicLink(
    _ path: some FileReferenceConvertible, for caller: CallerIdentity
  ) async throws(FilesystemError) -> [UInt8] {
    try await self.parts.listings.readSymbolicLink(path, for: caller)
  }

  func makeDirectory(
    _ name: some FileReferenceConvertible, mode: Mode, unix: UnixAttributes? = nil, parents: Bool,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.parts.creations.makeDirectory(name, mode: mode, unix: unix, parents: parents, request)
  }

  func makeSymbolicLink(
    _ path: some FileReferenceConvertible, target: [UInt8], unix: UnixAttributes? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.parts.creations.makeSymbolicLink(path, target: target, unix: unix, request)
  }

  func makeLink(
    _ existing: some FileReferenceConvertible, as path: some FileReferenceConvertible, acceptsReaders: Bool = false,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.parts.creations.makeLink(existing, as: path, acceptsReaders: acceptsReaders, request)
  }

  @discardableResult
  func remove(
    _ path: some FileReferenceConvertible, expecting kind: ExpectedFileType, keeping: TrashPolicy = .nothing,
    _ request: OperationContext
  ) async throws(FilesystemError) -> TrashItem? {
    try await self.parts.removals.remove(path, expecting: kind, keeping: keeping, request)
  }

  func rename(
    _ from: some FileReferenceConvertible, to: some FileReferenceConvertible, noReplace: Bool, exchanges: Bool = false,
    acceptsReaders: Bool = false, inheriting inheritance: ReplacedFileInheritance? = nil, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.parts.renames.rename(
      from, to: to, noReplace: noReplace, exchanges: exchanges, acceptsReaders: acceptsReaders, inheriting: inheritance,
      request)
  }

  func performRename(
    _ rename: Rename, _ displacement: Displacement, _ edit: inout Edit
  ) async throws(FilesystemError) -> FileID {
    try await self.parts.renames.performRename(rename, displacement, ConsentScan(), &edit)
  }
}

extension OpenFiles {
  /// Opens a file without a credential, whose removal would close it.
  func open(
    _ path: some FileReferenceConvertible, writes: Bool, creation: Creation? = nil, owner: ActorAddress? = nil,
    after proof: [UInt8] = [], for caller: CallerIdentity
  ) async throws(FilesystemError) -> Opened {
    try await self.open(path, writes: writes, creation: creation, owner: owner, after: proof, for: caller, with: nil)
  }

  func renewLeases(_ addresses: [String], for caller: CallerIdentity) throws(FilesystemError) -> [LeaseState?] {
    try self.renewLeases(addresses, for: caller, with: nil)
  }

  /// The number of openings. A file that is open twice counts twice.
  var openingCount: Int { self.state.withLock { $0.entries.count } }
}
