// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support
internal import Trust

/// The name under which a path lookup has found a directory.
struct FoundDirectoryName: Sendable {
  /// The version of the directory's links part, which changes when the directory is renamed.
  let linksVersion: Version
  /// The directory that has the name, and the name there; nil if the lookup did not come from there.
  let name: (parent: InodeState, component: PathComponent)?
}

/// Directories whose names were confirmed after their links parts had been read.
///
/// A lookup reads the name first, and the links part of the directory afterwards. So the directory may have been
/// renamed in between, for example to move it to the trash. As long as a confirmed links part has not changed, it has
/// not.
final class ConfirmedDirectoryNames: Sendable {
  /// When there are this many directories, all are dropped.
  private static let countMax = 16_384

  private let linksVersions = Mutex<[FileID: Version]>([:])

  func contains(_ directory: FileID, _ linksVersion: Version) -> Bool {
    self.linksVersions.withLock { $0[directory] == linksVersion }
  }

  func insert(_ directory: FileID, _ linksVersion: Version) {
    self.linksVersions.withLock { versions in
      if versions.count >= Self.countMax, versions[directory] == nil { versions.removeAll() }
      versions[directory] = linksVersion
    }
  }
}

extension Edit {
  /// Requires that a directory still has the name under which a path lookup has found it. It may be in the trash now,
  /// and new entries would disappear with it.
  ///
  /// - Parameter found: that name; nil to skip this check.
  /// - Throws: `keyOutdated` if the directory was renamed. The caller must resolve the path again.
  func requireSameName(_ directory: InodeState, _ found: FoundDirectoryName?) async throws(FilesystemError) {
    guard let found else { return }
    let record = try self.originalRecord(of: directory)
    // The home and delegated directories never go to the trash. Their links part also changes for other reasons, and
    // that of the home may come from a slightly stale copy.
    if directory.fileID == self.filesystem.home.fileID || record.attributes.part.servedByGeneration != nil { return }
    guard record.links.part.version == found.linksVersion else { throw .keyOutdated(directory.fileID) }
    let confirmed = self.filesystem.confirmedDirectoryNames
    guard let name = found.name, !confirmed.contains(directory.fileID, found.linksVersion) else { return }
    // A cached name of the home was confirmed in the same way. Do not depend on the cluster above for it.
    if self.filesystem.isHomeStoredElsewhere(name.parent.fileID),
      let cached = self.filesystem.names.seen(name.component), cached.entry.fileID == directory.fileID,
      cached.links == found.linksVersion
    {
      return
    }
    var entry: DirectoryEntry?
    if let parent = try await self.filesystem.newestDirectoryOrStaleHome(name.parent)?.known {
      entry = try await self.filesystem.entry(name.component, in: name.parent, parent)
    }
    guard entry?.fileID == directory.fileID else { throw .keyOutdated(directory.fileID) }
    confirmed.insert(directory.fileID, found.linksVersion)
  }
}
