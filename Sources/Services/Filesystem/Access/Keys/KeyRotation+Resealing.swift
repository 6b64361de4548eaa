// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Transport
internal import Trust

/// Small files and directories of one cluster that are resealed in one commit.
struct ResealBatch: Sendable {
  struct Item: Sendable {
    let state: InodeState
    /// The size of all sectors.
    let byteCount: Int
  }

  private static let itemCountMax: Int = 64

  var items: [Item] = []

  func hasRoom(for item: Item, byteCountMax: Int) -> Bool {
    self.items.count < Self.itemCountMax && self.items.reduce(item.byteCount) { $0 + $1.byteCount } <= byteCountMax
      && self.items.allSatisfy { $0.state.fileID.generation == item.state.fileID.generation }
  }
}

// Seals sectors that use a former key with the newest one.
extension KeyRotation {
  enum ResealResult: Sendable {
    /// No sector before `next` uses a former key.
    case nothing(next: UInt64)
    /// This many bytes were sealed again.
    case piece(next: UInt64, byteCount: Int)
    /// No sector uses a former key any more.
    case end
  }

  /// A step of resealing one inode, ready to be committed.
  private struct ResealStep {
    let state: InodeState
    let draft: Edit.RecordDraft
    var tree: IntegrityTree
    let entries: DirectoryEntries?
  }

  /// Number of sectors to check for former keys in one step.
  private static let sectorsPerResealScan: UInt64 = 4_096

  /// Seals the next sectors that use a former key with the newest one, in one commit. Changes nothing else.
  func resealPiece(
    of state: InodeState, from index: UInt64, byteCountMax: Int
  ) async throws(FilesystemError) -> ResealResult {
    try await state.changes.runExclusively { () async throws(FilesystemError) in
      try await Retry.onConflict { () throws(FilesystemError) -> ResealResult? in
        let (result, step): (ResealResult, ResealStep?) = try await self.prepareReseal(
          of: state, from: index, byteCountMax: byteCountMax)
        guard let step else { return result }
        return try await self.commit([step]) ? result : nil
      }
    }
  }

  /// Tries to reseal small inodes of one cluster in one commit, and returns the number of bytes. The caller must finish
  /// each inode with ``resealPiece(of:from:byteCountMax:)``, because this ignores all errors.
  ///
  /// Writers do not wait in the inodes' queues meanwhile. If one of them commits first, this commit changes nothing.
  func attemptReseal(of items: [ResealBatch.Item]) async -> Int {
    var steps: [ResealStep] = []
    var byteCount: Int = 0
    // A file with hard links can occur several times.
    for item in items where !steps.contains(where: { $0.state.fileID == item.state.fileID }) {
      await LongWork.pauseIfNeeded()
      do throws(FilesystemError) {
        let (result, step): (ResealResult, ResealStep?) = try await self.prepareReseal(
          of: item.state, from: 0, byteCountMax: item.byteCount)
        if let step { steps.append(step) }
        if case .piece(_, let count) = result { byteCount += count }
      } catch {
        if error.isOutage { return byteCount }
      }
    }
    if !steps.isEmpty { _ = try? await self.commit(steps) }
    return byteCount
  }

  /// Returns false after a conflict.
  private func commit(_ steps: [ResealStep]) async throws(FilesystemError) -> Bool {
    var edit: Edit = Edit(self.core, of: steps.map(\.draft))
    guard let records = try await self.core.commit(&edit) else { return false }
    for var step in steps {
      guard let record = records[step.state.fileID] else { return false }
      self.core.remember(record, of: step.state, tree: &step.tree, entries: step.entries)
    }
    return true
  }

  /// The result holds once the step is committed. The step is nil if nothing must be changed.
  private func prepareReseal(
    of state: InodeState, from index: UInt64, byteCountMax: Int
  ) async throws(FilesystemError) -> (ResealResult, ResealStep?) {
    guard let known = try await self.core.newestVersion(state), let key = state.key else { return (.end, nil) }
    let content = known.record.content.part
    guard key.epoch == content.keyEpoch else { throw .keyOutdated(state.fileID) }
    if content.earlierKeys.isEmpty { return (.end, nil) }
    let version = known.record.version
    var change = FileContentIO.ChangedContent(content: content, tree: known.tree)
    // The file may have been truncated.
    let indexes = index..<max(index, min(index + Self.sectorsPerResealScan, content.sectorCount))
    if !indexes.isEmpty {
      try await self.core.content.loadTreeNodes(&change.tree, for: indexes, of: state.fileID, version: version)
    }
    let done: ResealResult
    if let run = try Self.firstRangeWithFormerKey(in: indexes, of: change, byteCountMax: byteCountMax) {
      // Drop the former keys in the same commit if these are the last sectors that need them.
      let rest: Range<UInt64> = run.upperBound..<indexes.upperBound
      let following: Range<UInt64>? = try Self.firstRangeWithFormerKey(in: rest, of: change, byteCountMax: byteCountMax)
      let isLast: Bool = following == nil && indexes.upperBound == content.sectorCount
      let size = UInt64(content.sectorSize)
      let bytes = run.lowerBound * size..<min(run.upperBound * size, content.size)
      let plain = try await self.core.content.read(
        bytes, of: change.content, tree: &change.tree, key: key, version: version)
      try await self.core.content.write(plain[...], at: bytes.lowerBound, to: &change, key: key, version: version)
      change.finishTree()
      if isLast { change.content.earlierKeys = [] }
      done = .piece(next: run.upperBound, byteCount: plain.count)
    } else if indexes.upperBound >= content.sectorCount {
      // All sectors were examined, and newer ones use the newest key. Drop the former keys.
      change.content.earlierKeys = []
      done = .end
    } else {
      // Skip a large hole at once: a sparse file can have billions of sectors.
      let end = try await self.core.content.endOfHole(
        at: indexes.upperBound - 1, of: content, tree: &change.tree, version: version)
      return (.nothing(next: end ?? indexes.upperBound), nil)
    }
    var draft = Edit.RecordDraft(known.record)
    var new = change.content
    new.version = draft.version
    new.markAsResealed(from: content)
    new.modified = FileInfo(known.record).modified
    new.actingFor = nil
    draft.content = new
    draft.blocks = change.blocks
    return (done, ResealStep(state: state, draft: draft, tree: change.tree, entries: known.directory))
  }

  /// The first run of adjacent sectors that use a former key.
  private static func firstRangeWithFormerKey(
    in indexes: Range<UInt64>, of change: FileContentIO.ChangedContent, byteCountMax: Int
  ) throws(FilesystemError) -> Range<UInt64>? {
    var start: UInt64?
    do {
      for index in indexes {
        let leaf = try change.tree.leaf(at: index)
        let isFormer = !leaf.isHole && leaf.epoch != change.content.keyEpoch
        if let first = start {
          if !isFormer || Int(index - first) * change.content.sectorSize >= byteCountMax { return first..<index }
        } else if isFormer {
          start = index
        }
      }
    } catch {
      throw FilesystemError(error, file: change.content.fileID, sectorSize: change.content.sectorSize)
    }
    return start.map { $0..<indexes.upperBound }
  }
}
