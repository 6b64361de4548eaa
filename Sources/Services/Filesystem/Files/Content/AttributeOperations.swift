// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import SectorStore
package import Trust

/// Reads and changes attributes.
package struct AttributeOperations: Sendable {
  let core: Filesystem
  let handles: FileHandles
  let trashLedger: TrashLedger

  /// Sets attributes of a file.
  ///
  /// The file's owner may set its mode, group and access list, regardless of the mode. The owner of the root directory
  /// may do so, too, and may change the owner. Callers with write permission may set the times. Owners of other
  /// directories above have no such rights, but can use write permission to move or link the file into their directory.
  package func setAttributes(
    _ path: some FileReferenceConvertible, follow: Bool, _ change: AttributeChange, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    _ = try request.writingPrincipal()
    return try await self.core.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
      guard
        let (place, inode, known, _) = try await self.core.attemptLookupForChange(
          path, for: request.caller, follow: follow)
      else { return nil }
      try self.core.requirePermission([], of: known.record, at: place, for: request.caller)
      let mayWrite = self.core.permits(.write, of: known.record, at: place, for: request.caller)
      let protection: KeptProtection = KeptProtection(ledger: self.trashLedger)
      if let rule = change.trash, inode.type == .directory,
        try await self.core.results.find(request.identifiedOperation, in: inode.fileID.generation) == nil
      {
        try await self.core.requireMaySetAttributes(change, of: known.record, place.access, mayWrite: mayWrite, request)
        try request.droppable?.willPropose()
        try await protection.prepare(rule, at: place, by: request.caller)
      }
      var info = try await self.set(change, of: inode, known.record, place.access, mayWrite: mayWrite, request)
      info = info?.seen(by: request.caller, place.access)
      guard info != nil, change.trash != nil else { return info }
      try? await InheritedTrashRules(filesystem: self.core).update(atOrBelow: place.path)
      await protection.release(at: place.path, by: request.caller)
      // Clients compare the answer with their request.
      if info?.trash?.isInherited == true { info?.trash = nil }
      return info
    }
  }

  func setAttributes(
    of file: OpenFile, _ change: AttributeChange, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    try await self.core.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
      let (inode, known) = try await self.handles.newestVersion(file)
      let mayWrite = file.permitted.contains(.write)
      return try await self.set(change, of: inode, known.record, file.access, mayWrite: mayWrite, request)
    }
  }

  /// - Returns: nil when the record was changed meanwhile.
  private func set(
    _ change: AttributeChange, of inode: InodeState, _ record: InodeRecord, _ pathAccess: PathAccess, mayWrite: Bool,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo? {
    _ = try request.writingPrincipal()
    // An empty change must not update the time of the last status change.
    if change == AttributeChange() { return self.core.info(of: record, key: inode.key) }
    if let access = change.access, access.count > RecordLimits.accessEntriesMax {
      throw .tooLarge("access", limit: RecordLimits.accessEntriesMax, found: access.count)
    }
    var request: OperationContext = request
    let repeated: RepeatedOperation = RepeatedOperation(request, in: self.core)
    if let info = try await repeated.answer(orClaim: inode, as: &request.operation) { return info }
    try await self.core.requireMaySetAttributes(change, of: record, pathAccess, mayWrite: mayWrite, request)
    var edit = Edit(self.core, caller: request.caller)
    edit.mayShareCommit = true
    try await edit.complete(request.identifiedOperation, about: record.fileID)
    edit.setAttributes(
      of: record, change, extendedAttributes: try self.core.updatedExtendedAttributes(of: record, inode, after: change))
    try request.droppable?.willPropose()
    return try await self.core.commit(&edit)?[record.fileID].map { self.core.info(of: $0, key: inode.key) }
  }

  /// The disk space, inodes and quotas of the cluster that stores a file, or the new files in a directory.
  ///
  /// - Parameter entersSite: whether to redirect at the top directory of a site, whose own nodes know its quotas.
  package func statFilesystem(
    _ path: some FileReferenceConvertible, for caller: CallerIdentity, entersSite: Bool = false
  ) async throws(FilesystemError) -> FilesystemInfo {
    let (place, state, known, _) = try await self.core.resolveExistingFile(path, for: caller, follow: true)
    try self.core.requirePermission([], of: known.record, at: place, for: caller)
    if entersSite, self.core.permits(.execute, of: known.record, at: place, for: caller) {
      try await self.core.redirectIfServedElsewhere(
        known.record, at: place.path, then: place.path == path.fileReference.path ? nil : place.path,
        hasKey: state.key != nil)
    }
    // A write to an existing file counts for its owner.
    let file: AttributesPart = known.record.attributes.part
    let isWritable: Bool = file.type == .file && self.core.permits(.write, of: known.record, at: place, for: caller)
    let owner: TreePath? = isWritable ? file.rules.owner : caller.path
    let storage: (any Volume)? = try await self.volumeForWrites(to: known.record, at: place.path)
    let volume: any Volume = storage ?? self.core.sectors
    let usage: VolumeUsage
    do { usage = try await volume.usage() } catch { throw volume.failure(error) }
    let limits: [Quota]? = try? await storage?.quotas(covering: file.fileID, owner: owner, for: self.core.identity)
    let (trash, isOwn) = (try self.trashLedger.usage, volume.generation == self.core.sectors.generation)
    let mayAddFiles: Bool =
      file.type == .directory && self.core.permits([.write, .execute], of: known.record, at: place, for: caller)
    return FilesystemInfo(
      totalBytes: usage.usedBytes + usage.freeBytes, usedBytes: usage.usedBytes, freeBytes: usage.freeBytes,
      usedInodes: usage.inodes, freeInodes: usage.freeBytes / UInt64(volume.sectorSize), sectorSize: volume.sectorSize,
      generation: volume.generation, trashBytes: isOwn ? trash.byteCount : 0, trashItems: isOwn ? trash.itemCount : 0,
      limits: limits, writableDirectory: mayAddFiles ? file.fileID : nil)
  }

  /// The volume that this process writes a file or a directory's new files to. Nil for the top directory of a site
  /// whose own nodes write them.
  private func volumeForWrites(to record: InodeRecord, at path: TreePath) async throws(FilesystemError) -> (any Volume)?
  {
    guard let site = record.attributes.part.servedByGeneration else {
      return try await self.core.volumes.volume(of: record.fileID)
    }
    if record.fileID == self.core.home.fileID { return self.core.sectors }
    let processes: [KnownProcess] = await self.core.processes(in: path, record.fileID)
    if processes.isEmpty { return nil }
    if processes.contains(where: { $0.services.contains(.filesystem) }) {
      guard await self.core.gatewayFallback.isNeeded(at: record.fileID, nodes: processes) else { return nil }
    }
    self.core.volumes.note(site, serving: path, record.fileID)
    return try await self.core.volumes.volume(of: site)
  }
}

