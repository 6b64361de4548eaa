// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The attributes of a file that decide access to it.
package protocol AccessAttributes {
  var type: FileType { get }
  var rules: AccessRules { get }
  /// The share of this very directory.
  var share: Share? { get }
  var readcapHolders: [TreePath] { get }
}

extension AccessAttributes {
  /// The principal who may remove or rename the file in a sticky directory, besides the directory's owner.
  package var ownerInStickyDirectory: TreePath {
    self.share.flatMap { $0.isAutomatic ? $0.manager : nil } ?? self.rules.owner
  }
}

extension AttributesPart: AccessAttributes {
  package var readcapHolders: [TreePath] { self.readcaps.map(\.principal) }
}

extension FileInfo: AccessAttributes {}

/// Decides a caller's access to the files in one directory, for the filesystem service and the sector service.
///
/// Begin with ``start``, and call ``entering(_:for:)`` for each directory from the root down. Outside shared folders, a
/// file's `AccessRules` decide. Inside, the caller's role in the innermost share decides, and owner, group and mode do
/// not count. The keys of directories above give read access in addition.
///
/// A domain is private unless others may read and enter `/`. There, mode bits that do not name the caller only let it
/// pass, down to the first directory that does name it.
package struct PathAccess: Hashable, Sendable {
  /// The effect of the directories on the way. `Blocktree_V1_Audience` carries the raw values.
  package enum Way: UInt32, Sendable {
    /// The caller may not pass one of them. Only permissions of the caller's own count.
    case closed = 0
    /// All permissions count.
    case open = 1
    /// The caller may pass them all, but none names the caller, and the domain is private.
    case passed = 2
    /// There are none yet, because the next file is the root directory.
    case start = 3
  }

  package var way: Way
  /// The innermost share on the way.
  package let share: Share?
  /// Removed managers, each with the user who takes their place. ``share`` names that user already.
  package var standIns: [TreePath: TreePath] = [:]

  /// The access to the root directory, with which every walk begins.
  package static let start: PathAccess = PathAccess(way: .start, share: nil)
  package static let open: PathAccess = PathAccess(way: .open, share: nil)
  package static let belowClosedDirectory: PathAccess = PathAccess(way: .closed, share: nil)
  /// The directories on the way are unknown, and one of them may be shared without the caller.
  package static let unknown: PathAccess = PathAccess(way: .closed, share: Share(manager: .root))

  /// The access outside shared folders.
  package static func unshared(_ way: Way) -> PathAccess { PathAccess(way: way, share: nil) }

  /// Whether all permissions of the files here count, and the caller may know their names.
  package var isOpen: Bool { self.way == .open }
  /// Whether the caller only passes the directory that holds the files here.
  package var onlyPasses: Bool { self.way == .passed }
  /// Whether the caller may pass all directories on the way.
  package var mayPass: Bool { self.way != .closed }

  /// The access as if the domain were public. It decides about finding and calling processes.
  package var byModes: PathAccess {
    var access: PathAccess = self
    if access.mayPass { access.way = .open }
    return access
  }

  /// The access inside a shared folder, which does not depend on the directories above.
  package static func inside(_ share: Share, for caller: CallerIdentity) -> PathAccess {
    PathAccess(way: share.role(of: caller) == nil ? .closed : .open, share: share)
  }

  /// The permission that a caller needs to pass a directory.
  package static func passage(for caller: CallerIdentity) -> Permission {
    caller == .anonymous ? [.read, .execute] : .execute
  }

  /// The access to the files in the next directory on the way down.
  package func entering(_ directory: some AccessAttributes, for caller: CallerIdentity) -> PathAccess {
    if directory.share != nil, let share = self.share(of: directory) {
      var inside: PathAccess = .inside(share, for: caller)
      inside.standIns = self.standIns
      return inside
    }
    // A holder of the directory's key need not pass the directories above.
    guard self.share == nil, self.mayPass || self.holdsKey(of: directory, caller) else { return self }
    guard self.byModes.permits(Self.passage(for: caller), by: directory, for: caller) else {
      return .belowClosedDirectory
    }
    return .unshared(self.isPrivate(directory) && !self.names(caller, in: directory) ? .passed : .open)
  }

  /// Whether mode bits alone open nothing of a file here.
  private func isPrivate(_ file: some AccessAttributes) -> Bool {
    self.way == .start ? !file.rules.permits([.read, .execute], caller: .anonymous) : self.onlyPasses
  }

  /// Whether a file names the caller: by its share, or as its owner, in a grant, with a key, or in a group other than
  /// `/`. A grant to the group `/` names every user.
  package func names(_ caller: CallerIdentity, in file: some AccessAttributes) -> Bool {
    if let share = self.share(of: file) { return share.role(of: caller) != nil }
    return file.rules.names(caller) || self.holdsKey(of: file, caller)
  }

  /// Whether a file here is a directory that the caller only passes.
  package func onlyPasses(_ file: some AccessAttributes, for caller: CallerIdentity) -> Bool {
    file.type == .directory && self.entering(file, for: caller).onlyPasses
  }

  /// Whether the caller only passes a directory, and its mode allows listing it. Such a listing is filtered.
  package func permitsFilteredListing(of directory: some AccessAttributes, for caller: CallerIdentity) -> Bool {
    self.onlyPasses(directory, for: caller) && directory.rules.permits(.read, caller: caller)
  }

  /// The share that decides about a file here. A shared folder belongs to its own share.
  package func share(of file: some AccessAttributes) -> Share? {
    guard let own = file.share else { return self.share }
    return self.standIns[own.manager].map(own.managed) ?? own
  }

  /// Whether the caller has a permission for a file here, apart from keys.
  package func permits(_ wanted: Permission, by file: some AccessAttributes, for caller: CallerIdentity) -> Bool {
    guard let share = self.share(of: file) else { return self.permitsOutsideShares(wanted, by: file, for: caller) }
    var missing: Permission = wanted
    if let role = share.role(of: caller) { missing.formIntersection(role == .reader ? .write : []) }
    if missing.isEmpty { return true }
    guard file.type != .directory else { return false }
    // Grants on a single file count, but not for its owner, who could grant itself access before being removed.
    var grants: AccessRules = file.rules.belowClosedDirectory
    grants.mode = Mode(truncating: 0)
    return grants.permits(missing, caller: caller)
  }

  private func permitsOutsideShares(
    _ wanted: Permission, by file: some AccessAttributes, for caller: CallerIdentity
  ) -> Bool {
    guard self.mayPass else { return file.rules.belowClosedDirectory.permits(wanted, caller: caller) }
    guard self.isPrivate(file) else { return file.rules.permits(wanted, caller: caller) }
    // Users must find each other, to share and to call.
    let isReadingCredential: Bool = file.type == .credential && !wanted.contains(.write)
    let modeCounts: Bool = isReadingCredential || file.type == .directory && self.names(caller, in: file)
    return (modeCounts ? file.rules : file.rules.withoutBitsForAll).permits(wanted, caller: caller)
  }

  /// Whether the caller may reach and pass a directory, and has another permission for it.
  package func permitsEntering(
    _ directory: some AccessAttributes, with wanted: Permission, for caller: CallerIdentity
  ) -> Bool {
    (self.mayPass || directory.share != nil) && self.permits(wanted.union(.execute), by: directory, for: caller)
  }

  /// Whether the caller has a readcap for this very file that counts.
  package func holdsKey(of file: some AccessAttributes, _ caller: CallerIdentity) -> Bool {
    // As with grants: an owner can give itself the key of a file, though not of a directory.
    if self.share != nil, file.type != .directory, file.rules.owner == caller.path { return false }
    return file.readcapHolders.contains { caller.usesKey(of: $0) }
  }

  /// Whether the caller has an owner's rights for a file, such as changing its access list. In a share, the manager has
  /// them, and the file's owner only while it is a writer.
  package func hasOwnerRights(for file: some AccessAttributes, _ caller: CallerIdentity) -> Bool {
    guard let share = self.share(of: file) else { return file.rules.owner == caller.path }
    let role: Share.Role? = share.role(of: caller)
    return role == .manager || role == .writer && file.share == nil && file.rules.owner == caller.path
  }

  /// Whether the file is in a share in which the caller may write.
  package func isShareWriter(of file: some AccessAttributes, _ caller: CallerIdentity) -> Bool {
    self.share(of: file)?.role(of: caller).map { $0 >= .writer } ?? false
  }

  /// Whether the caller may know that a file exists, apart from the keys of directories above. An owner needs no
  /// permission, so that it can set the mode again after `chmod 0000`.
  package func reveals(_ file: some AccessAttributes, to caller: CallerIdentity) -> Bool {
    if self.isOpen || self.way == .start { return true }
    if self.onlyPasses, file.type == .credential || self.onlyPasses(file, for: caller) { return true }
    return self.hasOwnerRights(for: file, caller) || self.holdsKey(of: file, caller)
      || [Permission.read, .write, .execute].contains { self.permits($0, by: file, for: caller) }
  }

  /// Whether the sticky bit of a directory lets the caller remove only its own files.
  package func isSticky(_ directory: some AccessAttributes, for caller: CallerIdentity) -> Bool {
    directory.rules.mode.isSticky && self.share(of: directory) == nil && directory.rules.owner != caller.path
  }
}
