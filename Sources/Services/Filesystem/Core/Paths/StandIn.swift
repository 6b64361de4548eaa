// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Lets the owner of the root directory take the place of removed users: as the manager of their shares, and for their
/// items in the trash. That is no new power, because the owner could add such a user again.
///
/// Nothing is stored, so a user who is added again has the former rights, and the owner loses them.
struct StandIn: Sendable {
  private let core: Filesystem
  private let caller: CallerIdentity

  init(_ core: Filesystem, for caller: CallerIdentity) { (self.core, self.caller) = (core, caller) }

  /// The share with the caller as its manager, if the caller stands in; otherwise unchanged.
  func applied(to share: Share?) async -> Share? {
    guard let share, let owner = await self.substitute(for: share.manager) else { return share }
    return share.managed(by: owner)
  }

  /// The access with which to judge or enter a directory that has this share of its own.
  func applied(to access: PathAccess, meeting share: Share?) async -> PathAccess {
    guard let share, let owner = await self.substitute(for: share.manager) else { return access }
    var access: PathAccess = access
    access.standIns[share.manager] = owner
    return access
  }

  /// The caller's access inside the last directory of a way.
  func entering(_ way: some Sequence<InodeRecord>, from start: PathAccess) async -> PathAccess {
    var access: PathAccess = start
    for record in way {
      let directory: AttributesPart = record.attributes.part
      access = await self.applied(to: access, meeting: directory.share).entering(directory, for: self.caller)
    }
    return access
  }

  /// The note with the rights of removed users added to the caller's.
  func applied(to note: KeptNote?) async -> KeptNote? {
    guard var note else { return nil }
    for user in note.users(withMoreRightsThan: self.caller) {
      if let owner = await self.substitute(for: user) { note.addRights(of: user, to: owner) }
    }
    return note
  }

  /// The caller's path if the caller stands in for a user. Nil also if that cannot be confirmed now.
  private func substitute(for user: TreePath) async -> TreePath? {
    guard user != self.caller.path, self.core.removedUsers.mayContain(user),
      (try? await self.core.ownsRootDirectory(self.caller)) == true, await self.core.removedUsers.contains(user)
    else { return nil }
    return self.caller.path
  }
}