/// Disk space and inodes of a cluster.
package struct FilesystemInfo: Hashable, Sendable {
  package var totalBytes: UInt64
  package var usedBytes: UInt64
  package var freeBytes: UInt64
  package var usedInodes: UInt64
  /// Estimated number of inodes that can still be created, with one sector each.
  package var freeInodes: UInt64
  package var sectorSize: Int
  package var generation: Generation
  /// Bytes that emptying the trash would free, at the last count.
  package var trashBytes: UInt64
  /// Number of removed files and directories in the trash, at the last count.
  package var trashItems: UInt64
  /// The limits on space that cover the file or the caller, innermost directory first. Nil if they are unknown.
  package var limits: [Quota]?
  /// The directory at the path, if the caller may add files to it.
  var writableDirectory: FileID?
}

// Attributes that are set in the same atomic step as a write.

extension ContentChange {
  private var requestedAttributes: AttributeChange? {
    if case .write(_, _, let attributes, _) = self { attributes } else { nil }
  }

  /// The attributes to set together with the content; nil for none.
  ///
  /// - Throws: when the caller may not set them. The caller must already have write permission.
  func permittedAttributes(
    of record: InodeRecord, _ access: PathAccess, _ filesystem: Filesystem, _ request: OperationContext
  ) async throws(FilesystemError) -> AttributeChange? {
    guard var change = self.requestedAttributes else { return nil }
    let clearsSetID = change.clearsSetID
    change.clearsSetID = false
    try await filesystem.requireMaySetAttributes(change, of: record, access, mayWrite: true, request)
    let part = record.attributes.part
    let mode = change.mode ?? part.rules.mode
    if clearsSetID, mode != mode.withoutEffectiveSetID || !part.extendedAttributes.isEmpty {
      var cleared = change
      cleared.clearsSetID = true
      cleared.mode = change.mode?.withoutEffectiveSetID
      // If the caller may not set the mode, the set-user-ID and set-group-ID bits stay.
      do throws(FilesystemError) {
        try await filesystem.requireMaySetAttributes(cleared, of: record, access, mayWrite: true, request)
        change = cleared
      } catch {
        guard case .permissionDenied = error else { throw error }
      }
    }
    return change == AttributeChange() ? nil : change
  }
}
