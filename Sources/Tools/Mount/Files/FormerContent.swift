// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Synchronization

/// The content of a file that a program has emptied, to write it again. It is stored again if there is no space for the
/// new content. Otherwise, a failed `cp` would destroy both.
final class FormerContent: Sendable {
  struct Content: Sendable {
    let bytes: [UInt8]
    let modified: Timestamp
  }

  private struct State {
    var content: Content?
    /// Nil unless there was no space for bytes that the program has written.
    var refusal: BlocktreeError?
    /// Nil if no content was kept.
    var emptiedAt: ContinuousClock.Instant?
    /// The file after the latest change through this opening.
    var lastChange: FileInfo?
    var hasWrites: Bool = false
    var isRestored: Bool = false
  }

  private let state: Mutex<State> = Mutex(State())
  private let memoryUsage: MemoryUsage

  init(_ memoryUsage: MemoryUsage) { self.memoryUsage = memoryUsage }

  var wasRefused: Bool { self.state.withLock { $0.refusal != nil } }
  var wasKept: Bool { self.state.withLock { $0.emptiedAt != nil } }

  /// Whether the file has no bytes from this opening, so that emptying it begins a save.
  var isBeforeSave: Bool { self.state.withLock { $0.isRestored || !$0.hasWrites && $0.emptiedAt == nil } }

  /// - Parameter content: nil if the former content needs no protection, or cannot get it.
  func beginSave(keeping content: Content?) {
    _ = self.take()
    self.memoryUsage.add(content?.bytes.count ?? 0)
    self.state.withLock { $0 = State(content: content, emptiedAt: content == nil ? nil : ContinuousClock.now) }
  }

  /// Fails all writes until the next save begins. Vim ignores that the file was not emptied, and would write into it.
  func refuseSave(_ error: BlocktreeError) {
    _ = self.take()
    self.state.withLock { $0 = State(refusal: error, emptiedAt: ContinuousClock.now, isRestored: true) }
  }

  deinit { _ = self.take() }

  /// Stores new content with the given function, and notes whether there was space for it.
  func recordingResult(_ store: () async throws -> FileInfo) async throws {
    let (refusal, isRestored) = self.state.withLock { state -> (BlocktreeError?, Bool) in
      state.hasWrites = true
      return (state.refusal, state.isRestored)
    }
    // Further programs that share the opening would write into the former content.
    if isRestored, let refusal { throw refusal }
    do { self.recordChange(try await store()) } catch {
      if let error = error as? BlocktreeError, [.limitReached, .noSpace].contains(error.reason) {
        self.state.withLock { $0.refusal = error }
      }
      throw error
    }
    // The program has continued after the error, so its content counts.
    if refusal != nil { _ = self.take() }
  }

  func recordChange(_ info: FileInfo) {
    // Answers can arrive out of order.
    self.state.withLock { if info.version >= $0.lastChange?.version ?? 0 { $0.lastChange = info } }
  }

  /// Whether the file has no content that was stored after this opening's last change.
  func mayOverwrite(_ present: FileInfo) -> Bool {
    present.size == 0 || self.state.withLock { $0.lastChange?.hasSameBytes(as: present) ?? false }
  }

  /// Returns the content, once, if there was no space for the new one.
  func takeIfSpaceIsLacking() -> Content? {
    guard self.wasRefused, let content = self.take() else { return nil }
    self.state.withLock { $0.isRestored = true }
    return content
  }

  /// Drops the content some time after the file was emptied. A file that is written for longer, such as a log, may be
  /// worth more than the former content, even if it is incomplete.
  func dropIfOld() {
    guard let emptiedAt = self.state.withLock({ $0.emptiedAt }) else { return }
    if ContinuousClock.now - emptiedAt > MountLimits.formerContentKeptTime { _ = self.take() }
  }

  private func take() -> Content? {
    let content: Content? = self.state.withLock { state in
      defer { state.content = nil }
      return state.content
    }
    self.memoryUsage.add(-(content?.bytes.count ?? 0))
    return content
  }
}

extension MountedTree {
  /// The limits that might refuse the new content of a file that a program is about to empty. Empty if the former
  /// content is too large to protect.
  func scarceLimits(of node: FUSENode, _ info: FileInfo) async -> [SpaceLimit] {
    guard info.size > 0, info.size <= MountLimits.formerContentSizeMax || self.takesOwnership(byEmptying: info),
      let path = try? self.path(of: node), let room = try? await self.tree.filesystemStatus(path)
    else { return [] }
    return room.limits.filter {
      !$0.isCounting && $0.availableByteCount < max(MountLimits.lowSpaceByteThreshold, info.size)
    }
  }

  func takesOwnership(byEmptying info: FileInfo) -> Bool {
    info.sharePermission != nil && !self.options.ownership.isOwnedByProfile(info)
  }

