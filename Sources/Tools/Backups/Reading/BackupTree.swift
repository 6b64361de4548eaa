// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Inodes
internal import Support
package import Trust

/// Reads the files of a domain from backups, with the caller's own key. Needs no process.
///
/// It verifies everything as if it came from a process: signatures up to the domain's root, the acceptance of each
/// record by its cluster, the integrity tree, and each sector. It reads only the parts of a backup that it needs.
///
/// Methods throw ``BlocktreeError``: with the reason ``BlocktreeError/Reason/noKey`` if the caller has no key for a
/// file; with ``BlocktreeError/Reason/noBackups`` if a cluster that stores a part of the path has no backup; with
/// ``BlocktreeError/Reason/dataLoss`` or ``BlocktreeError/Reason/backupDamaged`` if data is damaged.
package final class BackupTree: Sendable {
  /// A file or directory that was found.
  struct FoundFile {
    let record: InodeRecord
    /// Keys from the directory's entry for the file.
    let keys: [FileKey]
    /// The path without symbolic links.
    let path: TreePath

    var file: BlocktreeClient.FileID { BlocktreeClient.FileID(self.record.fileID) }
    var type: Inodes.FileType { self.record.attributes.part.type }
  }

  struct State {
    var storages: [UInt64: BackupStorage] = [:]
    /// The directories that clusters serve, by generation.
    var homes = [Generation.root.rawValue: TreePath.root]
    /// Verified records.
    var records: [BlocktreeClient.FileID: InodeRecord] = [:]
    var names: [BlocktreeClient.FileID: [PathComponent: Inodes.DirectoryEntry]] = [:]
    var nameCount = 0
    /// The names at the top level of each site, according to its own backup.
    var siteNames: [UInt64: [PathComponent: Inodes.DirectoryEntry]] = [:]
    /// The files at the top level of each site, according to its own backup.
    var siteFiles: [UInt64: Set<Inodes.FileID>] = [:]
    var unnamedCounts: [TreePath: Int] = [:]
    /// The files and directories at which searches began. The caller has their keys.
    var starts: [FoundFile] = []
  }

  let keys: BackupReaderKeys
  let choice: BackupChoice
  /// Files and directories that the caller has identified.
  let identified: [TreePath: BlocktreeClient.FileID]
  let state = Mutex(State())
  let verified: SigningCache

  /// How to read the files that ``unnamedCounts`` counts.
  package static let unnamedFilesAdvice: String = "add --root-key, or choose backups of one time with --at"

  private static let cachedRecordCountMax = 16_384
  private static let cachedNameCountMax = 1 << 17
  /// The names of larger directories are not cached. Each search reads a part of the directory again.
  private static let cacheableDirectoryByteCountMax: UInt64 = 8 << 20

  /// Reads nothing yet.
  ///
  /// - Parameter identified: the ids of files and directories by their paths. A caller who has no key for the root
  ///   directory needs this, because only the key of a directory reveals the names in it.
  package init(_ keys: BackupReaderKeys, _ choice: BackupChoice, identified: [TreePath: BlocktreeClient.FileID] = [:]) {
    self.keys = keys
    self.choice = choice
    self.identified = identified
    self.verified = SigningCache(root: keys.root)
  }

  /// The backups that were read so far, by generation.
  package var usedBackups: [ReadableBackup] {
    self.state.withLock { $0.storages.sorted { $0.key < $1.key }.map(\.value.backup) }
  }

  /// The delegated directories whose listings were incomplete, with the number of omitted files. The site's backup has
  /// these files, but only a backup of the parent from the same time has their names and keys.
  package var unnamedCounts: [TreePath: Int] { self.state.withLock { $0.unnamedCounts } }

  // MARK: Reading

  /// - Parameter followsLink: whether to follow a symbolic link at the end of the path.
  package func stat(_ path: TreePath, followsLink: Bool = true) async throws -> BlocktreeClient.FileInfo {
    BlocktreeClient.FileInfo(try await self.find(path, followsLink: followsLink).record)
  }

  /// The entries of a directory, sorted by name, without those in the trash.
  ///
  /// - Parameter includesInfo: whether to describe each file. If its description cannot be read, it is missing.
  package func list(_ path: TreePath, includesInfo: Bool = false) async throws -> [BlocktreeClient.DirectoryEntry] {
    let directory = try await self.find(path, followsLink: true)
    guard directory.type == .directory else { throw Self.error(.notDirectory, "This is not a directory.", path) }
    var entries: [BlocktreeClient.DirectoryEntry] = []
    let names: [Inodes.DirectoryEntry] = Array(try await self.names(in: directory).values)
    let unnamedCount: Int = try await self.unnamedFileCount(in: directory)
    if unnamedCount > 0 { self.state.withLock { $0.unnamedCounts[directory.path] = unnamedCount } }
    for entry in names.sorted(by: { $0.name < $1.name }) where !entry.name.isInTrash {
      var info: BlocktreeClient.FileInfo?
      var isDamaged = false
      if includesInfo {
        do {
          info = BlocktreeClient.FileInfo(try await self.found(entry, in: directory).record)
        } catch let error as BlocktreeError where error.isBackupDamage {
          isDamaged = true
        } catch let error as BlocktreeError where error.reason == .noBackups {
          // Another cluster stores this file, and has no backup. Continue with the other files.
        }
      }
      entries.append(
        BlocktreeClient.DirectoryEntry(
          name: "\(entry.name)", id: BlocktreeClient.FileID(entry.fileID), type: BlocktreeClient.FileType(entry.type),
          info: info,
          isDamaged: isDamaged))
    }
    return entries
  }

  package func readSymbolicLink(_ path: TreePath) async throws -> String {
    let link = try await self.find(path, followsLink: false)
    guard link.type == .symbolicLink else { throw Self.error(.wrongType, "This is not a symbolic link.", path) }
    return String(decoding: try await self.target(of: link), as: UTF8.self)
  }

  private func target(of link: FoundFile) async throws -> [UInt8] {
    var content = try self.content(of: link)
    return try await content.read(0..<content.size)
  }

  /// The content of a file, which is read and decrypted in parts.
  func content(of found: FoundFile) throws -> SealedContent {
    let keys = found.keys + [self.keyFromReadcap(of: found.record)].compactMap(\.self)
    guard let key = keys.first(where: found.record.accepts) ?? self.copiedEntry(of: found.record)?.key else {
      throw Self.error(
        .noKey,
        keys.isEmpty
          ? "you have no key for \(found.path), which is key-isolated"
          : "your key for \(found.path) is older or newer than the backup", found.path)
    }
    return try SealedContent(found.record, key: key, try self.storage(of: found.file.generation))
  }

  private func copiedEntry(of record: InodeRecord) -> Inodes.DirectoryEntry? {
    record.copiedEntry(for: self.keys.agreement, in: self.keys.root.domain)
  }

  func keyFromReadcap(of record: InodeRecord) -> FileKey? {
    record.keyFromReadcap(for: self.keys.agreement, in: self.keys.root.domain)
  }

  // MARK: Finding files

  func find(_ path: TreePath, followsLink: Bool) async throws -> FoundFile {
    try await self.find(path, from: try await self.start(for: path), followsLink: followsLink)
  }

  /// Finds the file at a path.
  ///
  /// - Parameter start: a file or directory at or above the path.
  func find(_ path: TreePath, from start: FoundFile, followsLink: Bool) async throws -> FoundFile {
    let chain = try await path.walk(from: start, at: start.path, isDirectory: { $0.type == .directory }) {
      name, directory, position in
      guard let entry = try await self.entry(name, in: directory) else {
        guard try await self.unnamedFileCount(in: directory) == 0 else {
          let problem: String = "the site's backup may have it, but you cannot read all names in \(directory.path)"
          throw Self.error(.noKey, "\(problem); \(Self.unnamedFilesAdvice)", path)
        }
        let backup = try self.storage(of: directory.file.generation).backup
        throw BlocktreeError(
          code: .notFound, reason: .notFound, message: "The backup does not have the file.",
          metadata: ["path": "\(path)", "backup": backup.id])
      }
      let found = try await self.found(entry, in: directory)
      guard found.type == .symbolicLink, followsLink || !position.isAtLastName else { return .file(found) }
      return .link(target: try await self.target(of: found))
    }
    return chain.last ?? start
  }

  private func found(_ entry: Inodes.DirectoryEntry, in directory: FoundFile) async throws -> FoundFile {
    let path: TreePath
    do { path = try directory.path.appending(entry.name) } catch {
      throw BlocktreeError.invalidPath(error.rawValue, path: "\(directory.path)")
    }
    let record = try await self.record(of: BlocktreeClient.FileID(entry.fileID), at: path)
    guard record.attributes.part.type == entry.type else {
      throw BlocktreeError.damaged(
        BlocktreeClient.FileID(entry.fileID), "Its directory names the wrong type, \(entry.type)")
    }
    if let served = record.attributes.part.servedByGeneration {
      self.state.withLock { $0.homes[served.rawValue] = path }
    }
    // If another cluster stores the inode, its backup was made at another time. So either key can be the right one.
    return FoundFile(record: record, keys: [entry.key, entry.nextKey].compactMap(\.self), path: path)
  }

  // MARK: Records

  /// Reads and verifies a record.
  ///
  /// - Parameter path: for messages.
  func record(of file: BlocktreeClient.FileID, at path: TreePath) async throws -> InodeRecord {
    if let known = self.state.withLock({ $0.records[file] }) { return known }
    let storage = try self.storage(of: file.generation)
    guard let record = try await storage.unverifiedRecord(of: file) else {
      throw BlocktreeError(
        code: .notFound, reason: .noBackups,
        message:
          "\(path) is not in the backup \(storage.backup.id) of its cluster; choose a backup from another time",
        metadata: ["path": "\(path)", "file": "\(file)"])
    }
    try await storage.verify(record, cache: self.verified)
    self.state.withLock { state in
      if state.records.count >= Self.cachedRecordCountMax { state.records = [:] }
      state.records[file] = record
    }
    return record
  }

  func storage(of generation: UInt64) throws(BlocktreeError) -> BackupStorage {
    if let known = self.state.withLock({ $0.storages[generation] }) { return known }
    let home = self.state.withLock { $0.homes[generation] }
    guard let backup = self.choice.backup(of: generation) else {
      throw BlocktreeError(
        code: .notFound, reason: .noBackups,
        message: home.map { "there is no backup of the cluster of \($0) from that time" }
          ?? "there is no backup of generation \(generation) from that time",
        metadata: ["generation": "\(generation)"])
    }
    // If the search began below the cluster's directory, derive that from the path of the process that made the backup.
    let maker = try? TreePath(parsing: backup.process)
    let storage = BackupStorage(
      home: home ?? maker?.parent ?? .root, backup: backup, finder: BackupItemFinder(backup.chunks))
    return self.state.withLock { state in
      // Another task may have opened the backup meanwhile. All tasks should share its cache.
      if let known = state.storages[generation] { return known }
      state.storages[generation] = storage
      return storage
    }
  }

  // MARK: Names

  private func entry(_ name: PathComponent, in directory: FoundFile) async throws -> Inodes.DirectoryEntry? {
    guard directory.record.content.part.size > Self.cacheableDirectoryByteCountMax else {
      return try await self.names(in: directory)[name]
    }
    if let copied = try await self.siteNames(in: directory)[name] { return copied }
    var content = try self.content(of: directory)
    return try await content.entry(name)
  }

  /// The entries of a delegated directory that its site's backup has copied. The parent's backup is from another time.
  private func siteNames(in directory: FoundFile) async throws -> [PathComponent: Inodes.DirectoryEntry] {
    guard let site = directory.record.attributes.part.servedByGeneration?.rawValue, self.choice.backup(of: site) != nil
    else { return [:] }
    if let known = self.state.withLock({ $0.siteNames[site] }) { return known }
    var names: [PathComponent: Inodes.DirectoryEntry] = [:]
    var files: Set<Inodes.FileID> = []
    do {
      try await self.storage(of: site).finder.forEachRecord { item in
        guard let record = BackupStorage.record(in: item), record.fileID.generation.rawValue == site else { return }
        // A file with a mark may be between two names.
        if record.foreignParent == directory.record.fileID, record.links.part.pending == nil {
          files.insert(record.fileID)
        }
        guard record.entryCopy != nil,
          let entry = self.copiedEntry(
            of: try await self.record(of: BlocktreeClient.FileID(record.fileID), at: directory.path))
        else { return }
        names[entry.name] = entry
      }
    } catch let error as BlocktreeError where error.isBackupDamage {
      // The parent's names still lead to the intact files.
    }
    let (foundNames, foundFiles) = (names, files)
    self.state.withLock { state in
      state.siteNames[site] = foundNames
      state.siteFiles[site] = foundFiles
    }
    return names
  }

  /// Call this after a search in the directory, which has read the site's files.
  private func unnamedFileCount(in directory: FoundFile) async throws -> Int {
    guard let site = directory.record.attributes.part.servedByGeneration?.rawValue,
      let files = self.state.withLock({ $0.siteFiles[site] })
    else { return 0 }
    return files.subtracting(try await self.names(in: directory).values.map(\.fileID)).count
  }

  func names(in directory: FoundFile) async throws -> [PathComponent: Inodes.DirectoryEntry] {
    if let known = self.state.withLock({ $0.names[directory.file] }) { return known }
    var content = try self.content(of: directory)
    var names: [PathComponent: Inodes.DirectoryEntry] = try await self.siteNames(in: directory)
    let copied: Set<Inodes.FileID> = Set(names.values.map(\.fileID))
    for entry in try await content.entries() where names[entry.name] == nil && !copied.contains(entry.fileID) {
      names[entry.name] = entry
    }
    let found = names
    if content.size <= Self.cacheableDirectoryByteCountMax {
      self.state.withLock { state in
        if state.nameCount + found.count > Self.cachedNameCountMax { (state.names, state.nameCount) = ([:], 0) }
        if state.names.updateValue(found, forKey: directory.file) == nil { state.nameCount += found.count }
      }
    }
    return names
  }

  // MARK: Errors

  static func error(_ reason: BlocktreeError.Reason, _ message: String, _ path: TreePath) -> BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: reason, message: message, metadata: ["path": "\(path)"])
  }
}
