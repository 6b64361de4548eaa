// SPDX-License-Identifier: Apache-2.0

/// The files of indexes that SQLite has open, with the number of unsynced bytes of each, and whether a sync has failed.
///
/// After a failed sync, the kernel may have dropped the bytes that it could not write, and the next sync succeeds.
/// SQLite would continue: it does not report that it could not copy its own log into the main file, and later discards
/// that log. So no more bytes are written to such a file until it is opened again, which copies the log again.
struct IndexFiles: Sendable {
  private struct File: Sendable {
    let path: String
    var unsyncedBytes = 0
    var hasFailed = false
  }

  private static let logSuffix = "-wal"
  private static let names = ["/index.sqlite", "/index.sqlite" + logSuffix]

  private let unsyncedBytesMax: Int
  private var files: [Int32: File] = [:]

  init(unsyncedBytesMax: Int) { self.unsyncedBytesMax = unsyncedBytesMax }

  /// Registers an opened file by its descriptor. Files that belong to no index are ignored.
  mutating func opened(_ file: Int32, _ path: String) {
    self.files[file] = Self.names.contains { path.hasSuffix($0) } ? File(path: path) : nil
  }

  mutating func closed(_ file: Int32) { self.files[file] = nil }

  func isIndexFile(_ file: Int32) -> Bool { self.files[file] != nil }
  func hasSyncFailed(_ file: Int32) -> Bool { self.files[file]?.hasFailed ?? false }

  /// Whether a sync of an index has failed since it was opened, given the path of its main file.
  func hasSyncFailed(_ path: String) -> Bool {
    self.files.values.contains { $0.hasFailed && ($0.path == path || $0.path == path + Self.logSuffix) }
  }

  /// Counts written bytes. Returns whether the file must be synced now.
  mutating func needsSyncAfterWriting(_ count: Int, to file: Int32) -> Bool {
    guard let before = self.files[file]?.unsyncedBytes else { return false }
    let isDue = before + count >= self.unsyncedBytesMax
    self.files[file]?.unsyncedBytes = isDue ? 0 : before + count
    return isDue
  }

  mutating func markSyncFailed(_ file: Int32) { self.files[file]?.hasFailed = true }
}
