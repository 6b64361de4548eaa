// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

/// Empties a file that is too large for the trash to copy.
///
/// The domain keeps such a file only if it is closed, and the request has its name instead of its id. The name then
/// belongs to a new file, which takes over the kernel's node and the inode number.
struct LargeFileEmptier<Tree: DomainTree> {
  private let mount: MountedTree<Tree>

  init(_ mount: MountedTree<Tree>) { self.mount = mount }

  static func applies(to info: FileInfo) -> Bool {
    info.type == .file && info.size > MountLimits.copiedVersionSizeMax && info.linkCount == 1
  }

  /// Empties a node's file, unless it is small, has another name, or another program has it open.
  ///
  /// - Parameter own: the opening that the request has just made; nil for `truncate`. It is closed unless the result is
  ///   nil.
  /// - Returns: the empty file; nil if nothing was done.
  func empty(_ node: FUSENode, closing own: Tree.File?) async throws -> FileInfo? {
    if let own, !Self.applies(to: own.infoAtOpening) { return nil }
    guard let place = self.mount.state.withLock({ $0.nodes.entryName(of: node) }),
      let path = try? self.mount.path(of: place), let former = try? await self.mount.tree.describe(path),
      former.id == self.mount.state.withLock({ $0.nodes.file(node) }), Self.applies(to: former)
    else { return nil }
    try await self.mount.pendingReleases.wait(for: node)
    guard self.mount.replacementExclusion.beginRestore(of: node, besideOpenings: own == nil ? 0 : 1) else { return nil }
    defer { self.mount.replacementExclusion.endRestore(of: node) }
    guard self.mount.state.withLock({ $0.files.all(of: node).isEmpty }) else { return nil }
    await own?.close()
    let asked: ContinuousClock.Instant = .now
    defer { self.mount.timedLeases?.forgetDescription(of: former.id) }
    let info: FileInfo
    do { info = try await self.mount.tree.empty(path, expecting: former.id) } catch {
      // The name may have a new file nevertheless.
      self.mount.dropFromCache(name: place)
      throw error
    }
    self.mount.dropFromCache(place.directory)
    self.mount.cacheChange(of: place, to: info, asked: asked)
    // If a lookup has given the new file a node already, the kernel repeats the call with that one.
    guard self.mount.state.withLock({ $0.nodes.replaceFile(of: node, by: info.id, at: place) }) else {
      throw MountErrno(ESTALE)
    }
    return info
  }
}
