// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
package import Trust

/// A directory of a domain that contains backups.
package struct DomainBackupLocation: BackupLocation {
  package let storePath: String
  private let client: Client

  /// - Parameter path: the path of the directory in the client's domain.
  package init(_ path: String, of client: Client) {
    self.storePath = path
    // Pruning must free space, and the cache and notes that a backup replaces are of no use afterwards.
    self.client = client.permanent
  }

  private func path(_ file: String) -> String {
    if file.isEmpty { return self.storePath }
    return self.storePath.utf8.last == UInt8(ascii: "/") ? self.storePath + file : "\(self.storePath)/\(file)"
  }

  package func asFile() async throws -> (folder: any BackupLocation, name: String, byteCount: UInt64)? {
    guard let info = try await Self.unlessMissing({ try await self.client.stat(self.storePath) }), info.type == .file
    else { return nil }
    let (folder, name) = LocalFile.split(self.storePath)
    return (DomainBackupLocation(folder, of: self.client), name, info.size)
  }

  package func list(_ folder: String) async throws -> [String]? {
    try await Self.unlessMissing {
      var names: [String] = []
      for try await entry in self.client.list(self.path(folder)) { names.append(entry.name) }
      return names
    }
  }

  package func describe(_ file: String) async throws -> (byteCount: UInt64, modified: Timestamp)? {
    try await Self.unlessMissing { try await self.client.stat(self.path(file)) }.map { ($0.size, $0.modified) }
  }

  package func readWhole(_ file: String, limit: Int) async throws -> [UInt8]? {
    let path = self.path(file)
    do {
      return try await Self.unlessMissing { try await self.client.readAll(path, limit: limit).bytes }
    } catch let error as BlocktreeError where error.reason == .tooLarge {
      throw BlocktreeError.backupDamaged(path, .trailingBytes, at: UInt64(limit))
    }
  }

  package func read(_ file: String, at offset: UInt64, count: Int) async throws -> [UInt8]? {
    try await Self.unlessMissing { try await self.client.readBytes(self.path(file), at: offset, count: count).bytes }
  }

  private static func unlessMissing<Result>(_ body: () async throws -> Result) async throws -> Result? {
    do {
      return try await body()
    } catch let error as BlocktreeError where error.reason == .notFound {
      return nil
    }
  }

  /// Writes or replaces a file. The write is durable when this returns, so ``makeWritesDurable()`` does nothing.
  package func write(_ bytes: [UInt8], to file: String) async throws {
    try await self.write(bytes, to: file, .replace)
  }

  package func writeIfMissing(_ bytes: [UInt8], to file: String) async throws {
    do { try await self.write(bytes, to: file, .create) } catch let error as BlocktreeError {
      guard error.reason == .alreadyExists else { throw error }
    }
  }

  private func write(_ bytes: [UInt8], to file: String, _ writeMode: WriteMode) async throws {
    let path = self.path(file)
    do {
      try await self.client.write(bytes, to: path, writeMode, mode: 0o600)
    } catch let error as BlocktreeError where error.reason == .notFound {
      let folder = LocalFile.split(path).directory
      do {
        _ = try await self.client.makeDirectory(folder, mode: 0o700, makesParents: true)
      } catch let error as BlocktreeError where error.reason == .alreadyExists {
        // Ignore this error: another client has just created the folder.
      }
      try await self.client.write(bytes, to: path, writeMode, mode: 0o600)
    }
  }

  package func makeWritesDurable() {}

  package func remove(_ file: String) async throws {
    _ = try await Self.unlessMissing { try await self.client.remove(self.path(file)) }
  }

  package func setAside(_ file: String, as other: String) async throws {
    do {
      _ = try await self.client.makeDirectory(
        LocalFile.split(self.path(other)).directory, mode: 0o700, makesParents: true)
    } catch let error as BlocktreeError where error.reason == .alreadyExists {
      // An earlier piece was moved there.
    }
    do { _ = try await self.client.rename(self.path(file), to: self.path(other)) } catch let error as BlocktreeError
      where error.isBackupDamage
    {
      try await self.remove(file)
    }
  }

  /// Interrupted transfers leave no files in a domain.
  package func removePartialFiles(in folder: String) {}

  package func withLock<Result: Sendable>(
    on file: String, isShared: Bool, _ body: @escaping @Sendable () async throws -> Result
  ) async throws -> Result {
    // Use other connections than the backup: on a slow network, its data would delay the calls that hold the lock.
    try await withClient(self.client.profile, configuration: self.client.configuration) { client in
      try await client.withLockedFile(self.path(file), isShared ? .shared : .exclusive, patience: .zero) { _ in
        try await body()
      }
    }
  }

  /// The id of the location's domain, without `bt://`.
  package var domain: String { self.client.profile.domain }

  /// The location's path as it was given, and the path without symbolic links of its part that exists.
  package func paths() async throws -> [TreePath] {
    let given: TreePath = try TreePath(parsing: self.storePath)
    var next: TreePath? = given
    while let path = next {
      if let report = try await Self.unlessMissing({ try await self.client.access(to: path.description) }) {
        return [given, try TreePath(parsing: report.path)]
      }
      next = path.parent
    }
    return [given]
  }

  package func storingCluster() async throws -> (domain: String, generation: UInt64)? {
    var path = self.storePath
    while true {
      if let info = try await Self.unlessMissing({ try await self.client.stat(path) }) {
        // The parent cluster stores the directory itself, but the directory's own cluster stores the files in it.
        return (self.client.profile.domain, info.servedByGeneration ?? info.id.generation)
      }
      let parent = LocalFile.split(path).directory
      guard parent != path, parent != "." else { return nil }
      path = parent
    }
  }
}
