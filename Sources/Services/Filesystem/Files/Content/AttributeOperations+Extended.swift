// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

extension AttributeOperations {
  /// The extended attributes of a file or directory. The caller needs read permission.
  package func extendedAttributes(
    of path: some FileReferenceConvertible, follow: Bool, for caller: CallerIdentity
  ) async throws(FilesystemError) -> ExtendedAttributes {
    let (place, inode, known, _) = try await self.core.resolveExistingFile(path, for: caller, follow: follow)
    try self.core.requirePermission(.read, of: known.record, at: place, for: caller)
    return try Self.decryptExtendedAttributes(of: inode, known.record)
  }

  func extendedAttributes(of file: OpenFile) async throws(FilesystemError) -> ExtendedAttributes {
    guard file.permitted.contains(.read) else { throw .permissionDenied }
    let (inode, known) = try await self.handles.newestVersion(file)
    return try Self.decryptExtendedAttributes(of: inode, known.record)
  }

  /// Changes an extended attribute of a file or directory. The caller needs write permission.
  package func changeExtendedAttribute(
    _ name: String, of path: some FileReferenceConvertible, follow: Bool, _ change: ExtendedAttributes.Change,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    _ = try request.writingPrincipal()
    try ExtendedAttributes.check(name)
    return try await self.core.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
      guard
        let (place, inode, known, _) = try await self.core.attemptLookupForChange(
          path, for: request.caller, follow: follow, rotating: .ofDirectoriesAndFile)
      else { return nil }
      try self.core.requirePermission(.write, of: known.record, at: place, for: request.caller)
      if try await self.handles.hardLinks.rotateCompromisedKeys(of: known.record.links.part) { return nil }
      return try await self.attemptExtendedAttributeChange(change, of: name, in: known.record, inode, request)?
        .seen(by: request.caller, place.access)
    }
  }

  func changeExtendedAttribute(
    _ name: String, of file: OpenFile, _ change: ExtendedAttributes.Change, _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo {
    guard file.permitted.contains(.write) else { throw .permissionDenied }
    try ExtendedAttributes.check(name)
    return try await self.core.retryingPathLookup { () throws(FilesystemError) -> FileInfo? in
      _ = try await self.handles.state(toWrite: file)
      let (inode, known) = try await self.handles.newestVersion(file)
      return try await self.attemptExtendedAttributeChange(change, of: name, in: known.record, inode, request)
    }
  }

  private static func cipher(of inode: InodeState, _ record: InodeRecord) throws(FilesystemError) -> SectorCipher {
    guard inode.type == .file || inode.type == .directory else { throw .wrongType }
    guard let key = inode.key else { throw .noKey(inode.fileID) }
    return SectorCipher(key: key, contentID: record.content.part.stableContentID)
  }

  private static func decryptExtendedAttributes(
    of inode: InodeState, _ record: InodeRecord
  ) throws(FilesystemError) -> ExtendedAttributes {
    let cipher = try Self.cipher(of: inode, record)
    do { return try ExtendedAttributes(opening: record.attributes.part.extendedAttributes, with: cipher) } catch {
      throw .dataLoss(record.fileID, .record)
    }
  }

  /// - Returns: nil when the record was changed meanwhile.
  private func attemptExtendedAttributeChange(
    _ change: ExtendedAttributes.Change, of name: String, in record: InodeRecord, _ inode: InodeState,
    _ request: OperationContext
  ) async throws(FilesystemError) -> FileInfo? {
    var request: OperationContext = request
    let repeated: RepeatedOperation = RepeatedOperation(request, in: self.core)
    if let info = try await repeated.answer(orClaim: inode, as: &request.operation) { return info }
    var values = try Self.decryptExtendedAttributes(of: inode, record)
    try values.apply(change, to: name)
    var edit = Edit(self.core, caller: request.caller)
    try await edit.complete(request.identifiedOperation, about: record.fileID)
    var draft = Edit.RecordDraft(record)
    var attributes = record.attributes.part
    attributes.version = draft.version
    attributes.changed = edit.time
    attributes.actingFor = Edit.actingFor(request.caller, self.core.identity.path)
    attributes.extendedAttributes = try values.sealed(with: Self.cipher(of: inode, record))
    draft.attributes = attributes
    edit.put(draft)
    try request.droppable?.willPropose()
    return try await self.core.commit(&edit)?[record.fileID].map { self.core.info(of: $0, key: inode.key) }
  }
}
