// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import CLinux
internal import FoundationEssentials
private import Glibc
internal import Support

/// A local folder, on any kind of disk, that contains backups.
package final class LocalBackupLocation: BackupLocation {
  package let storePath: String
  /// Folders with names that may not be durable yet.
  private let unsyncedFolders = Mutex(Set<String>())
  /// Nil until the first write in a batch, and on filesystems that must sync each file.
  private let batch: Mutex<(files: FileBatch, filesystem: FilesystemSync)?> = Mutex(nil)

  private static let partialSuffix = ".partial"
  /// Syncing a whole filesystem also waits for other programs' writes, so it pays only for more folders than this.
  private static let separateSyncsMax: Int = 8

  package init(_ path: String) { self.storePath = path }

  private func path(_ file: String) -> String { file.isEmpty ? self.storePath : "\(self.storePath)/\(file)" }

  /// The path at which a file can be read now.
  private func currentPath(_ file: String) -> String {
    self.batch.withLock { $0 }?.files.temporaryPath(of: self.path(file)) ?? self.path(file)
  }

  package func asFile() async throws -> (folder: any BackupLocation, name: String, byteCount: UInt64)? {
    let path = self.storePath
    let found = try await Self.unlessMissing { try LocalFile.describe(path, followsLink: true) }
    guard let found, found.kind == .file else { return nil }
    let (folder, name) = LocalFile.split(path)
    return (LocalBackupLocation(folder), name, found.size)
  }

  package func list(_ folder: String) async throws -> [String]? {
    let path = self.path(folder)
    let names = try await Self.unlessMissing {
      try LocalFile.list(path).filter { !$0.hasSuffix(Self.partialSuffix) }
    }
    // The caller relies on these names, but an interrupted run may not have made them durable.
    if names != nil { _ = self.unsyncedFolders.withLock { $0.insert(path) } }
    return names
  }

  package func describe(_ file: String) async throws -> (byteCount: UInt64, modified: Timestamp)? {
    let path = self.currentPath(file)
    guard let found = try await Self.unlessMissing({ try LocalFile.describe(path) }) else { return nil }
    // The caller relies on this file, but an interrupted run may not have made its name or its folder's name durable.
    let folder = LocalFile.split(path).directory
    self.unsyncedFolders.withLock { $0.formUnion([folder, LocalFile.split(folder).directory]) }
    return (found.size, found.modified)
  }

  package func readWhole(_ file: String, limit: Int) async throws -> [UInt8]? {
    let path = self.currentPath(file)
    return try await Self.unlessMissing {
      guard let bytes = try LocalFile.readWholeIfSmall(path, limit: limit) else {
        throw BlocktreeError.backupDamaged(path, .trailingBytes, at: UInt64(limit))
      }
      return bytes
    }
  }

  package func read(_ file: String, at offset: UInt64, count: Int) async throws -> [UInt8]? {
    let path = self.path(file)
    return try await Self.unlessMissing {
      // Do not wait for the writer of a pipe.
      let descriptor = try LocalFile.open(path, O_RDONLY | O_NONBLOCK)
      defer { LocalFile.close(descriptor) }
      do {
        return Array(try LocalFile.read(descriptor, count: count, at: Int64(clamping: offset)))
      } catch let error as BlocktreeError {
        throw error.replacingPath(path)
      }
    }
  }

  private static func unlessMissing<Result: Sendable>(
    _ body: @escaping @Sendable () throws -> Result
  ) async throws -> Result? {
    do {
      return try await LocalFile.onThread(body)
    } catch let error as BlocktreeError where error.reason == .localFile && error.code == .notFound {
      return nil
    }
  }

  package func write(_ bytes: [UInt8], to file: String) async throws {
    try await self.write(bytes, to: self.path(file), replaces: true)
  }

  package func writeIfMissing(_ bytes: [UInt8], to file: String) async throws {
    try await self.write(bytes, to: self.path(file), replaces: false)
  }

  package func writeInBatch(_ bytes: [UInt8], to file: String) async throws {
    try await self.write(bytes, to: self.path(file), replaces: true, isInBatch: true)
  }

  package func endBatchIfFull() async throws {
    guard let files = self.batch.withLock({ $0 })?.files, files.isFull else { return }
    try await LocalFile.onThread { try files.finish() }
  }

  /// Nil if the files of this folder must be synced one by one.
  private func batch(for folder: String) throws -> FileBatch? {
    try self.batch.withLock { batch in
      if batch == nil, let filesystem = try FilesystemSync(of: folder) {
        batch = (FileBatch { try filesystem.run() }, filesystem)
      }
      return batch?.filesystem.covers(folder) == true ? batch?.files : nil
    }
  }

  private func write(_ bytes: [UInt8], to path: String, replaces: Bool, isInBatch: Bool = false) async throws {
    let (folder, _) = LocalFile.split(path)
    // Two programs may add a missing file at the same time, so each needs its own partial file.
    let partial = (replaces ? path : "\(path).\(UInt64.random(in: .min ... .max))") + Self.partialSuffix
    let made = try await LocalFile.onThread {
      let made = try Self.makeFolder(folder)
      if isInBatch, let batch = try self.batch(for: folder) {
        try batch.add(bytes, as: path, through: partial)
        return made
      }
      do {
        try LocalFile.Durable.write(bytes, to: path, through: partial, replaces: replaces, syncsName: false)
      } catch  where !replaces {
        if LocalFile.withPath(path, { access($0, F_OK) }) == 0 { return made }
        // Some disks have no links, such as those with FAT.
        guard errno == ENOENT else { throw error }
        try LocalFile.Durable.write(bytes, to: path, through: partial, syncsName: false)
      }
      return made
    }
    self.unsyncedFolders.withLock { changed in
      changed.insert(folder)
      for folder in made { changed.insert(LocalFile.split(folder).directory) }
    }
  }

  /// Creates a folder and missing parents. Returns the ones that were created.
  private static func makeFolder(_ path: String) throws -> [String] {
    if LocalFile.withPath(path, { mkdir($0, 0o700) }) == 0 { return [path] }
    switch errno {
    case EEXIST: return []
    case ENOENT:
      let parent = LocalFile.split(path).directory
      guard parent != path, parent != "." else { throw BlocktreeError.localFile(path, ENOENT) }
      let made: [String] = try self.makeFolder(parent)
      // The parent can be a symbolic link to a disk that is not there.
      guard LocalFile.withPath(parent, { access($0, F_OK) }) == 0 else { throw BlocktreeError.localFile(parent, errno) }
      return try made + self.makeFolder(path)
    default: throw BlocktreeError.localFile(path, errno)
    }
  }

  package func makeWritesDurable() async throws {
    let folders = self.unsyncedFolders.withLock { exchange(&$0, with: []) }
    try await LocalFile.onThread {
      try self.batch.withLock { $0.take() }?.files.finish()
      let filesystem: FilesystemSync? =
        folders.count > Self.separateSyncsMax ? try FilesystemSync(of: self.storePath) : nil
      try filesystem?.run()
      for folder in folders where filesystem?.covers(folder) != true {
        do throws(BlocktreeError) { try LocalFile.Durable.synchronize(directory: folder) } catch {
          // Some filesystems do not support `fsync` for folders, and do not need it.
          guard error.metadata["errno"] == "\(EINVAL)" else { throw error }
        }
      }
    }
  }

  package func remove(_ file: String) async throws {
    let path = self.path(file)
    _ = try await Self.unlessMissing {
      guard LocalFile.withPath(path, { unlink($0) }) == 0 else { throw BlocktreeError.localFile(path, errno) }
    }
    _ = self.unsyncedFolders.withLock { $0.insert(LocalFile.split(path).directory) }
  }

  package func setAside(_ file: String, as other: String) async throws {
    let (path, new) = (self.path(file), self.path(other))
    let folders = [LocalFile.split(path).directory, LocalFile.split(new).directory]
    try await LocalFile.onThread {
      _ = try Self.makeFolder(folders[1])
      let renamed = LocalFile.withPath(path) { path in LocalFile.withPath(new) { rename(path, $0) } }
      guard renamed == 0 else { throw BlocktreeError.localFile(path, errno) }
    }
    self.unsyncedFolders.withLock { $0.formUnion(folders) }
  }

  package func removePartialFiles(in folder: String) async throws {
    let path = self.path(folder)
    _ = try await Self.unlessMissing {
      for name in try LocalFile.list(path) where name.hasSuffix(Self.partialSuffix) {
        if folder.isEmpty, !ForeignFiles.isStoreLeftover(name) { continue }
        _ = LocalFile.withPath("\(path)/\(name)") { unlink($0) }
      }
    }
  }

  package func withLock<Result: Sendable>(
    on file: String, isShared: Bool, _ body: @escaping @Sendable () async throws -> Result
  ) async throws -> Result {
    let path = self.path(file)
    let descriptor = try await LocalFile.onThread {
      // Open for writing, because some network filesystems require that for exclusive locks.
      let descriptor = try LocalFile.open(path, isShared ? O_RDONLY : O_RDWR)
      guard flock(descriptor, (isShared ? LOCK_SH : LOCK_EX) | LOCK_NB) == 0 else {
        let number = errno
        LocalFile.close(descriptor)
        throw number == EWOULDBLOCK
          ? BlocktreeError(code: .failedPrecondition, reason: .locked, message: "Another program has the lock.")
          : BlocktreeError.localFile(path, number)
      }
      return descriptor
    }
    defer {
      // A child process that is starting would keep the lock after `close`.
      flock(descriptor, LOCK_UN)
      LocalFile.close(descriptor)
    }
    return try await body()
  }

  package func storingCluster() -> (domain: String, generation: UInt64)? { nil }
}

/// Makes all writes to a filesystem durable at once. Syncing each file would flush the disk's cache each time.
final class FilesystemSync: Sendable {
  private let descriptor: Int32
  private let folder: String

  /// Nil if the filesystem cannot do that reliably. Create it before the writes: Linux may not report earlier errors.
  init?(of folder: String) throws {
    let descriptor: Int32 = try LocalFile.open(folder, O_RDONLY | O_DIRECTORY)
    guard blocktree_can_sync_filesystem(descriptor) != 0 else {
      LocalFile.close(descriptor)
      return nil
    }
    (self.descriptor, self.folder) = (descriptor, folder)
  }

  deinit { LocalFile.close(self.descriptor) }

  /// Whether a folder is on this filesystem.
  func covers(_ folder: String) -> Bool {
    var (own, other): (stat, stat) = (stat(), stat())
    return fstat(self.descriptor, &own) == 0 && LocalFile.withPath(folder) { stat($0, &other) } == 0
      && own.st_dev == other.st_dev
  }

  /// Blocks.
  func run() throws {
    guard blocktree_sync_filesystem(self.descriptor) == 0 else { throw BlocktreeError.localFile(self.folder, errno) }
  }
}
