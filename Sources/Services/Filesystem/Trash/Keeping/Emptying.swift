// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Keeps the content of a file that is truncated to nothing, as a version.
///
/// The content is copied first, at this node's expense. The commit that empties the file gives the copy to the file's
/// owner, so the version needs no spare space in the owner's quota.
struct Emptying: Sendable {
  /// Adds changes to an edit, before the edit empties the file.
  typealias Step = @Sendable (inout Edit) async throws(FilesystemError) -> Void

  private let core: Filesystem
  private let request: OperationContext
  private let displacement: Displacement
  private let name: PathComponent
  private let parent: InodeState
  private let record: InodeRecord
  private let isShared: Bool

  /// Nil if the content is not kept. The caller must be permitted to write the file.
  init?(at place: ResolvedPath, _ trash: Trash, _ request: OperationContext) async throws(FilesystemError) {
    let retention: Retention = Retention(.truncation, request.replacementTrashPolicy, request)
    // Most truncations end here, and need not wait for the directory.
    guard let found = place.found?.entry, !found.name.isInTrash, let parent = place.parentWithinHome,
      let record = try await trash.filesystem.newestRecord(found.fileID),
      case let file = try trash.describe(Edit.RecordDraft(record), newestVersion: nil, for: request.caller),
      retention.fate(of: file) != .delete,
      case let displacement = await trash.displacement(at: place, retention, request), displacement.mayKeepFile
    else { return nil }
    (self.core, self.request, self.displacement) = (trash.filesystem, request, displacement)
    (self.name, self.parent, self.record, self.isShared) = (found.name, parent, record, place.access.share != nil)
  }

  /// Whether the inode of a file becomes the version, instead of a copy. Does not check locks.
  static func keepsInode(
    of record: InodeRecord, at place: ResolvedPath, _ trash: Trash, _ request: OperationContext
  ) async throws(FilesystemError) -> Bool {
    let retention: Retention = Retention(.truncation, request.replacementTrashPolicy, request)
    func isReplaced(after newest: TrashName?) throws(FilesystemError) -> Bool {
      var file: Retention.File = try trash.describe(
        Edit.RecordDraft(record), newestVersion: newest, for: request.caller)
      file.mayBeOpen = false
      return retention.replacesInsteadOfEmptying(file)
    }
    guard record.content.part.size > Retention.copyByteCountMax, !place.isInTrash, let entry = place.found?.entry,
      let parent = place.parentWithinHome, await trash.displacement(at: place, retention, request).mayKeepFile
    else { return false }
    let history: FileHistory = try await trash.filesystem.reading(parent, as: request.caller) {
      edit throws(FilesystemError) in try await FileHistory(of: entry, in: parent, &edit)
    }
    guard try isReplaced(after: history.versions.last?.name) else { return false }
    return await !trash.isOpenOrUnknown(record.fileID)
  }

  /// Empties the file. Call this in the file's queue, so that this node's writes wait for the copy.
  ///
  /// - Parameter attempt: commits a step together with the truncation; returns nil after a conflict.
  func run<Value>(
    _ attempt: (Step?) async throws(FilesystemError) -> Value?
  ) async throws(FilesystemError) -> Value {
    try await self.displacement.run { () async throws(FilesystemError) -> Value in
      guard self.record.fileID.generation == self.parent.fileID.generation else {
        return try await self.runAcrossClusters(attempt)
      }
      return try await self.core.inodes.cachedState(self.parent).changes.runExclusively {
        () async throws(FilesystemError) -> Value in
        try await Retry.onConflict { () async throws(FilesystemError) -> Value? in
          try await attempt { edit throws(FilesystemError) in try await self.addVersion(&edit) }
        }
      }
    }
  }

  private func addVersion(_ edit: inout Edit) async throws(FilesystemError) {
    try await edit.openDirectory(self.parent)
    guard let entry = try await edit.entry(self.name, in: self.parent), entry.fileID == self.record.fileID else {
      throw .keyOutdated(self.record.fileID)
    }
    let attributes: AttributesPart = try await edit.attributes(of: entry.fileID)
    // In a share, the file can get another owner now. Thinning must spare the version then.
    let keepsOwner: Bool = !self.isShared || attributes.rules.owner == edit.caller.path
    let itself: Displacement.Successor = Displacement.Successor(
      name: entry.name, attributes: attributes, author: keepsOwner ? edit.actingFor : nil)
    var history: FileHistory = FileHistory(in: self.parent)
    history.add(try await self.displacement.displace(entry, in: self.parent, by: itself, &edit))
    if self.displacement.newItem != nil { try await history.store(in: entry, &edit) }
  }

  // MARK: Across clusters

  /// Names the version first, because no commit spans two clusters, and a crash in between must not lose the content.
  /// If the owner cannot pay twice, the version belongs to this node until the file is empty.
  private func runAcrossClusters<Value>(
    _ attempt: (Step?) async throws(FilesystemError) -> Value?
  ) async throws(FilesystemError) -> Value {
    let (node, owner): (TreePath, TreePath) = (self.core.identity.path, self.record.attributes.part.rules.owner)
    let quotas: [Quota]? = try? await self.core.volumes.volume(of: self.record.fileID).quotas(
      covering: self.record.fileID, owner: owner, for: self.core.identity)
    let free: UInt64 = quotas?.first(where: \.isForOwner).map { $0.limit - min($0.limit, $0.used) } ?? .max
    let nodePays: Bool = owner != node && free < self.record.countedByteCount
    try await self.changeDirectory { edit throws(FilesystemError) in
      try await self.addVersion(&edit)
      guard nodePays, let version = self.displacement.keptEntry else { return }
      try await edit.changeAttributes(of: version.fileID) { $0.rules.owner = node }
    }
    guard nodePays, let version = self.displacement.keptEntry else {
      return try await Retry.whileNil { () async throws(FilesystemError) -> Value? in try await attempt(nil) }
    }
    let result: Result<Value, FilesystemError>
    do throws(FilesystemError) {
      result = .success(
        try await Retry.onConflict { () async throws(FilesystemError) -> Value? in
          try await attempt { edit throws(FilesystemError) in
            try await edit.changeAttributes(of: version.fileID) { $0.rules.owner = owner }
          }
        })
    } catch { result = .failure(error) }
    // If the version still belongs to this node, the file has kept its content.
    try? await self.changeDirectory { edit throws(FilesystemError) in
      guard let entry = try await edit.entry(version.name, in: self.parent),
        try await edit.attributes(of: entry.fileID).rules.owner == node
      else { return }
      try await EntryRemoval.deleteEntries([entry], from: self.parent, &edit)
    }
    return try result.get()
  }

  private func changeDirectory(_ step: @escaping Step) async throws(FilesystemError) {
    let change: DirectoryChangeRequest = DirectoryChangeRequest(
      operation: nil, estimatedByteCount: 2 * self.core.sectors.sectorSize, droppable: self.request.droppable
    ) { edit throws(FilesystemError) in
      edit.caller = self.request.caller
      try await step(&edit)
      return nil
    }
    _ = try await self.core.commitDirectoryChange(self.parent, change)
  }
}
