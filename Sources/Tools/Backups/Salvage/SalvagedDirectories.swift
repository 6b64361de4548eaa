// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import SnapshotItems
internal import Trust

/// Keeps the directories and certificates of a damaged backup in memory, to find the paths of lost files.
package struct SalvagedDirectories: Sendable {
  private var items: [[UInt8]] = []
  private var byteCount: Int = 0

  /// Further directories are left out, so that their files have no paths.
  private static let byteCountMax: Int = 256 << 20

  package init() {}

  /// Adds the next encoded item: the record or blocks of a directory, or a certificate.
  package mutating func add(_ item: [UInt8]) {
    let isCertificate: Bool = EncodedItem(item)?.kind == .certificate
    guard self.byteCount < (isCertificate ? 2 : 1) * Self.byteCountMax else { return }
    self.items.append(item)
    self.byteCount += item.count
  }

  /// The paths of the chosen files of the backup's cluster, as far as the keys and the intact directories tell. Paths
  /// of directories end with a slash.
  package func paths(
    in summary: BackupSummary, _ keys: BackupReaderKeys, where isChosen: (_ inode: UInt64) -> Bool
  ) async throws -> [UInt64: [String]] {
    guard let chunk = try? BackupChunk(0..<1, self.items) else { return [:] }
    let backup: ReadableBackup = ReadableBackup("", summary, SingleChunk(content: chunk))
    let tree: BackupTree = BackupTree(keys, BackupChoice([backup], of: summary.domain))
    var paths: [UInt64: [String]] = [:]
    var pending: [TreePath] = [.root]
    var visited: Set<FileID> = []
    while let directory = pending.popLast() {
      let entries: [DirectoryEntry]
      // The caller names the files of an unreadable directory by their ids.
      do { entries = try await tree.list(directory) } catch is BlocktreeError { continue }
      for entry in entries where entry.id.generation == summary.generation {
        guard let path = try? directory.appending(PathComponent(entry.name)) else { continue }
        let isDirectory: Bool = entry.type == .directory
        if isChosen(entry.id.inode) { paths[entry.id.inode, default: []].append("\(path)\(isDirectory ? "/" : "")") }
        if isDirectory, visited.insert(entry.id).inserted { pending.append(path) }
      }
    }
    return paths
  }
}

private struct SingleChunk: BackupChunkSource {
  let content: BackupChunk
  let end: UInt64 = 1
  let linearSearchLengthMax: UInt64 = 1
  let verifiesAllStarts: Bool = true

  func start(atOrAfter position: UInt64, verifying: Bool) -> BackupChunkStart? {
    self.chunk(atOrAfter: position)?.items.first.map { BackupChunkStart(position: 0, key: $0.key) }
  }

  func chunk(atOrAfter position: UInt64) -> BackupChunk? { position == 0 ? self.content : nil }
}
