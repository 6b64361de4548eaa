// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support

// If the mount stores local owners, each file has a second owner, group and mode for the users of this machine, and the
// kernel checks permissions by these. All requests reach the domain as the profile's principal. So the domain must
// permit that principal everything that the kernel may permit: the owner's bits are wider there. The bits of group and
// others are the file's own.

extension MountedTree {
  /// The local attributes of a new file; nil if the mount does not store local owners.
  func newFileAttributes(by request: FUSERequest) -> UnixAttributes? {
    guard self.options.storesLocalOwners else { return nil }
    let (mode, device): (UInt32, UInt32)
    switch request.operation {
    case .create(_, let bits, _, _), .mkdir(_, let bits): (mode, device) = (bits, 0)
    case .mknod(_, let bits, let number): (mode, device) = (bits, number)
    case .symlink: (mode, device) = (0o777, 0)
    default: return nil
    }
    let kind = UnixAttributes.Kind(bits: mode)
    return UnixAttributes(
      uid: request.uid, gid: request.gid, mode: FileMode(rawValue: UInt16(truncatingIfNeeded: mode)), kind: kind,
      device: kind.isDevice ? device : 0)
  }

  /// The mode that a file has in the domain.
  func modeInDomain(_ mode: UInt32, isDirectory: Bool) -> FileMode {
    let mode = FileMode(rawValue: UInt16(truncatingIfNeeded: mode))
    guard self.options.storesLocalOwners else { return mode }
    // Leave out the set-id bits, which only apply on this machine.
    return FileMode(rawValue: isDirectory ? mode.rawValue & 0o1077 | 0o700 : mode.rawValue & 0o177 | 0o600)
  }

  /// The attributes that programs see.
  func localAttributes(_ info: FileInfo) -> (mode: UInt32, uid: UInt32, gid: UInt32, device: UInt32) {
    let (uid, gid) = self.options.ownership.ownerIDs(of: info)
    let kept = self.options.storesLocalOwners ? info.unix : nil
    var mode = kept?.mode ?? info.mode
    // A write clears the set-id bits only if the principal owns the file. Otherwise they would stay on a program that
    // another user has changed, so they never take effect here. In a share, every writer can set them.
    if self.options.obeysSetID, info.type == .file,
      !self.options.ownership.isOwnedByProfile(info) || info.sharePermission != nil
    {
      mode = mode.withoutEffectiveSetID
    }
    let type = info.type == .file ? kept?.kind.typeBits ?? info.type.typeBits : info.type.typeBits
    return (type | UInt32(mode.rawValue), kept?.uid ?? uid, kept?.gid ?? gid, kept?.device ?? 0)
  }

  /// The type of a listed file; 0 if unknown, because a FIFO without a description looks like a regular file.
  func typeBits(of entry: DirectoryEntry) -> UInt32 {
    guard self.options.storesLocalOwners, entry.type == .file else { return entry.type.typeBits }
    return entry.info.map { self.localAttributes($0).mode & S_IFMT } ?? 0
  }

  /// Describes a new or linked file again if the answer lacks its local attributes.
  func fetchMissingUnixAttributes(_ info: FileInfo, at place: EntryName) async throws -> FileInfo {
    guard self.options.storesLocalOwners, info.unix == nil else { return info }
    return try await self.tree.describe(try self.path(of: place))
  }

  /// Adds the effect of `chmod` and `chown` on the local attributes to `changes`, if the mount stores local owners.
  func add(_ change: FUSEAttributeChange, of node: FUSENode, to changes: inout AttributeChanges) async throws {
    guard self.options.storesLocalOwners else { return }
    let isDirectory = self.state.withLock { $0.nodes.isDirectory(node) }
    changes.mode = nil
    if let mode = change.mode {
      changes.unix = UnixAttributes(mode: FileMode(rawValue: UInt16(truncatingIfNeeded: mode)))
      // The mode of the mounted directory itself stays, because it decides who may enter the tree from other machines.
      if node != .root { changes.mode = self.modeInDomain(mode, isDirectory: isDirectory) }
      // New files inherit the group of such a directory, so it must be stored.
      if isDirectory, mode & S_ISGID != 0 {
        changes.unix?.gid = self.localAttributes(try await self.describe(node)).gid
      }
    }
    if change.uid != nil || change.gid != nil {
      if changes.unix == nil { changes.unix = UnixAttributes() }
      changes.unix?.uid = change.uid
      if let gid = change.gid { changes.unix?.gid = gid }
      // Clear the set-id bits in the same step, so that they never apply to another owner.
      changes.clearsSetID = change.clearsSetID && change.mode == nil
    }
    // `chown` without an effect still updates the time of the last change.
    if changes == AttributeChanges(), change.size == nil { changes.unix = UnixAttributes() }
  }

  /// Clears the set-id bits of a file that was truncated on opening, by a user who may not keep them.
  func clearSetID(ofOpened node: FUSENode) async throws {
    guard self.options.storesLocalOwners else { return }
    let asked = ContinuousClock.now
    let changed = try await self.clearSetID(node, try await self.describe(node))
    self.timedLeases?.recordChange(changed, asked: asked)
  }
}

extension UnixAttributes.Kind {
  /// - Parameter bits: the mode, as in `st_mode`.
  fileprivate init(bits: UInt32) {
    switch bits & S_IFMT {
    case S_IFIFO: self = .fifo
    case S_IFSOCK: self = .socket
    case S_IFCHR: self = .characterDevice
    case S_IFBLK: self = .blockDevice
    default: self = .ordinary
    }
  }

  /// The type bits of `st_mode`; nil if the type in the domain applies.
  fileprivate var typeBits: UInt32? {
    switch self {
    case .fifo: S_IFIFO
    case .socket: S_IFSOCK
    case .characterDevice: S_IFCHR
    case .blockDevice: S_IFBLK
    default: nil
    }
  }

  fileprivate var isDevice: Bool { self == .characterDevice || self == .blockDevice }
}
