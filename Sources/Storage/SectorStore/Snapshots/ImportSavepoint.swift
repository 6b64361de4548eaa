// SPDX-License-Identifier: Apache-2.0

/// Lets a restore return to its complete import after it has changed the new store.
///
/// The savepoint is a copy of the index. While it exists, the store does not reuse the slots of imported blocks. All
/// calls block.
package struct ImportSavepoint: Sendable {
  private let folder: ImportDirectory
  private var path: String { self.folder.path + "/" + Self.fileName }

  private static let fileName: String = "index.sqlite.imported"
  /// The disk space that a large copy leaves for changes to the store. A small one makes no difference.
  private static let spareByteCount: UInt64 = 256 << 20
  private static let copyStepByteCount: Int = 1 << 20

  package init(in directory: String, files: any FileLayer = HostFiles()) {
    self.folder = ImportDirectory(path: directory, files: files)
  }

  func exists() throws(StoreError) -> Bool {
    try mappingFileErrors { () throws(FileError) in try self.folder.files.list(self.folder.path) }
      .contains(Self.fileName)
  }

  /// Copies the closed index, unless the disk is nearly full.
  func create() throws(FileError) {
    let (files, partial): (any FileLayer, String) = (self.folder.files, self.path + ".new")
    let index: any StoreFile = try files.open(self.folder.indexPath, create: false)
    let size: UInt64 = try index.size()
    try self.removeIfPresent(partial)
    // If SQLite could not empty its log, the main file is incomplete.
    if try files.list(self.folder.path).contains("index.sqlite-wal") {
      guard try files.open(self.folder.indexPath + "-wal", create: false).size() == 0 else { return }
    }
    guard try files.freeBytes(self.folder.path) >= size + min(8 * size, Self.spareByteCount) else { return }
    let copy: any StoreFile = try files.open(partial, create: true)
    for offset in stride(from: 0, to: size, by: Self.copyStepByteCount) {
      try copy.writeAll(try index.readUpTo(count: Self.copyStepByteCount, at: offset), at: offset)
    }
    try copy.sync()
    try files.rename(partial, to: self.path)
    try files.syncDirectory(self.folder.path)
  }

  /// Turns a closed store into its import again. Returns false, and changes nothing, if there is no savepoint.
  package func rollBack() throws(StoreError) -> Bool {
    guard try self.exists() else { return false }
    try mappingFileErrors { () throws(FileError) in
      try self.folder.removeHeader()
      for name in [ClosingState.fileName, "index.sqlite-wal", "index.sqlite-shm"] {
        try self.removeIfPresent(self.folder.path + "/" + name)
      }
      // SQLite must never apply the store's write-ahead log to the copy.
      try self.folder.files.syncDirectory(self.folder.path)
      try self.folder.files.rename(self.path, to: self.folder.indexPath)
      try self.folder.files.syncDirectory(self.folder.path)
    }
    return true
  }

  /// Makes the changes to the store final.
  package func remove() throws(StoreError) {
    try mappingFileErrors { () throws(FileError) in
      try self.removeIfPresent(self.path)
      try self.folder.files.syncDirectory(self.folder.path)
    }
  }

  private func removeIfPresent(_ path: String) throws(FileError) {
    do throws(FileError) { try self.folder.files.remove(path) } catch {
      guard error == .notFound else { throw error }
    }
  }
}
