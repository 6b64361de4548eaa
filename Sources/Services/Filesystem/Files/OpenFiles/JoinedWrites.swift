// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors

/// A write to an open file and the writes that wait for it, as one commit that completes all their operations.
struct JoinedWrites: Sendable {
  private static let byteCountMax: Int = 3 * FileWrites.openFileWriteByteCountMax

  /// In the order in which they take effect.
  let writes: [WaitingWrite]

  /// Nil if no write can join the first one.
  init?(_ first: OpenFileWrite, _ dependencies: WriteDependencies, windowByteCount: Int, sectorSize: Int) {
    guard var last = WaitingWrite(first.change, first.request) else { return nil }
    var writes: [WaitingWrite] = [last]
    var byteCount: Int = last.data.count
    while writes.count < SectorLimits.operationsPerCommitMax,
      let next = last.request.operation.flatMap(dependencies.successor),
      !writes.contains(where: { $0.request.operation == next.request.operation })
    {
      // A write at another place also stores the rest of its first and last sector, and a tree node.
      byteCount += next.data.count + (next.offset == last.end ? 0 : 2 * sectorSize + TreeShape.nodeByteCount)
      guard byteCount <= min(Self.byteCountMax, windowByteCount) else { break }
      writes.append(next)
      last = next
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
      for group in self.groups(sharingSectorsOfSize: UInt64(change.content.sectorSize)) {
        try await Self.apply(group, to: &change, core.content, key: key, version: known.record.version)
      }
      change.finishTree()
      var draft = Edit.RecordDraft(known.record)
      edit.setContent(of: &draft, to: change)
      if let write = self.writes.first(where: { $0.attributes != nil }),
        let attributes = try await ContentChange.write([], at: nil, setting: write.attributes)
          .permittedAttributes(of: known.record, file.access, core, write.request)
      {
        edit.setAttributes(
          of: &draft, attributes,
          extendedAttributes: try core.updatedExtendedAttributes(of: known.record, state, after: attributes))
      }
      edit.put(draft)
      return try await core.commit(&edit, of: state, tree: &change.tree, entries: nil).map {
        core.info(of: $0, key: key)
      }
    }
  }

  /// Writes that must be merged, because a commit can store a sector only once.
  private struct Group {
    /// From the first to the last written byte.
    var range: Range<UInt64>
    /// The parts of the range that no write covers. Each is shorter than a sector.
    var gaps: [Range<UInt64>] = []
    /// The writes with their positions in ``JoinedWrites/writes``.
    var members: [(position: Int, write: WaitingWrite)]
  }

  /// The groups in the order of the file. So no group reads old bytes after another one has made the file longer.
  private func groups(sharingSectorsOfSize size: UInt64) -> [Group] {
    var groups: [Group] = []
    for (position, write) in self.writes.enumerated().sorted(by: { $0.element.offset < $1.element.offset })
    where !write.data.isEmpty {
      guard var group = groups.last, write.offset / size <= (group.range.upperBound - 1) / size else {
        groups.append(Group(range: write.offset..<write.end, members: [(position, write)]))
        continue
      }
      if write.offset > group.range.upperBound { group.gaps.append(group.range.upperBound..<write.offset) }
      group.range = group.range.lowerBound..<max(group.range.upperBound, write.end)
      group.members.append((position, write))
      groups[groups.count - 1] = group
    }
    return groups
  }

  private static func apply(
    _ group: Group, to change: inout FileContentIO.ChangedContent, _ content: FileContentIO, key: FileKey,
    version: Version
  ) async throws(FilesystemError) {
    let start: UInt64 = group.range.lowerBound
    if group.members.count == 1, let write = group.members.first?.write {
      return try await content.write(
        write.data, at: start, to: &change, key: key, version: version, sealed: write.sealed)
    }
    var bytes: [UInt8] = [UInt8](repeating: 0, count: group.range.count)
    func place(_ data: ArraySlice<UInt8>, at offset: UInt64, in bytes: inout [UInt8]) {
      bytes.replaceSubrange(Int(offset - start)..<Int(offset - start) + data.count, with: data)
    }
    for gap in group.gaps where gap.lowerBound < change.content.size {
      let kept: Range<UInt64> = gap.clamped(to: 0..<change.content.size)
      let old: [UInt8] = try await content.read(
        kept, of: change.content, tree: &change.tree, key: key, version: version)
      place(old[...], at: gap.lowerBound, in: &bytes)
    }
    for (_, write) in group.members.sorted(by: { $0.position < $1.position }) {
      place(write.data, at: write.offset, in: &bytes)
    }
    try await content.write(bytes[...], at: start, to: &change, key: key, version: version)
  }
}

extension WaitingWrite {
  /// Nil unless the change can share a commit: a valid write at an offset, which sets no attributes. It may clear the
  /// set-id bits, because a mount asks for that with every write of an unprivileged program.
  convenience init?(_ change: ContentChange, _ request: OperationContext) {
    guard case .write(let data, let offset?, let attributes, let sealed) = change,
      data.count <= FileWrites.openFileWriteByteCountMax, offset <= TreeShape.fileByteCountMax - UInt64(data.count)
    else { return nil }
    var clearing: AttributeChange = AttributeChange()
    clearing.clearsSetID = true
    guard attributes == nil || attributes == clearing else { return nil }
    self.init(data, at: offset, setting: attributes, sealed: sealed, request)
  }
}
