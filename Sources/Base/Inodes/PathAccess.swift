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
/// Begin with ``open``, and call ``entering(_:for:)`` for each directory from the root down. Outside shared folders, a
/// file's `AccessRules` decide. Inside, the caller's role in the innermost share decides, and owner, group and mode do
/// not count. The keys of directories above give read access in addition.
package struct PathAccess: Hashable, Sendable {
  /// Whether the caller may pass the directories on the way. If not, only permissions of the caller's own count.
  package var isOpen: Bool
  /// The innermost share on the way.
  package let share: Share?
  /// Removed managers, each with the user who takes their place. ``share`` names that user already.
  package var standIns: [TreePath: TreePath] = [:]

  package static let open: PathAccess = PathAccess(isOpen: true, share: nil)
  package static let belowClosedDirectory: PathAccess = PathAccess(isOpen: false, share: nil)
  /// The directories on the way are unknown, and one of them may be shared without the caller.
  package static let unknown: PathAccess = PathAccess(isOpen: false, share: Share(manager: .root))

  /// The access inside a shared folder, which does not depend on the directories above.
  package static func inside(_ share: Share, for caller: CallerIdentity) -> PathAccess {
    PathAccess(isOpen: share.role(of: caller) != nil, share: share)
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
    guard self.share == nil, self.isOpen || self.holdsKey(of: directory, caller) else { return self }
    return self.permits(Self.passage(for: caller), by: directory, for: caller) ? .open : .belowClosedDirectory
  }

  /// The share that decides about a file here. A shared folder belongs to its own share.
  package func share(of file: some AccessAttributes) -> Share? {
    guard let own = file.share else { return self.share }
    return self.standIns[own.manager].map(own.managed) ?? own
  }

  /// Whether the caller has a permission for a file here, apart from keys.
  package func permits(_ wanted: Permission, by file: some AccessAttributes, for caller: CallerIdentity) -> Bool {
    guard let share = self.share(of: file) else {
      return (self.isOpen ? file.rules : file.rules.belowClosedDirectory).permits(wanted, caller: caller)
    }
    var missing: Permission = wanted
    if let role = share.role(of: caller) { missing.formIntersection(role == .reader ? .write : []) }
    if missing.isEmpty { return true }
    guard file.type != .directory else { return false }
    // Grants on a single file count, but not for its owner, who could grant itself access before being removed.
    var grants: AccessRules = file.rules.belowClosedDirectory
    grants.mode = Mode(truncating: 0)
    return grants.permits(missing, caller: caller)
  }

  /// Whether the caller may reach and pass a directory, and has another permission for it.
  package func permitsEntering(
    _ directory: some AccessAttributes, with wanted: Permission, for caller: CallerIdentity
  ) -> Bool {
    (self.isOpen || directory.share != nil) && self.permits(wanted.union(.execute), by: directory, for: caller)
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
    self.isOpen || self.hasOwnerRights(for: file, caller) || self.holdsKey(of: file, caller)
      || [Permission.read, .write, .execute].contains { self.permits($0, by: file, for: caller) }
  }

  /// Whether the sticky bit of a directory lets the caller remove only its own files.
  package func isSticky(_ directory: some AccessAttributes, for caller: CallerIdentity) -> Bool {
    directory.rules.mode.isSticky && self.share(of: directory) == nil && directory.rules.owner != caller.path
  }
}
