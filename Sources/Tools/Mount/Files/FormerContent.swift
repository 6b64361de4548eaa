// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Synchronization

/// The content of a file that a program has emptied, to write it again. It is stored again if there is no space for the
/// new content. Otherwise, a failed `cp` would destroy both.
final class FormerContent: Sendable {
  private struct State {
    var bytes: [UInt8]?
    /// Whether there was no space for the last bytes that the program has written.
    var lacksSpace = false
  }

  private let state: Mutex<State>
  private let memoryUsage: MemoryUsage
  private let emptiedAt = ContinuousClock.now

  init(_ bytes: [UInt8], _ memoryUsage: MemoryUsage) {
    self.state = Mutex(State(bytes: bytes))
    self.memoryUsage = memoryUsage
    memoryUsage.add(bytes.count)
  }

  deinit { _ = self.take() }

  /// Stores new content with the given function, and notes whether there was space for it.
  func recordingResult(_ store: () async throws -> Void) async throws {
    let hadFailed = self.state.withLock { $0.lacksSpace }
    do { try await store() } catch {
      if let error = error as? BlocktreeError, [.limitReached, .noSpace].contains(error.reason) {
        self.state.withLock { $0.lacksSpace = true }
      }
      throw error
    }
    // The program has continued after the error, so its content counts.
    if hadFailed { _ = self.take() }
  }

  /// Returns the content, once, if there was no space for the new one.
  func takeIfSpaceIsLacking() -> [UInt8]? { self.state.withLock { $0.lacksSpace } ? self.take() : nil }

  /// Drops the content some time after the file was emptied. A file that is written for longer, such as a log, may be
  /// worth more than the former content, even if it is incomplete.
  func dropIfOld() {
    if ContinuousClock.now - self.emptiedAt > MountLimits.formerContentKeptTime { _ = self.take() }
  }

  private func take() -> [UInt8]? {
    let bytes = self.state.withLock { state in
      defer { state.bytes = nil }
      return state.bytes
    }
    self.memoryUsage.add(-(bytes?.count ?? 0))
    return bytes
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

  /// Reads a file that a program is about to empty; nil if it is too large.
  func formerContent(of file: Tree.File, _ info: FileInfo) async -> FormerContent? {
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
    return FormerContent(bytes, self.cacheMemoryUsage)
  }

  /// Stores the former content of a file again, if there was no space for what a program has written instead.
  func restoreFormerContent(_ opening: Opening) async {
    let node = opening.file.node
    // If other programs have the file open, they may have written something else.
    guard let formerContent = opening.formerContent, self.state.withLock({ $0.files.all(of: node).count }) == 1,
      let bytes = formerContent.takeIfSpaceIsLacking()
    else { return }
    do {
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
      guard let restored else { return }
      self.recordNewVersion(restored)
      self.timedLeases?.recordChange(restored, asked: asked)
    } catch {
      self.dropFromCache(node)
      self.logError(error, "the former content of \(self.pathForLog(of: node, nil)) is lost")
    }
  }
}