  /// Whether another member's content would exceed this user's quota, so that it could not be stored again.
  func exceedsOwnQuota(_ info: FileInfo, _ limits: [SpaceLimit]) -> Bool {
    self.takesOwnership(byEmptying: info)
      && limits.contains { if case .owner = $0.scope { $0.availableByteCount < info.size } else { false } }
  }

  /// Throws if a limit is exceeded, because then not even the former content could be stored again.
  func requireRoomToRestore(_ file: Tree.File, _ info: FileInfo, within limits: [SpaceLimit]) async throws {
    guard limits.contains(where: { $0.usedByteCount > $0.byteCountMax }) else { return }
    // Only a write to a new sector tells whether the trash can make room.
    let offset: UInt64 = info.size &+ UInt64(MountLimits.transferByteCountMax)
    _ = try await file.write([1], at: offset, setting: WrittenAttributes(), as: OpenFileChange(), after: nil)
    _ = try await file.truncate(to: info.size, as: OpenFileChange())
  }

  /// Reads a file that a program is about to empty; nil if it is too large.
  func formerContent(of file: Tree.File, _ info: FileInfo) async -> FormerContent.Content? {
    guard info.size <= MountLimits.formerContentSizeMax,
      info.size <= UInt64(max(self.cacheMemoryUsage.remainingByteCount, 0))
    else { return nil }
    var bytes: [UInt8] = []
    while UInt64(bytes.count) < info.size {
      let count = min(Int(info.size) - bytes.count, MountLimits.transferByteCountMax)
      guard let piece = try? await file.read(at: UInt64(bytes.count), count: count, since: nil), !piece.bytes.isEmpty
      else { return nil }
      bytes += piece.bytes
    }
    return FormerContent.Content(bytes: bytes, modified: info.modified)
  }

  /// Keeps the content for programs such as `sort -o` and Vim, which empty a file only after opening it.
  func keepContent(beforeEmptying opening: Opening, by thread: UInt32) async throws {
    let node: FUSENode = opening.file.node
    guard let formerContent = opening.formerContent, formerContent.isBeforeSave,
      let info = self.state.withLock({ $0.files.latestInfo(node) })
    else { return }
    var content: FormerContent.Content?
    let limits: [SpaceLimit] = await self.scarceLimits(of: node, info)
    if !limits.isEmpty, CallingProgram(thread: thread).command != .truncate {
      do {
        content = try await opening.file.use { file -> FormerContent.Content? in
          let present: FileInfo = try await file.describe()
          try await self.requireRoomToRestore(file, present, within: limits)
          return await self.formerContent(of: file, present)
        }
      } catch let error as BlocktreeError {
        formerContent.refuseSave(error)
        throw error
      }
    }
    formerContent.beginSave(keeping: content)
  }

  /// Stores the former content of a file again, if there was no space for what a program has written instead.
  func restoreFormerContent(_ opening: Opening) async {
    let node = opening.file.node
    guard let formerContent = opening.formerContent, formerContent.wasRefused,
      self.restoreExclusion.beginRestore(of: node)
    else { return }
    defer { self.restoreExclusion.endRestore(of: node) }
    // Other writers may have written something else.
    guard self.state.withLock({ $0.files.all(of: node) }).filter(\.file.isOpenForWriting).count == 1,
      let content = formerContent.takeIfSpaceIsLacking()
    else { return }
    let bytes: [UInt8] = content.bytes
    do {
      let present: FileInfo = try await opening.file.use { try await $0.describe() }
      guard formerContent.mayOverwrite(present) else { return }
      let asked = ContinuousClock.now
      var restored: FileInfo?
      for start in stride(from: 0, to: bytes.count, by: MountLimits.transferByteCountMax) {
        let piece = Array(bytes[start..<min(start + MountLimits.transferByteCountMax, bytes.count)])
        let change = OpenFileChange()
        restored = try await opening.file.use {
          try await $0.write(piece, at: UInt64(start), setting: WrittenAttributes(), as: change, after: nil)
        }
      }
      if let size = restored?.size, size > UInt64(bytes.count) {
        let change = OpenFileChange()
        restored = try await opening.file.use { try await $0.truncate(to: UInt64(bytes.count), as: change) }
      }
      // With a new time, `cp -u` and `make` would take the former content for the new one.
      let (times, change) = (AttributeChanges(modified: content.modified), OpenFileChange())
      let dated: FileInfo? = try? await opening.file.use { try await $0.setAttributes(times, as: change) }
      guard let restored = dated ?? restored else { return }
      self.recordNewVersion(restored)
      self.timedLeases?.recordChange(restored, asked: asked)
    } catch {
      self.dropFromCache(node)
      self.logError(error, "the former content of \(self.pathForLog(of: node, nil)) is lost")
    }
  }
}
