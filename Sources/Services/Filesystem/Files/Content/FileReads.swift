// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore
internal import Sectors
package import Trust

/// Opens files for reading.
package struct FileReads: Sendable {
  let core: Filesystem
  let handles: FileHandles

  /// The most bytes that one call of `FileReader.read` returns.
  package static let readByteCountMax = FileContentIO.chunkByteCount

  /// Begins to read a file.
  package func openForReading(_ path: some FileReferenceConvertible, for caller: CallerIdentity)
    async throws(FilesystemError)
    -> FileReader
  {
    try await self.core.retryingPathLookup { () throws(FilesystemError) -> FileReader? in
      guard let (place, state, known, _) = try await self.core.attemptFileLookup(path, for: caller, follow: true) else {
        return nil
      }
      try self.core.requirePermission(.read, of: known.record, at: place, for: caller)
      guard state.type != .directory else { throw .isDirectory }
      guard state.type == .file || state.type == .credential else { throw .wrongType }
      let use = FileUse(fileID: state.fileID, caller: caller, path: place.path, shareLocation: place.shareLocation)
      return try await FileReader.pinning(known, state, in: self.core)?.serving(use, place.access)
    }
  }

  /// Begins to read an open file.
  ///
  /// - Parameter version: the oldest acceptable version. If this process has it, no other process is asked for a newer
  ///   one. Nil for the newest.
  func openForReading(_ file: OpenFile, since oldestVersion: Version? = nil) async throws(FilesystemError) -> FileReader
  {
    if let oldestVersion, let reader = try await self.localReader(of: file, since: oldestVersion) { return reader }
    return try await self.core.retryingPathLookup { () throws(FilesystemError) -> FileReader? in
      let (state, known) = try await self.handles.newestVersion(file)
      return try await FileReader.pinning(known, state, in: self.core)
    }
  }

  /// A reader of this member's own copy of an open file; nil when the copy is too old or not cached.
  private func localReader(
    of file: OpenFile, since version: Version
  ) async throws(FilesystemError) -> FileReader? {
    let state = self.core.inodes.cachedState(file.inode)
    guard let member = self.core.role.replica(of: file.fileID.generation) else { return nil }
    try self.core.requireNotRetired()
    guard let record = try? await member.possiblyStaleRecord(file.fileID), record.version >= version,
      let known = state.cachedVersion(at: record.version), known.record.content.part.keyEpoch == state.key?.epoch
    else { return nil }
    return try await FileReader.pinning(known, state, in: self.core)
  }
}

/// Reads one version of a file. If this process stores the file, that version stays available as long as the reader
/// exists. Otherwise, a read may throw `versionGone` after the file has changed.
package struct FileReader: Sendable {
  /// A class, because each call copies its reader many times.
  private final class Description: Sendable {
    let info: FileInfo
    /// Nil if the process reads for itself.
    let use: FileUse?

    init(_ info: FileInfo, _ use: FileUse?) { (self.info, self.use) = (info, use) }
  }

  package var info: FileInfo { self.description.info }
  private var description: Description
  private let content: FileContentIO
  private let signed: Signed<ContentPart>
  private let version: Version
  private let key: FileKey?
  private let credential: [UInt8]?
  private var tree: IntegrityTree
  private let versionPin: any BestEffortPin

  fileprivate init(
    _ known: InodeState.VerifiedVersion, _ info: FileInfo, key: FileKey?, content: FileContentIO,
    versionPin: any BestEffortPin
  ) {
    self.description = Description(info, nil)
    self.content = content
    self.signed = known.record.content
    self.version = known.record.version
    self.key = key
    self.credential = known.record.attributes.part.type == .credential ? known.record.credential : nil
    self.tree = known.tree
    self.versionPin = versionPin
  }

  /// The reader for a caller.
  func serving(_ use: FileUse, _ access: PathAccess) -> FileReader {
    var reader: FileReader = self
    reader.description = Description(self.info.seen(by: use.caller, access), use)
    return reader
  }

  /// Throws if a share no longer lets the caller read the file, even if it was moved, deleted or closed meanwhile.
  func requireSharePermission(in filesystem: Filesystem) async throws(FilesystemError) {
    var review = ShareReview(filesystem)
    guard let use = self.description.use, let verdict = try? await review.verdict(on: use, lastInfo: self.info) else {
      return
    }
    guard verdict.permitted.contains(.read) else { throw .permissionDenied }
  }

  /// Reads at most `FileReads.readByteCountMax` bytes. Returns fewer at the end of the file.
  package mutating func read(offset: UInt64, count: Int) async throws(FilesystemError) -> [UInt8] {
    guard offset < self.info.size, count > 0 else { return [] }
    let end = offset + min(UInt64(min(count, FileReads.readByteCountMax)), self.info.size - offset)
    if let credential = self.credential { return Array(credential[Int(offset)..<Int(end)]) }
    // Otherwise a long read would keep the whole tree in memory.
    if self.tree.loadedNodeCount > 64 { self.tree.forgetUnchangedNodes() }
    do throws(FilesystemError) {
      return try await self.content.read(
        offset..<end, of: self.signed.part, tree: &self.tree, key: self.key, version: self.version)
    } catch .sector(.notFound(let file)) {
      // The file may have been replaced. `NOT_FOUND` would tell the caller that the path is free.
      throw .sector(.versionGone(file, version: self.version, current: Version(0)))
    }
  }

  /// Reads a range and returns the advanced reader, so that one range can be read while another is being sent.
  package consuming func reading(
    offset: UInt64, count: Int
  ) async throws(FilesystemError) -> (reader: FileReader, bytes: [UInt8]) {
    var reader = self
    let bytes = try await reader.read(offset: offset, count: count)
    return (reader, bytes)
  }

  /// Finds the data or hole at an offset, and where it ends.
  ///
  /// - Parameter offset: below the size.
  mutating func dataOrHoleExtent(at offset: UInt64) async throws(FilesystemError) -> FileContentIO.DataOrHoleExtent {
    // Skip the search if the file has no holes. Holes that the record does not count are reported as data.
    guard self.info.holeBytes > 0 else { return .init(isHole: false, end: self.info.size, mayGoOn: false) }
    return try await self.content.dataOrHoleExtent(
      at: offset, of: self.signed.part, tree: &self.tree, version: self.version)
  }

  /// A reader of this version; nil when the file was changed before the version could be pinned.
  static func pinning(_ known: InodeState.VerifiedVersion, _ state: InodeState, in filesystem: Filesystem)
    async throws(FilesystemError)
    -> FileReader?
  {
    do throws(FilesystemError) {
      let versionPin = try await filesystem.pinFileIfSupported(state.fileID, version: known.record.version)
      let info = filesystem.info(of: known.record, key: state.key)
      return FileReader(known, info, key: state.key, content: filesystem.content, versionPin: versionPin)
    } catch {
      guard error.isConflict else { throw error }
      return nil
    }
  }
}
