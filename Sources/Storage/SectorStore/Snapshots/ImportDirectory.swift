// SPDX-License-Identifier: Apache-2.0

/// A directory in which a store is built from a snapshot, or from differences.
struct ImportDirectory: Sendable {
  let path: String
  let files: any FileLayer

  var indexPath: String { self.path + "/index.sqlite" }

  /// Creates the directory if necessary, and locks it. Throws `alreadyExists` if it is a store.
  func lock() throws(StoreError) -> any FileLock {
    var held: (any FileLock)?
    do throws(FileError) {
      try self.files.makeDirectory(self.path)
      let lock = try self.files.lock(self.path + "/lock")
      held = lock
      guard try !self.files.list(self.path).contains(StoreHeader.fileName) else { throw .exists }
      for name in ["log", "data"] { try self.files.makeDirectory(self.path + "/" + name) }
      return lock
    } catch {
      held?.release()
      throw error == .exists ? .alreadyExists : StoreError(error)
    }
  }

  /// Removes all files of a subdirectory, durably.
  func empty(_ part: String) throws(FileError) {
    let path = self.path + "/" + part
    for name in try self.files.list(path) { try self.files.remove(path + "/" + name) }
    try self.files.syncDirectory(path)
  }

  /// Removes an import. The data files go first: they may be links to those of a store, and an import that finds no
  /// index must not write to them.
  func clear() throws(StoreError) {
    try mappingFileErrors { () throws(FileError) in
      for part in ["log", "data"] { try self.empty(part) }
      for name in try self.files.list(self.path) where name.hasPrefix("index.sqlite") {
        try self.files.remove(self.path + "/" + name)
      }
      try self.files.syncDirectory(self.path)
    }
  }

  /// Writes an empty log, and last the header. Index and blocks must be durable.
  func makeStore(_ configuration: StoreConfiguration, after index: LogIndex, hardState: LogTermAndVote)
    throws(FileError)
  {
    // Remove files of an import that was interrupted at this point.
    try self.empty("log")
    var segments = try SegmentedLog.create(
      at: self.path + "/log", generation: configuration.generation, segmentBytes: configuration.logSegmentBytes,
      firstIndex: index.next, files: self.files)
    if hardState != LogTermAndVote() {
      try segments.ensureSpace(byteCount: SegmentedLog.hardStateBytes)
      segments.setHardState(hardState)
      try segments.sync()
    }
    try self.files.syncDirectory(self.path + "/data")
    try StoreHeader(configuration).write(to: self.path, files: self.files)
  }

  /// Makes sure that the directory is not a store, after `makeStore` has failed.
  func removeHeader() throws(FileError) {
    guard try self.files.list(self.path).contains(StoreHeader.fileName) else { return }
    try self.files.remove(self.path + "/" + StoreHeader.fileName)
    try self.files.syncDirectory(self.path)
  }
}

func mappingFileErrors<Value>(_ body: () throws(FileError) -> Value) throws(StoreError) -> Value {
  do throws(FileError) { return try body() } catch { throw StoreError(error) }
}
