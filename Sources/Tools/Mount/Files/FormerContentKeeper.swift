// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Support

/// Reads a file's ``FormerContent`` before a program empties it near a quota, and stores it again after a failed save.
struct FormerContentKeeper<Tree: DomainTree> {
  private let mount: MountedTree<Tree>

  init(_ mount: MountedTree<Tree>) { self.mount = mount }

  /// The limits that might refuse the new content of a file that a program is about to empty. Empty if the former
  /// content is too large to protect.
  func scarceLimits(of node: FUSENode, _ info: FileInfo) async -> [SpaceLimit] {
    guard info.size > 0, info.size <= MountLimits.formerContentSizeMax || self.takesOwnership(byEmptying: info),
      let path = try? self.mount.path(of: node), let room = try? await self.mount.tree.filesystemStatus(path)
    else { return [] }
    return room.limits.filter {
      !$0.isCounting && $0.availableByteCount < max(MountLimits.lowSpaceByteThreshold, info.size)
    }
  }

  func takesOwnership(byEmptying info: FileInfo) -> Bool {
    info.sharePermission != nil && !self.mount.options.ownership.isOwnedByProfile(info)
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
      info.size <= UInt64(max(self.mount.cacheMemoryUsage.remainingByteCount, 0))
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
  func keepContent(beforeEmptying opening: MountedTree<Tree>.Opening, by thread: UInt32) async throws {
    let node: FUSENode = opening.file.node
    guard let formerContent = opening.formerContent, formerContent.isBeforeSave,
      let info = self.mount.state.withLock({ $0.files.latestInfo(node) })
    else { return }
    var content: FormerContent.Content?
    let limits: [SpaceLimit] = await self.scarceLimits(of: node, info)
    if !limits.isEmpty, CallingProgram(thread: thread).role != .emptier {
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
  func restore(_ opening: MountedTree<Tree>.Opening) async {
    let node: FUSENode = opening.file.node
    guard let formerContent = opening.formerContent, formerContent.wasRefused,
      self.mount.restoreExclusion.beginRestore(of: node)
    else { return }
    defer { self.mount.restoreExclusion.endRestore(of: node) }
    // Other writers may have written something else.
    guard self.mount.state.withLock({ $0.files.all(of: node) }).filter(\.file.isOpenForWriting).count == 1,
      let content = formerContent.takeIfSpaceIsLacking()
    else { return }
    let bytes: [UInt8] = content.bytes
    do {
      let present: FileInfo = try await opening.file.use { try await $0.describe() }
      guard formerContent.mayOverwrite(present) else { return }
      // Another user may have written this content.
      defer { self.mount.tree.ownContent?.with { $0.forget(present.id) } }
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
      self.mount.recordNewVersion(restored)
      self.mount.timedLeases?.recordChange(restored, asked: asked)
    } catch {
      self.mount.dropFromCache(node)
      self.mount.logError(error, "the former content of \(self.mount.pathForLog(of: node, nil)) is lost")
    }
  }
}
