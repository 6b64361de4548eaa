// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Synchronization
internal import Trust

/// Copies one file, symbolic link or directory's attributes within the domain, for copies and moves of trees.
///
/// A copy gets the mode, group, access list and time in the description that the caller passes, and the extended
/// attributes of the original. It is never more accessible than that, not even while it is being made.
struct EntryCopier: Sendable {
  var client: Client
  /// Whether the copy takes the original's place. Then it keeps its owner, if the caller may give files away.
  let isMove: Bool
  var countBytes: @Sendable (UInt64) -> Void = { _ in }
  /// Small files wait here between their read and their write.
  var writeBarrier: BatchBarrier?
  /// Whether a process has refused to let the caller give files away.
  private let isOwnerChangeRefused: LatchingFlag = LatchingFlag()
  /// Whether a node has answered that a move crosses clusters, so that it cannot copy.
  private let isNodeCopyRefused: LatchingFlag = LatchingFlag()

  /// Smaller files are copied in one piece, so that the client can resend them.
  private static let singleRequestByteCountMax: UInt64 = 1 << 20
  /// For smaller files, a `Copy` call would save too little.
  private static let nodeCopyByteCountMin: UInt64 = 16 << 10
  private static let readDepths: ClosedRange<Int> = 1...8

  /// Fails if the destination exists.
  func copyFile(_ source: RemotePath, _ info: FileInfo, to destination: RemotePath) async throws -> FileInfo {
    try await withErrorPath(destination.text, isNew: !self.isMove) {
      try await self.makeFile(source, info, to: destination)
    }
  }

  /// Replaces only the content and time of an existing file.
  func overwrite(_ destination: RemotePath, with source: RemotePath, _ info: FileInfo) async throws -> FileInfo {
    try await withErrorPath(destination.text) {
      if let copy = try await self.copyAtNode(source, info, to: destination, .replace) { return copy }
      return try await self.client.write(
        to: destination.text, .replace, mode: info.initialCopyMode, modified: info.modified,
        expectedByteCount: info.size
      ) { try await self.send(source, info, to: $0, keepsHoles: false) }
    }
  }

  func copySymbolicLink(_ source: RemotePath, _ info: FileInfo, to destination: RemotePath) async throws -> FileInfo {
    let target: String = try await withErrorPath(source.text) { try await self.client.readSymbolicLink(source.text) }
    return try await withErrorPath(destination.text) {
      let link: FileInfo = try await self.client.makeSymbolicLink(destination.text, to: target)
      let changes: AttributeChanges = CopiedAttributes(info).symbolicLinkChanges
      if let given = try await self.give(link, at: destination, to: info.owner, with: changes) { return given }
      return try await self.client.setAttributes(destination.text, changes, followsLink: false)
    }
  }

  /// Gives a new directory its attributes and trash rule, after its entries were copied.
  func completeDirectory(
    _ made: FileInfo, at destination: RemotePath, like source: RemotePath, _ info: FileInfo
  ) async throws -> FileInfo {
    try await withErrorPath(destination.text) {
      if let rule = info.trash {
        try await self.client.setAttributes(destination.text, AttributeChanges(trash: rule), followsLink: false)
      }
      let copy: FileInfo = try await self.copyExtendedAttributes(of: source, info, to: made, at: destination)
      return try await self.setMissingAttributes(copy, at: destination, like: info)
    }
  }

  /// Replaces a file or symbolic link when `copy` has made the new one.
  func replace(
    _ destination: RemotePath, inheriting inheritance: ReplacedFileInheritance?,
    by copy: (RemotePath) async throws -> FileInfo
  ) async throws -> FileInfo {
    try await withErrorPath(destination.text) {
      try await self.client.makeAndRename(destination, inheriting: inheritance) { beside in
        do {
          return try await copy(beside)
        } catch let failure as PathFailure where failure.path == beside.text {
          // The user does not know the temporary name.
          throw PathFailure(path: destination.text, error: failure.error)
        }
      }
    }
  }

  func existingFile(_ path: RemotePath) async throws -> FileInfo? {
    do {
      return try await self.client.stat(path.text, followsLink: false)
    } catch let error as BlocktreeError {
      // A caller without permission to see a file may still be permitted to write it.
      guard error.reason == .notFound || error.reason == .permissionDenied else {
        throw PathFailure(path: path.text, error: error)
      }
      return nil
    }
  }

  func changedError(_ path: RemotePath) -> CommandFailure {
    CommandFailure(
      self.isMove
        ? "\(path): the file changed while it was being moved; the original is kept, and the copy may lack the change"
        : "\(path): the file changed while it was being read; copy it again")
  }

