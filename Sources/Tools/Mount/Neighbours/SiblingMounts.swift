// SPDX-License-Identifier: Apache-2.0

internal import FUSE
private import Support
package import Trust

/// Other mounts on this machine that show the same files.
///
/// Each mount is a separate device. So programs such as `cp` and `mv` treat a file in two mounts as two files, and
/// would replace it by itself. ``SelfReplacementCheck`` describes the protection against this.
package final class SiblingMounts: Sendable {
  /// A folder of this machine that shows a directory of the domain.
  package struct Folder: Hashable, Sendable {
    package let path: String
    package let root: TreePath
    /// Whether the folder belongs to the mount that asks, or is a bind mount of it.
    package let isOwn: Bool

    package init(path: String, root: TreePath, isOwn: Bool) {
      self.path = path
      self.root = root
      self.isOwn = isOwn
    }

    /// The path in the domain for an absolute path of this machine; nil if that is not in the folder.
    func domainPath(of path: String) -> TreePath? {
      let (folder, path) = (Array(self.path.utf8), Array(path.utf8))
      guard path.starts(with: folder) else { return nil }
      let rest = path.dropFirst(folder.count)
      guard rest.isEmpty || rest.first == UInt8(ascii: "/") || folder == [UInt8(ascii: "/")] else { return nil }
      var components = self.root.components
      for name in rest.split(separator: UInt8(ascii: "/")) {
        guard let component = try? PathComponent(bytes: Array(name)) else { return nil }
        components.append(component)
      }
      return try? TreePath(components)
    }
  }

  /// How long removed or replaced files stay in the trash while other mounts show the same files, if no directory sets
  /// a time: a day.
  static let siblingTrashRetentionSeconds: UInt32 = 86_400

  private let mountedDirectory: DomainPath
  private let mountPoint: String
  private let mountListCache = MountListCache(type: DomainMount.type)
  private let cachedFolders = Mutex<(mounts: [FUSEMount], folders: [Folder])>(([], []))
  private let onSiblingsChanged: @Sendable (Bool) -> Void

  /// - Parameters:
  ///   - source: the mounted directory.
  ///   - folder: the mount point.
  ///   - noteChange: called with whether other mounts show the same files, when that changes.
  package init(of source: DomainPath, at folder: String, noteChange: @escaping @Sendable (Bool) -> Void) {
    self.mountedDirectory = source
    self.mountPoint = folder
    self.onSiblingsChanged = noteChange
  }

  /// The folders that show files of this mount, including its own; empty if there is no other one.
  package var foldersIncludingOwn: [Folder] {
    let mounts = self.mountListCache.currentMounts
    return self.cachedFolders.withLock { known in
      if known.mounts == mounts { return known.folders }
      let own = mounts.last { $0.path.utf8.elementsEqual(self.mountPoint.utf8) }?.minorDevice
      let folders = Self.foldersMarkingOwn(mounts, showing: self.mountedDirectory, own: own)
      let hasNeighbours = folders.contains { !$0.isOwn }
      if hasNeighbours == known.folders.isEmpty { self.onSiblingsChanged(hasNeighbours) }
      known = (mounts, hasNeighbours ? folders : [])
      return known.folders
    }
  }

  /// The folders where files of a directory are already mounted.
  package static func folders(showing source: DomainPath) -> [Folder] {
    Self.foldersMarkingOwn((try? FUSEMount.list(ofType: DomainMount.type)) ?? [], showing: source, own: nil)
  }

  private static func foldersMarkingOwn(_ mounts: [FUSEMount], showing source: DomainPath, own: UInt32?) -> [Folder] {
    mounts.compactMap { mount in
      guard let other = try? DomainPath(parsing: mount.source), other.domain == source.domain else { return nil }
      var components = other.path.components
      for name in mount.pathInSource.utf8.split(separator: UInt8(ascii: "/")) {
        guard let component = try? PathComponent(bytes: Array(name)) else { return nil }
        components.append(component)
      }
      guard let root = try? TreePath(components),
        root.isSameOrAncestor(of: source.path) || source.path.isSameOrAncestor(of: root)
      else { return nil }
      return Folder(path: mount.path, root: root, isOwn: mount.minorDevice == own)
    }
  }
}

extension [SiblingMounts.Folder] {
  /// The file at an absolute path of this machine, and whether the path leads through the mount that asks; nil if none
  /// of the folders contains the path.
  func fileInMounts(at path: String) -> (path: TreePath, isOwn: Bool)? {
    // Programs see the innermost folder.
    for folder in self.sorted(by: { $0.path.utf8.count > $1.path.utf8.count }) {
      if let file = folder.domainPath(of: path) { return (file, folder.isOwn) }
    }
    return nil
  }
}
