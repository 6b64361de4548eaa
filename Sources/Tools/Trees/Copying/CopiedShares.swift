// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Decides what becomes of shares, and of the modes in them, when a tree is copied within the domain.
struct CopiedShares: Sendable {
  let client: Client
  /// Whether the copy takes the place of the original, and so must keep its shares.
  let isMove: Bool
  /// Whether the present directory of the copy is at or below a shared folder.
  private(set) var isInShare: Bool = false

  init(_ client: Client, isMove: Bool, to destination: RemotePath) async throws {
    (self.client, self.isMove) = (client, isMove)
    guard let parent = destination.parent else { return }
    do {
      self.isInShare = try await client.stat(parent.text).sharePermission != nil
    } catch let error as BlocktreeError {
      // The copy itself reports lasting errors.
      if error.isTransient { throw PathFailure(path: destination.text, error: error) }
    }
  }

  /// The value for entries that are copied into an existing directory.
  func entering(existing directory: FileInfo) -> CopiedShares {
    var inside: CopiedShares = self
    inside.isInShare = directory.sharePermission != nil
    return inside
  }

  /// Whether the copy of a file in a share will be outside all shares, where its mode counts.
  func leavesShares(_ original: FileInfo) -> Bool {
    original.sharePermission != nil && !self.isInShare && !(self.isMove && original.share?.isAutomatic == false)
  }

  /// The original without permissions that give no access there, but would give access to the copy.
  func restricted(_ original: FileInfo) -> FileInfo {
    var info: FileInfo = original
    info.access = self.isInShare && info.type == .directory ? [] : info.effectiveAccessList
    if self.leavesShares(original) {
      if let caller = self.client.profile.person, !caller.utf8.elementsEqual(info.owner.utf8) {
        info.owner = caller
        info.access = original.accessList(inheritedBy: info)
        info.mode = FileMode(rawValue: info.mode.rawValue | 0o600)
      }
      info.mode = FileMode(rawValue: info.mode.rawValue & 0o700 | (info.type == .directory ? 0o700 : 0o400))
    }
    return info
  }

  /// Requires that the caller can make the share of a directory again, with the same manager.
  func requireManager(of original: FileInfo, at path: RemotePath) throws {
    guard self.isMove, let manager = original.share?.manager,
      !manager.utf8.elementsEqual((self.client.profile.person ?? "").utf8)
    else { return }
    throw CommandFailure(
      "\(path): this move needs a copy, which would lose the folder's share; ask its manager, \(manager), to move it")
  }

  /// Requires that the caller can list all directories of a tree, and make their shares again at the destination.
  ///
  /// - Parameter acceptsReaders: whether cut-off directories may become ordinary ones.
  func requireMovable(_ source: RemotePath, to destination: RemotePath, acceptsReaders: Bool) async throws {
    _ = try await TreeWalk.run(from: source, directoryCountMax: .max) { (path: RemotePath) -> (Void, [RemotePath]) in
      let below: [RemotePath] = try await withErrorPath(path.text) {
        let info: FileInfo = try await self.client.stat(path.text, followsLink: false)
        try self.requireManager(of: info, at: path)
        guard acceptsReaders || !info.isCutOff else {
          throw CommandFailure(
            "\(path): this move needs a copy, which would not be key-isolated, so keys above would open it",
            remedy: "to allow that, use 'btrpc mv --accept-readers'")
        }
        if info.share?.isAutomatic == false { try await self.requireMayShare(path, at: destination) }
        var directories: [RemotePath] = []
        for try await entry in self.client.list(path.text) where entry.type == .directory {
          directories.append(path.appending(entry.name))
        }
        return directories
      }
      return ((), below)
    }
  }

  /// Throws if the destination is known to lie in a share in which the caller cannot share folders. Otherwise the
  /// process decides later.
  private func requireMayShare(_ folder: RemotePath, at destination: RemotePath) async throws {
    guard self.isInShare, let caller = self.client.profile.person,
      let manager = await self.client.ancestors(of: destination).compactMap(\.share).last?.manager, manager != caller,
      let root = try? await self.client.stat("/"), root.owner != caller
    else { return }
    throw CommandFailure(
      "\(folder): this move needs a copy, and only \(manager) can share a folder at \(destination); "
        + "choose another destination")
  }

  /// Gives the empty copy of a directory the share of the original, and returns the value for its entries. An
  /// automatic share is not needed there: outside shares, all copies become the caller's private files.
  func entering(_ original: FileInfo, copiedTo path: RemotePath, note: (String) -> Void) async throws -> CopiedShares {
    guard self.isMove, let share = original.share, !share.isAutomatic else { return self }
    do { try await self.client.share(path.text, with: []) } catch {
      // People would take the empty directory for the shared folder. The first error is the one to report.
      try? await self.client.permanent.remove(path.text, .directory)
      throw error
    }
    for member in share.members {
      do {
        try await self.client.share(path.text, with: [member.person], readOnly: !member.mayWrite)
      } catch let error as BlocktreeError where error.metadata["cause"] == "NOT_A_PERSON" {
        note("\(path): \(member.person) is no longer a member, because no such user was found")
      }
    }
    var inside: CopiedShares = self
    inside.isInShare = true
    return inside
  }
}