  /// A copy survives new attributes, unless they close the original. A move would lose them.
  private func requireUnchanged(_ present: FileInfo, at path: RemotePath, since info: FileInfo) throws {
    if present.isSameVersion(as: info) { return }
    if present.hasSameBytes(as: info), present.isHandedOver(since: info, to: self.client) { return }
    guard !self.isMove, present.hasSameBytes(as: info), info.mode.rawValue & ~present.mode.rawValue & 0o7077 == 0,
      present.effectiveAccessList == info.access, present.group.utf8.elementsEqual(info.group.utf8),
      present.owner.utf8.elementsEqual(info.owner.utf8)
    else { throw self.changedError(path) }
  }

  private func makeFile(_ source: RemotePath, _ info: FileInfo, to destination: RemotePath) async throws -> FileInfo {
    let (client, path, mode) = (self.client, destination.text, WriteMode.create)
    let copy: FileInfo
    if let unix = info.unix, unix.kind != .ordinary {
      // A FIFO, socket or device has no contents, and gets its type only when it is made.
      _ = try await client.makeFile(path, mode: info.initialCopyMode, unix: unix)
      copy = try await client.setAttributes(path, AttributeChanges(modified: info.modified), followsLink: false)
    } else if let made = try await self.copyAtNode(source, info, to: destination, mode) {
      copy = made
    } else if info.size <= Self.singleRequestByteCountMax, info.holeByteCount == 0 {
      let file = try await withErrorPath(source.text) {
        try await client.readBytes(source.text, count: Int(Self.singleRequestByteCountMax))
      }
      try self.requireUnchanged(file.info, at: source, since: info)
      await self.writeBarrier?.wait()
      copy = try await client.write(file.bytes, to: path, mode, mode: info.initialCopyMode, modified: info.modified)
      self.countBytes(info.size)
    } else {
      copy = try await self.copyContent(source, info, to: destination)
    }
    return try await self.setMissingAttributes(
      try await self.copyExtendedAttributes(of: source, info, to: copy, at: destination), at: destination, like: info)
  }

  /// Copies content without transferring it; nil if this client must transfer it.
  private func copyAtNode(
    _ source: RemotePath, _ info: FileInfo, to destination: RemotePath, _ writeMode: WriteMode
  ) async throws -> FileInfo? {
    guard info.size >= Self.nodeCopyByteCountMin, !self.isNodeCopyRefused.isSet else { return nil }
    let present: FileInfo = try await withErrorPath(source.text) { try await self.client.stat(source.text) }
    try self.requireUnchanged(present, at: source, since: info)
    guard let token = present.contentToken else { return nil }
    let counted: Atomic<UInt64> = Atomic(0)
    do {
      return try await self.client.copyContent(
        of: source.text, token: token, to: destination.text, writeMode, mode: info.initialCopyMode,
        modified: info.modified
      ) { position in
        let (before, after): (UInt64, UInt64) = counted.max(position, ordering: .relaxed)
        self.countBytes(after - before)
      }
    } catch let error as BlocktreeError where !error.mayBeDone {
      if error.reason == .crossGeneration {
        // Unlike a move, a copy can have further files within one cluster.
        if self.isMove { self.isNodeCopyRefused.set() }
        return nil
      }
      if error.reason == .fileChanged || error.reason == .versionGone { throw self.changedError(source) }
      if error.code == .dataLoss, counted.load(ordering: .relaxed) > 0 {
        throw PathFailure(path: source.text, error: error)
      }
      // The error can concern either file.
      _ = try await self.reader(of: 0..<min(info.size, Self.singleRequestByteCountMax), in: source, info)()
      throw error.needing(info.size - min(info.holeByteCount, info.size))
    }
  }

  /// Creates a file with the content of another one, and fails if it exists.
  private func copyContent(
    _ source: RemotePath, _ info: FileInfo, to destination: RemotePath
  ) async throws -> FileInfo {
    let (mode, modified) = (info.initialCopyMode, info.modified)
    // If the file exists, the write below fails at once.
    if info.holeByteCount > 0, try await self.existingFile(destination) == nil {
      // A write with holes would replace a file that is made meanwhile. So give the copy its name afterwards.
      return try await self.client.makeAndRename(destination, replaces: false) { beside in
        try await self.client.writeCopy(
          to: beside.text, mode: mode, modified: modified,
          expectedByteCount: info.size - min(info.holeByteCount, info.size)
        ) {
          try await self.send(source, info, to: $0, keepsHoles: true)
        }
      }
    }
    return try await self.client.write(
      to: destination.text, .create, mode: mode, modified: modified, expectedByteCount: info.size
    ) {
      try await self.send(source, info, to: $0, keepsHoles: false)
    }
  }

