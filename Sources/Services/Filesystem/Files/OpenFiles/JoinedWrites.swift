// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors

/// A write to an open file and the adjacent writes that wait for it, as one commit that completes all their operations.
struct JoinedWrites: Sendable {
  private static let countMax: Int = 16
  private static let byteCountMax: Int = 3 * FileWrites.openFileWriteByteCountMax

  /// In the order of the file.
  let writes: [WaitingWrite]

  /// Nil if no write can join the first one.
  init?(_ first: OpenFileWrite, _ dependencies: WriteDependencies, windowByteCount: Int) {
    guard case .write(let data, let offset?, nil, let sealed) = first.change,
      data.count <= FileWrites.openFileWriteByteCountMax, offset <= TreeShape.fileByteCountMax
    else { return nil }
    var writes: [WaitingWrite] = [WaitingWrite(data, at: offset, sealed: sealed, first.request)]
    var byteCount: Int = data.count
    while writes.count < Self.countMax, let next = writes.last?.request.operation.flatMap(dependencies.successor),
      next.offset == offset + UInt64(byteCount), byteCount + next.data.count <= min(Self.byteCountMax, windowByteCount),
      !writes.contains(where: { $0.request.operation == next.request.operation })
    {
      writes.append(next)
      byteCount += next.data.count
    }
    guard writes.count > 1 else { return nil }
    self.writes = writes
  }

  /// Makes one attempt. Returns nil after a conflict, and if one of the writes was applied before.
  func commit(
    to file: OpenFile, under lock: RequiredLock?, _ parts: FilesystemParts
  ) async throws(FilesystemError) -> FileInfo? {
    let core: Filesystem = parts.core
    let state: InodeState = try await parts.handles.state(toWrite: file)
    guard let key = state.key else { return nil }
    return try await state.changes.runExclusively { () async throws(FilesystemError) -> FileInfo? in
      var edit = Edit(core, caller: file.caller)
      edit.roomRequest = RoomRequest(writer: nil, reach: .nothing)
      if let lock { edit.requiredLocks = [lock] }
      for operation in self.writes.map(\.request.identifiedOperation) {
        guard try await core.results.find(operation, in: file.fileID.generation) == nil else { return nil }
        try await edit.complete(operation, about: file.fileID)
      }
      guard let known = try await core.newestVersion(state) else { return nil }
      var change = FileContentIO.ChangedContent(content: known.record.content.part, tree: known.tree)
      for write in self.withoutSharedSectors(ofSize: change.content.sectorSize) {
        try await core.content.write(
          write.data, at: write.offset, to: &change, key: key, version: known.record.version, sealed: write.sealed)
      }
      change.finishTree()
      var draft = Edit.RecordDraft(known.record)
      edit.setContent(of: &draft, to: change)
      edit.put(draft)
      return try await core.commit(&edit, of: state, tree: &change.tree, entries: nil).map {
        core.info(of: $0, key: key)
      }
    }
  }

  /// Concatenates the writes if two of them share a sector, because a commit can store it only once.
  private func withoutSharedSectors(ofSize size: Int) -> [WaitingWrite] {
    guard let first = self.writes.first, self.writes.dropFirst().contains(where: { $0.offset % UInt64(size) != 0 })
    else { return self.writes }
    let data: [UInt8] = self.writes.reduce(into: []) { $0 += $1.data }
    return [WaitingWrite(data[...], at: first.offset, sealed: nil, first.request)]
  }
}
