// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Support
internal import Trust

/// Copies the trash rule from above to each directory that is delegated or has a gateway, and has no rule of its own.
/// The processes of such a directory have no keys for the directories above, so they cannot read the rule there.
///
/// The copy stays when the directory is taken back, and is ignored from then on.
struct InheritedTrashRules: Sendable {
  let filesystem: Filesystem

  private static let updateInterval: Duration = .seconds(8)

  /// Updates the copies while this process leads, until the task is cancelled. This repeats updates that have failed,
  /// and passes on changes that other clusters have made.
  func run(_ jobs: JobMonitor) async {
    let worker: Worker = Worker("copying trash rules to delegated directories", every: Self.updateInterval)
    await worker.run(reportingTo: jobs) { _ in
      if self.filesystem.role.isLeading { try await self.update(atOrBelow: self.filesystem.home.path) }
    }
  }

  /// Updates the copies in the directories that this cluster stores. Tries all of them before it throws.
  func update(atOrBelow path: TreePath) async throws {
    let directories: Set<TreePath> = self.filesystem.role.sectorHostDirectories
    var failure: (any Error)?
    for directory in directories.union(self.filesystem.role.gatewayDirectories).sorted()
    where path.isSameOrAncestor(of: directory) {
      do {
        try await self.update(directory)
      } catch FilesystemError.noKey {
        // A directory that is cut off inherits no changes.
      } catch {
        failure = error
      }
    }
    if let failure { throw failure }
  }

  /// Updates the copy in one directory. Callers can leave failures to ``run(_:)``.
  func update(_ directory: TreePath) async throws {
    guard self.filesystem.home.path.isAncestor(of: directory) else { return }
    try await Retry.onConflict { () throws(FilesystemError) -> Void? in
      try await self.attemptUpdate(directory) ? () : nil
    }
  }

  /// - Returns: false after a conflict.
  private func attemptUpdate(_ path: TreePath) async throws(FilesystemError) -> Bool {
    let filesystem: Filesystem = self.filesystem
    var directory: InodeState = filesystem.homeDirectory
    var wanted: TrashRule?
    // Follow the entries without checking permissions, because directories can be closed to this process.
    for name in path.components.dropFirst(filesystem.home.path.components.count) {
      let (rule, record) = try await self.storedRule(of: directory)
      wanted = rule?.applying(to: record, in: filesystem.home) ?? wanted
      guard let entry = try await filesystem.newestEntry(name, in: directory)?.entry else { throw .notFound }
      directory = try await filesystem.state(of: entry)
    }
    wanted?.isInherited = true
    let (present, record) = try await self.storedRule(of: directory)
    guard present?.isInherited ?? true, present != wanted else { return true }
    var change = AttributeChange()
    change.trash = wanted ?? (try? TrashRule(keptSeconds: nil))
    var edit = Edit(filesystem, caller: .principal(filesystem.identity.path))
    edit.setAttributes(
      of: record, change,
      extendedAttributes: try filesystem.updatedExtendedAttributes(of: record, directory, after: change))
    return try await filesystem.commit(&edit) != nil
  }

  private func storedRule(of directory: InodeState) async throws(FilesystemError) -> (
    rule: TrashRule?, record: InodeRecord
  ) {
    guard let record = try await self.filesystem.newestVersion(directory)?.record else { throw .notFound }
    return (try Trash.trashRule(of: directory, record), record)
  }
}