  /// - Parameter keepsHoles: whether to skip holes instead of reading and sending their zeros.
  private func send(
    _ source: RemotePath, _ info: FileInfo, to writer: FileWriter, keepsHoles: Bool
  ) async throws {
    var offset: UInt64 = 0
    while offset < info.size {
      var end = info.size
      if keepsHoles {
        let extent = try await withErrorPath(source.text) {
          try await self.client.dataOrHole(in: source.text, at: offset)
        }
        try self.requireUnchanged(extent.info, at: source, since: info)
        end = extent.end
        if extent.isHole {
          try await writer.writeHole(byteCount: end - offset)
          offset = end
          continue
        }
      }
      var parts: RangePipeline<[UInt8]> = RangePipeline(offset..<max(offset, end), depths: Self.readDepths)
      while let bytes = try await parts.next({ self.reader(of: $0, in: source, info) }) {
        try await writer.write(bytes)
        self.countBytes(UInt64(bytes.count))
        offset += UInt64(bytes.count)
      }
    }
  }

  private func reader(of range: Range<UInt64>, in source: RemotePath, _ info: FileInfo) -> RangePipeline<[UInt8]>.Fetch
  {
    return {
      let part: FileBytes = try await withErrorPath(source.text) {
        try await self.client.readBytes(source.text, at: range.lowerBound, count: range.count)
      }
      try self.requireUnchanged(part.info, at: source, since: info)
      guard part.bytes.count == range.count else { throw self.changedError(source) }
      return part.bytes
    }
  }

  /// Gives a copy the extended attributes of the original. Call this while the copy still belongs to the caller.
  ///
  /// - Returns: the copy after the changes.
  private func copyExtendedAttributes(
    of source: RemotePath, _ info: FileInfo, to copy: FileInfo, at path: RemotePath
  ) async throws -> FileInfo {
    // A move must not lose an attribute that is newer than the description. Its removal notices a new version of a
    // file, but not of a directory, and tolerates one in a share.
    let needsPresentAttributes: Bool = self.isMove && (info.type == .directory || info.sharePermission != nil)
    if copy.linkCount == 0 || info.hasExtendedAttributes == false && !needsPresentAttributes { return copy }
    let attributes: [String: [UInt8]]
    do {
      attributes = try await self.client.extendedAttributes(source.text, followsLink: false)
    } catch let error as BlocktreeError {
      throw PathFailure(path: source.text, error: error)
    }
    var changed = copy
    // Even the owner needs permission to write. The copy gets its final mode afterwards.
    if !attributes.isEmpty, copy.mode.rawValue & 0o200 == 0 {
      let writable: AttributeChanges = AttributeChanges(mode: FileMode(rawValue: copy.mode.rawValue | 0o200))
      try await self.client.setAttributes(path.text, writable, followsLink: false)
    }
    for (name, value) in attributes.sorted(by: { $0.key < $1.key }) {
      changed = try await self.client.changeExtendedAttribute(name, of: path.text, .set(value), followsLink: false)
    }
    return changed
  }

  /// Sets the attributes that the copy does not have yet, in one step.
  private func setMissingAttributes(
    _ copy: FileInfo, at path: RemotePath, like original: FileInfo
  ) async throws -> FileInfo {
    // A retry has found the copy deleted. Its path may belong to another file now.
    if copy.linkCount == 0 { return copy }
    var kept = CopiedAttributes(original)
    if let given = try await self.give(copy, at: path, to: original.owner, with: kept.changes) { return given }
    if !copy.owner.utf8.elementsEqual(original.owner.utf8) {
      kept.access = original.accessList(inheritedBy: copy)
      // Clear these bits for a new owner: programs would run with another principal's rights.
      kept.mode = kept.mode.withoutEffectiveSetID
    }
    // Set a directory's time in any case: writing its contents has changed it.
    guard original.type == .directory || kept.areMissing(from: copy) else { return copy }
    return try await self.client.setAttributes(path.text, kept.changes, followsLink: false)
  }

  /// Changes a copy's owner together with other attributes; nil if it has that owner, or the caller may not do this.
  private func give(
    _ copy: FileInfo, at path: RemotePath, to owner: String, with others: AttributeChanges
  ) async throws -> FileInfo? {
    guard self.isMove, !copy.owner.utf8.elementsEqual(owner.utf8), !self.isOwnerChangeRefused.isSet else { return nil }
    var changes: AttributeChanges = others
    changes.owner = owner
    do {
      return try await self.client.setAttributes(path.text, changes, followsLink: false)
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      self.isOwnerChangeRefused.set()
      return nil
    }
  }
}
