// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
private import Support
package import Trust

/// Reads a directory and everything below it repeatedly with the caller's own key. Names, attributes and contents come
/// from the processes that store them, and are verified and decrypted on this machine.
///
/// A filesystem service is asked only at the start, to identify the directory, and again when the current key no longer
/// fits. So this object refers to the same directory even after a rename, for as long as the directory exists.
///
/// Each answer was correct at some time after the call. Names are cached, and are valid as long as the signed record of
/// their directory does not change, so most calls need only one round trip. Symbolic links are not followed.
///
/// Methods throw the errors of ``Client/openSealed(_:)``. All paths must be at or below the directory's path.
package final class SealedDirectory: Sendable {
  /// The cached names of a directory, for one version of its content.
  private struct CachedNames {
    let content: Digest32
    let entries: [PathComponent: Inodes.DirectoryEntry]
  }

  private struct LookupCache {
    var inodes: SealedInodeReader
    /// The directory itself; nil until it is identified.
    var root: FileIDWithKeys?
    var names: [FileID: CachedNames] = [:]
    var nameCount = 0
  }

  /// A file or directory that was found.
  struct FoundFile {
    let record: InodeRecord
    let inode: FileIDWithKeys
    let path: TreePath

    var type: Inodes.FileType { self.record.attributes.part.type }
  }

  let client: Client
  let path: TreePath
  private let lookupCache: Mutex<LookupCache>

  /// The maximum number of cached names, of a few hundred bytes each.
  private static let cachedNameCountMax = 1 << 17
  /// Names of larger directories are not cached, but searched for each time.
  private static let cacheableDirectoryByteCountMax: UInt64 = 8 << 20
  /// Larger directories cannot be listed.
  private static let listedDirectoryByteCountMax: UInt64 = 256 << 20

  /// Creates the object without making a call.
  package init(_ client: Client, _ path: TreePath) throws(BlocktreeError) {
    self.client = client
    self.path = path
    self.lookupCache = Mutex(LookupCache(inodes: try SealedInodeReader(client)))
  }

  var inodes: SealedInodeReader { self.lookupCache.withLock { $0.inodes } }

  // MARK: Reading

  package func describe(_ path: TreePath) async throws -> FileInfo {
    try await self.withFile(path) { FileInfo($0.record) }
  }

  /// All names in a directory, sorted, without descriptions, as one page.
  package func list(_ path: TreePath) async throws -> DirectoryPage {
    let names = try await self.withFile(path) { found in
      guard found.type == .directory else { throw Self.notDirectory(path) }
      let byteCount = found.record.content.part.size
      guard byteCount <= Self.listedDirectoryByteCountMax else {
        throw BlocktreeError(
          code: .failedPrecondition, reason: .tooLarge, message: "The directory is too large to be listed here.",
          metadata: ["path": "\(path)", "limit": "\(Self.listedDirectoryByteCountMax)", "found": "\(byteCount)"])
      }
      return try await self.names(in: found)
    }
    let entries = names.values.filter { !$0.name.isInTrash }.sorted { $0.name < $1.name }.map { entry in
      DirectoryEntry(name: "\(entry.name)", id: FileID(entry.fileID), type: FileType(entry.type))
    }
    return DirectoryPage(entries: entries)
  }

  package func readSymbolicLink(_ path: TreePath) async throws -> String {
    try await self.withFile(path) { found in
      guard found.type == .symbolicLink else {
        throw BlocktreeError(
          code: .failedPrecondition, reason: .wrongType, message: "This is not a symbolic link.",
          metadata: ["path": "\(path)"])
      }
      var content = try await self.lazyContent(of: found)
      return String(
        decoding: try await ChangeDuringRead.detectingChanges { try await content.read(0..<content.size) },
        as: UTF8.self)
    }
  }

  /// The extended attributes of a file or directory, by name.
  package func extendedAttributes(_ path: TreePath) async throws -> [String: [UInt8]] {
    try await self.withFile(path) { found in
      guard found.type == .file || found.type == .directory else {
        throw BlocktreeError(
          code: .failedPrecondition, reason: .wrongType, message: "This has no extended attributes.",
          metadata: ["path": "\(path)"])
      }
      return try await self.lazyContent(of: found).extendedAttributes()
    }
  }

  /// Reads the start of a file, all of one version. `count` must not exceed 1 MiB.
  package func read(_ path: TreePath, count: Int) async throws -> FileBytes {
    try await self.withFile(path) { found in
      if let credential = Self.credential(in: found) {
        return FileBytes(info: FileInfo(found.record), bytes: Array(credential.prefix(count)))
      }
      var content = try await self.lazyContent(ofFile: found)
      let bytes = try await ChangeDuringRead.detectingChanges { try await content.read(0..<UInt64(max(0, count))) }
      return FileBytes(info: FileInfo(found.record), bytes: bytes)
    }
  }

  /// Opens a file, which can then be read even after it was renamed.
  package func open(_ path: TreePath) async throws -> SealedOpenFile {
    try await self.withFile(path) { found in
      let content = Self.credential(in: found) == nil ? try await self.lazyContent(ofFile: found) : nil
      return SealedOpenFile(self, found, content, info: FileInfo(found.record))
    }
  }

  /// Used and free space in the cluster that stores the directory.
  package func filesystemStatus() async throws -> FilesystemStatus {
    let status = try await self.withFile(self.path) { found in
      try await self.inodes.sectors(storing: found.inode.file, at: found.path).status()
    }
    let sectorSize = UInt64(max(status.superblock.sectorSize, 1))
    let (used, allocated) = (status.sectorBytesUsed, status.sectorBytesAllocated)
    // Space of removed files in the data files is reused for new files, so count it as free.
    let (sum, overflows) = status.diskBytesFree.addingReportingOverflow(allocated - min(used, allocated))
    let free = min(overflows ? .max : sum, .max - used)
    return FilesystemStatus(
      totalByteCount: used + free, usedByteCount: used, freeByteCount: free, inodeCount: status.inodes,
      freeInodeCount: free / sectorSize, sectorSize: Int(sectorSize), generation: status.generation)
  }

  // MARK: Finding files

  /// Finds the file at a path, and runs `body` with it. Retries while the file is being changed.
  private func withFile<Result>(_ path: TreePath, _ body: (FoundFile) async throws -> Result) async throws -> Result {
    try await self.retryingWhileChanging(path) { try await body(self.findFile(at: path)) }
  }

  /// Runs `body`, and retries it while the files that it reads are being changed.
  func retryingWhileChanging<Result>(_ path: TreePath, _ body: () async throws -> Result) async throws -> Result {
    var hasMoved = false
    return try await self.client.retryingWhileChanging("\(path)") {
      do {
        return try await body()
      } catch let change as ChangeDuringRead where change.error.reason != .versionGone {
        // The cached keys may be old, or the path may belong to another directory by now.
        try self.resetLookupCache()
        throw change
      } catch let error as BlocktreeError where error.reason == .wrongGeneration && !hasMoved {
        // Another cluster stores the directory by now. Search for it once.
        hasMoved = true
        try self.resetLookupCache()
        throw ChangeDuringRead(error: error)
      } catch let error as BlocktreeError where error.code == .unavailable || error.reason == .wrongGeneration {
        // Another cluster may store the directory by now. This call has waited long enough, but the next one searches
        // for the cluster again.
        try self.resetLookupCache()
        throw error
      }
    }
  }

  private func resetLookupCache() throws(BlocktreeError) {
    let state = LookupCache(inodes: try SealedInodeReader(self.client))
    self.lookupCache.withLock { $0 = state }
  }

  /// Finds the file at a path, and verifies its record.
  func findFile(at path: TreePath) async throws -> FoundFile {
    guard path == self.path || self.path.isAncestor(of: path) else {
      throw BlocktreeError.invalidPath("outside", path: "\(path)")
    }
    var names = path.components[self.path.components.count...]
    var (lead, place) = (try await self.directoryInode(), self.path)
    let inodes = self.inodes
    let fetched = try await inodes.fetchUnverifiedRecords(self.cachedFileIDs(from: lead.file, names))
    while true {
      let record = try await inodes.record(of: lead, at: place, fetched: fetched[lead.file])
      let found = FoundFile(record: record, inode: lead, path: place)
      guard let name = names.popFirst() else { return found }
      guard found.type == .directory else { throw Self.notDirectory(place) }
      guard let entry = try await self.entry(name, in: found) else {
        throw BlocktreeError(
          code: .notFound, reason: .notFound, message: "The file does not exist.", metadata: ["path": "\(path)"])
      }
      lead = FileIDWithKeys(entry)
      do { place = try place.appending(name) } catch {
        throw BlocktreeError.invalidPath(error.rawValue, path: "\(path)")
      }
    }
  }

  private func directoryInode() async throws -> FileIDWithKeys {
    let (inodes, known) = self.lookupCache.withLock { ($0.inodes, $0.root) }
    if let known { return known }
    // Search for the directory, because its path may contain symbolic links.
    let content = try await SealedPathWalk(inodes, self.path).run().content
    guard content.type == .directory else { throw Self.notDirectory(self.path) }
    let root = FileIDWithKeys(content.file, type: .directory, keys: [content.key])
    self.lookupCache.withLock { $0.root = root }
    return root
  }

  /// The files to which the cached names of a path lead. They are usually still correct.
  private func cachedFileIDs(from root: FileID, _ names: ArraySlice<PathComponent>) -> [FileID] {
    self.lookupCache.withLock { state in
      var files = [root]
      for name in names {
        guard let entry = state.names[files[files.count - 1]]?.entries[name] else { break }
        files.append(FileID(entry.fileID))
      }
      return files
    }
  }

  // MARK: Contents

  /// Returns the content of a file that was found. It is fetched and decrypted when it is read.
  func lazyContent(of found: FoundFile) async throws -> SealedContent {
    try await self.inodes.lazyContent(of: found.record, found.inode, at: found.path)
  }

  private func lazyContent(ofFile found: FoundFile) async throws -> SealedContent {
    guard found.type == .file else {
      throw BlocktreeError.notRegularFile(FileType(found.type), path: found.path)
    }
    return try await self.lazyContent(of: found)
  }

  /// The content of a credential file, which is stored unencrypted in its record; nil for all other files.
  static func credential(in found: FoundFile) -> [UInt8]? { found.type == .credential ? found.record.credential : nil }

  private func entry(_ name: PathComponent, in directory: FoundFile) async throws -> Inodes.DirectoryEntry? {
    guard directory.record.content.part.size > Self.cacheableDirectoryByteCountMax else {
      return try await self.names(in: directory)[name]
    }
    var content = try await self.lazyContent(of: directory)
    return try await ChangeDuringRead.detectingChanges { try await content.entry(name) }
  }

  private func names(in directory: FoundFile) async throws -> [PathComponent: Inodes.DirectoryEntry] {
    let (file, digest) = (directory.inode.file, directory.record.content.digest)
    if let known = self.lookupCache.withLock({ $0.names[file] }), known.content == digest { return known.entries }
    var content = try await self.lazyContent(of: directory)
    var names: [PathComponent: Inodes.DirectoryEntry] = [:]
    for entry in try await ChangeDuringRead.detectingChanges({ try await content.entries() }) {
      names[entry.name] = entry
    }
    if content.size <= Self.cacheableDirectoryByteCountMax {
      let kept = CachedNames(content: digest, entries: names)
      self.lookupCache.withLock { state in
        state.nameCount -= state.names.removeValue(forKey: file)?.entries.count ?? 0
        if state.nameCount + names.count > Self.cachedNameCountMax { (state.names, state.nameCount) = ([:], 0) }
        state.names[file] = kept
        state.nameCount += names.count
      }
    }
    return names
  }

  private static func notDirectory(_ path: TreePath) -> BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: .notDirectory, message: "This is not a directory.",
      metadata: ["path": "\(path)"])
  }
}
