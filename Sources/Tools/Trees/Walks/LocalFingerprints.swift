// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The state of local files at the time of a comparison, in eight bytes for each file.
struct LocalFingerprints: Sendable {
  private var values: [Int] = []

  mutating func add(_ path: String, _ file: LocalFile.Description) { self.values.append(Self.value(path, file)) }

  /// The paths that were written or created since. If there is none, but a file is gone, returns `directory`. Blocks.
  func changes(among paths: [String], in directory: String, describe: (String) -> LocalFile.Description?) -> [String] {
    var unseen: Set<Int> = Set(self.values)
    let changed: [String] = paths.filter { path in
      describe(path).map { unseen.remove(Self.value(path, $0)) == nil } ?? false
    }
    return changed.isEmpty && !unseen.isEmpty ? [directory] : changed
  }

  /// Leaves out the inode number, which FAT does not keep, and a directory's times, which excluded files change.
  private static func value(_ path: String, _ file: LocalFile.Description) -> Int {
    var hasher: Hasher = Hasher()
    hasher.combine(Array(path.utf8))
    if file.kind != .directory {
      hasher.combine(file.size)
      hasher.combine([file.modified, file.statusChanged])
    }
    return hasher.finalize()
  }
}
