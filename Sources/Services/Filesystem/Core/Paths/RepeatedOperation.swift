// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Answers the retry of an operation that was already applied.
///
/// A session stores only the id of the operation's file, so the first answer is lost. Other callers may have changed,
/// moved or deleted the file since.
struct RepeatedOperation: Sendable {
  private let core: Filesystem
  private let request: OperationContext
  private let path: FileReference
  /// The type and size to report if the file is gone or hidden.
  private let type: FileType
  private let size: UInt64

  /// - Parameter path: the name that the file had after the operation, if the request has one.
  init(
    _ request: OperationContext, at path: some FileReferenceConvertible = TreePath.root, type: FileType = .file,
    size: UInt64 = 0, in core: Filesystem
  ) {
    (self.core, self.request, self.path, self.type, self.size) = (core, request, path.fileReference, type, size)
  }

  /// Describes the file of the applied operation. The result is never a valid condition for a later writer's content.
  ///
  /// - Parameter visible: an inode that the caller is known to have access to.
  func describe(_ file: FileID?, visible: InodeState? = nil) async throws(FilesystemError) -> FileInfo {
    // A cluster without request digests cannot tell that the id belongs to a removal.
    guard let file else { throw .notFound }
    guard let (record, present) = try await self.presentState(of: file, visible: visible) else {
      return try self.stateAsRequested(of: file)
    }
    // An upload's last commit also links the file. Writes in place never change the links.
    if [1, record.links.part.version].contains(record.content.part.plainVersion) { return present }
    var info: FileInfo = present
    // An empty token would disable the check.
    info.contentToken = .random()
    // Other answers keep the version, because mounts order them by it.
    if self.request.writesByPath { info.version = 1 }
    return info
  }

  /// Clients set the attributes that an answer lacks. They do that by path, where another file may be by now.
  private func stateAsRequested(of file: FileID) throws(FilesystemError) -> FileInfo {
    let prepared: PreparedFile? = self.request.preparedFile
    let rules: AccessRules = AccessRules(
      owner: try self.request.writingPrincipal(), group: prepared?.group ?? .root,
      mode: prepared?.mode ?? self.request.requestedMode ?? Mode(truncating: self.type == .symbolicLink ? 0o777 : 0o600)
    )
    var info: FileInfo = FileInfo(nameless: file, type: self.type, size: self.size, rules: rules, at: self.core.now())
    info.modified = self.request.requestedModificationTime ?? info.modified
    info.accessed = prepared?.accessed ?? info.accessed
    return info
  }

  /// Nil if the file is deleted, or the caller may no longer see it.
  private func presentState(of file: FileID, visible: InodeState?) async throws(FilesystemError) -> (
    InodeRecord, FileInfo
  )? {
    guard let record = try await self.core.newestRecord(file) else { return nil }
    if let visible, visible.fileID == file { return (record, self.core.info(of: record, key: visible.key)) }
    let caller: CallerIdentity = self.request.caller
    do throws(FilesystemError) {
      let (place, state, known, _) = try await self.core.resolveExistingFile(
        FileReference(self.path.path, .init(file)), for: caller, follow: false)
      try self.core.requirePermission([], of: known.record, at: place, for: caller)
      return (known.record, self.core.info(of: known.record, key: state.key).seen(by: caller, place.access))
    } catch {
      if case .redirected = error { return nil }
      guard error.dependsOnPath else { throw error }
      return nil
    }
  }

  /// The answer if the operation was applied; nil if not. `inode` is the file that the request leads to now.
  func answer(at inode: InodeState) async throws(FilesystemError) -> FileInfo? {
    guard let file = try await self.core.results.find(self.request.identifiedOperation, in: inode.fileID.generation)
    else { return nil }
    return try await self.describe(file, visible: inode)
  }

  /// The answer if the operation was applied. If not, this returns nil, and claims the cluster of `inode` for it.
  ///
  /// - Parameters:
  ///   - inode: the file or directory that this attempt would change.
  ///   - id: gets the id that the commit must complete.
  func answer(orClaim inode: InodeState, as id: inout OperationID?) async throws(FilesystemError) -> FileInfo? {
    guard !self.request.isForOpenFile, var operation = self.request.identifiedOperation else {
      return try await self.answer(at: inode)
    }
    if let file = try await self.core.results.findOrClaim(&operation, changing: inode.fileID) {
      return try await self.describe(file, visible: inode)
    }
    id = operation.id
    return nil
  }

  /// The answer if the operation was applied; nil if not. The request's path need not exist.
  func answer() async throws(FilesystemError) -> FileInfo? {
    guard let file = try await self.core.results.find(self.request.identifiedOperation, at: self.path) else {
      return nil
    }
    return try await self.describe(file)
  }

  /// The answer for a change of a directory, which may turn out to be a retry.
  func answer(for result: DirectoryChangeResult, key: FileKey? = nil, visible: InodeState? = nil)
    async throws(FilesystemError) -> FileInfo
  {
    switch result {
    case .performed(let record?): self.core.info(of: record, key: key)
    case .performed(nil): throw .notFound
    case .repeated(let file): try await self.describe(file, visible: visible)
    }
  }

  /// Throws `refusal`, unless it concerns the path of an operation that was applied. Looking up each operation before
  /// its path would give the same answers, but cost a gateway another round trip for every change.
  func answer(insteadOf refusal: FilesystemError) async throws(FilesystemError) -> FileInfo {
    guard refusal.dependsOnPath, let info = try await self.answer() else { throw refusal }
    return info
  }
}

extension FilesystemError {
  /// Whether a later change of names or permissions can cause this refusal for a request that has succeeded before.
  var dependsOnPath: Bool {
    switch self {
    case .notFound, .notDirectory, .isDirectory, .wrongType, .loop, .permissionDenied, .noKey: true
    case .isCredential, .containsCredential, .isHeld: true
    default: false
    }
  }
}
