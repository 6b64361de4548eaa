// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Inodes
internal import Trust

/// The directories in a domain's backups that the root key does not open.
package struct ClosedDirectories: Sendable {
  /// Key-isolated directories. One that lies inside another has its id instead of a path.
  package private(set) var isolated: Set<String> = []
  /// Sites whose keys are in none of the parent cluster's chosen backups.
  package private(set) var withoutParentBackup: Set<String> = []

  /// Reads all records of the chosen backups.
  package init(in tree: BackupTree) async throws {
    for generation in tree.choice.generations.sorted() {
      let storage: BackupStorage = try tree.storage(of: generation)
      var records: [InodeRecord] = []
      try await storage.finder.forEachRecord { item in
        guard let record = BackupStorage.record(in: item), record.attributes.part.isCutOff else { return }
        if tree.keyFromReadcap(of: record) == nil { records.append(record) }
      }
      for record in records {
        self.isolated.insert(await Self.name(of: BlocktreeClient.FileID(record.fileID), in: tree))
      }
      if self.isolated.contains(where: { (try? TreePath(parsing: $0))?.isSameOrAncestor(of: storage.home) == true }) {
        continue
      }
      if try await !Self.opensHome(of: storage, in: tree) { self.withoutParentBackup.insert("\(storage.home)") }
    }
  }

  private static func opensHome(of storage: BackupStorage, in tree: BackupTree) async throws -> Bool {
    do {
      let entries: [BlocktreeClient.DirectoryEntry] = try await tree.list(storage.home)
      if storage.home.isRoot { return true }
      // The parent's backup can be from before the site was isolated, and then has outdated keys.
      for entry in entries where entry.id.generation == storage.backup.generation {
        guard let file = try? await tree.find(storage.home.appending(entry.name), followsLink: false) else { continue }
        if !file.record.attributes.part.isCutOff { _ = try tree.content(of: file) }
      }
      return tree.unnamedCounts[storage.home] ?? 0 == 0
    } catch let error as BlocktreeError
      where !storage.home.isRoot && [.noKey, .noBackups, .notFound].contains(error.reason)
    {
      return false
    }
  }

  /// A directory's path, or its id if the backups and keys do not tell the path.
  package static func name(of directory: BlocktreeClient.FileID, in tree: BackupTree) async -> String {
    (try? await Self.path(of: directory, in: tree))?.description ?? "\(directory)"
  }

  private static func path(of directory: BlocktreeClient.FileID, in tree: BackupTree) async throws -> TreePath? {
    var (way, next): ([Inodes.FileID], InodeRecord) = ([], try await tree.record(of: directory, at: .root))
    while next.fileID != .rootDirectory {
      guard way.count < TreePath.byteCountMax / 2, let parent = next.links.part.parents.first else { return nil }
      way.append(next.fileID)
      next = try await tree.record(of: BlocktreeClient.FileID(parent), at: .root)
    }
    var path: TreePath = .root
    for file in way.reversed() {
      let directory: BackupTree.FoundFile = try await tree.find(path, followsLink: false)
      guard let entry = try await tree.names(in: directory).values.first(where: { $0.fileID == file }) else {
        return nil
      }
      path = try path.appending(entry.name)
    }
    return path
  }
}
