// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
private import Glibc
internal import Support
private import Synchronization

/// A local folder, on any kind of disk, that contains backups.
package final class LocalBackupLocation: BackupLocation {
  package let storePath: String
  /// Folders with names that may not be durable yet.
  private let unsyncedFolders = Mutex(Set<String>())

  private static let partialSuffix = ".partial"

  package init(_ path: String) { self.storePath = path }

  private func path(_ file: String) -> String { file.isEmpty ? self.storePath : "\(self.storePath)/\(file)" }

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
    let path = self.path(file)
    guard let found = try await Self.unlessMissing({ try LocalFile.describe(path) }) else { return nil }
    // The caller relies on this file, but an interrupted run may not have made its name or its folder's name durable.
    let folder = LocalFile.split(path).directory
    self.unsyncedFolders.withLock { $0.formUnion([folder, LocalFile.split(folder).directory]) }
    return (found.size, found.modified)
  }

  package func readWhole(_ file: String, limit: Int) async throws -> [UInt8]? {
    let path = self.path(file)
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

  private func write(_ bytes: [UInt8], to path: String, replaces: Bool) async throws {
    let (folder, _) = LocalFile.split(path)
    // Two programs may add a missing file at the same time, so each needs its own partial file.
    let partial = (replaces ? path : "\(path).\(UInt64.random(in: .min ... .max))") + Self.partialSuffix
    let made = try await LocalFile.onThread {
      let made = try Self.makeFolder(folder)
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
      for folder in folders {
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
