// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
package import Trust

/// The owners and groups of files, as numbers of this machine.
///
/// Files of the profile's principal belong to the user who mounts. Files of other principals belong to `nobody`, except
/// for those that ``userIDs`` names. The group is that of the user if no other principal gets any permission by it.
/// Each other group has its own number; see ``DomainGroupIDMap``.
///
/// In a shared folder, all files that the principal may write are shown as the user's. Otherwise git, rsync and the
/// kernel's check of sticky directories would refuse changes that the share permits.
///
/// These numbers are only shown to people and programs, because the process checks permissions, not the kernel. The
/// exception is a mount that stores local owners: there, the kernel uses them for files without local attributes.
package struct Ownership: Sendable {
  /// The identity that the process checks permissions for.
  package let profileIdentity: CallerIdentity
  package let uid: UInt32
  package let gid: UInt32
  /// The user ids to show for principals, by their paths. May include the profile's own principal.
  package let userIDs: [TreePath: UInt32]
  private let groupIDs = DomainGroupIDMap()

  /// The number that Linux shows for an unknown user or group.
  package static let nobody: UInt32 = 65_534

  package init(caller: CallerIdentity, uid: UInt32, gid: UInt32, users: [TreePath: UInt32] = [:]) {
    self.profileIdentity = caller
    self.uid = uid
    self.gid = gid
    self.userIDs = users
  }

  package func ownerIDs(of info: FileInfo) -> (uid: UInt32, gid: UInt32) {
    guard let rules = AccessRules(info) else { return (Self.nobody, Self.nobody) }
    if info.sharePermission != nil, self.permitsProfile(.write, of: info), let person = self.profileIdentity.path {
      return (self.userIDs[rules.owner] ?? self.userIDs[person] ?? self.uid, self.gid)
    }
    let isOwn = rules.owner == self.profileIdentity.path
    return (self.userIDs[rules.owner] ?? (isOwn ? self.uid : Self.nobody), self.groupID(ofGroupIn: rules))
  }

  private func groupID(ofGroupIn rules: AccessRules) -> UInt32 {
    guard let path = self.profileIdentity.path else { return Self.nobody }
    // Every principal is in the group `/`. If that group has the same permissions as others, it makes no difference.
    let isOfNoMatter = rules.group.isRoot && rules.mode.group == rules.mode.others
    return rules.group == path || isOfNoMatter ? self.gid : self.groupIDs.groupID(of: rules.group)
  }

  /// The group that a program means by a number; nil if the mount has not shown such a group. The user's own group is
  /// the principal's path, which has no members.
  package func group(_ number: UInt32) -> TreePath? {
    number == self.gid ? self.profileIdentity.path : self.groupIDs.group(number)
  }

  /// Whether the process would permit an access, judging by the file's description.
  package func permitsProfile(_ wanted: Permission, of info: FileInfo) -> Bool {
    guard var permitted = info.sharePermission.map({ Permission(rawValue: $0) }) else {
      return AccessRules(info)?.permits(wanted, caller: self.profileIdentity) ?? false
    }
    // The mode still says whether a file is a program.
    if info.type != .directory, info.mode.rawValue & 0o111 == 0 { permitted.remove(.execute) }
    return wanted.isSubset(of: permitted)
  }
}
