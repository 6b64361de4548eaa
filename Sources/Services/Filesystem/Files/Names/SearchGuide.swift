// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Tells an ``EntrySearch`` which directories it can leave out, by the indexes of this process's cluster.
struct SearchGuide: Sendable {
  /// The valid credentials that this cluster knows, by directory. Empty in a search for the trash.
  private(set) var credentials: [TreePath: [CredentialEntry]] = [:]
  /// The generation that the indexes cover; nil if all directories must be visited.
  private var generation: Generation?
  private var paths: Set<TreePath> = []
  private var inodes: Set<UInt64> = []
  private var marked: MarkedDirectories?
  /// A directory whose subdirectories must all be visited.
  private var top: TreePath?

  /// Leads to all credential files.
  ///
  /// - Parameter checksKeys: whether to lead to the directories whose keys a restore can lose, too.
  init(forCredentialsIn core: Filesystem, checksKeys: Bool) async throws(FilesystemError) {
    guard let member = core.role.replica(of: core.sectors.generation) else { return }
    do throws(SectorError) {
      try await member.waitUntilCurrent()
      if checksKeys { self.inodes = try await CutOffDirectories.withAncestors(in: member) }
    } catch {
      throw member.failure(error)
    }
    let valid: [CredentialEntry] = member.credentials.all
    self.credentials = Dictionary(grouping: valid) { $0.path.parent ?? .root }
    // The index does not know where a damaged credential file is.
    guard member.credentials.damaged.isEmpty else { return }
    self.generation = member.generation
    for entry in valid + member.credentials.lockedOut { self.paths.formUnion(entry.path.ancestors) }
    if checksKeys, !core.home.path.isRoot { self.top = core.home.path }
  }

  /// Leads to all directories that may have a trash.
  init(forTrashIn core: Filesystem, _ caller: CallerIdentity) async throws(FilesystemError) {
    // Other callers get a list of closed directories. It must not reveal which of these have a trash.
    guard let member = core.role.replica(of: core.sectors.generation), try await core.ownsRootDirectory(caller) else {
      return
    }
    do { try await member.waitUntilCurrent() } catch { throw member.failure(error) }
    self.marked = try? await MarkedDirectories(member.store, within: MarkedDirectories.timeInCallMax)
    if self.marked?.isComplete == true { self.generation = member.generation }
  }

  /// - Parameter path: the directory's path without symbolic links.
  func mustEnter(_ directory: FileID, at path: TreePath) -> Bool {
    directory.generation != self.generation || self.paths.contains(path) || path.parent == self.top
      || self.inodes.contains(directory.inode.rawValue) || self.marked?.mustEnter(directory.inode.rawValue) == true
  }
}
