// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Glibc
internal import Trust

/// A directory of a domain that this machine reads with its own keys. All data is fetched encrypted, then verified and
/// decrypted here. The directory is read-only, because no process would encrypt changes.
///
/// No process knows which files are open. So there are no locks, and an open file is lost with its last name.
package struct ReadOnlySealedTree: DomainTree {
  private let directory: SealedDirectory

  package init(_ directory: SealedDirectory) { self.directory = directory }

  package func describe(_ path: PathAndFileID) async throws -> FileInfo {
    try await self.directory.describe(Self.requireCurrentPath(path))
  }

  package func read(_ path: PathAndFileID, count: Int) async throws -> FileBytes {
    try await self.directory.read(Self.requireCurrentPath(path), count: count)
  }

  /// Returns all names at once, as of one moment.
  package func list(_ directory: PathAndFileID, after _: [UInt8]?, includesInfo _: Bool) async throws -> DirectoryPage {
    try await self.directory.list(Self.requireCurrentPath(directory))
  }

  package func readSymbolicLink(_ path: PathAndFileID) async throws -> String {
    try await self.directory.readSymbolicLink(Self.requireCurrentPath(path))
  }

  package func extendedAttributes(_ path: PathAndFileID) async throws -> [String: [UInt8]] {
    try await self.directory.extendedAttributes(Self.requireCurrentPath(path))
  }

  package func filesystemStatus(_ path: PathAndFileID) async throws -> FilesystemStatus {
    try await self.directory.filesystemStatus()
  }

  package func open(_ path: PathAndFileID, writes: Bool, creation: FileCreation?) async throws -> ReadOnlySealedFile {
    guard !writes, creation == nil else { throw MountErrno.readOnly }
    return ReadOnlySealedFile(try await self.directory.open(Self.requireCurrentPath(path)))
  }

  /// The path of a file. A sealed directory identifies files by path only.
  ///
  /// - Throws: `ESTALE` if the file may no longer be at its last known path.
  private static func requireCurrentPath(_ place: PathAndFileID) throws(MountErrno) -> TreePath {
    if place.hasStalePath { throw MountErrno(ESTALE) }
    return place.path
  }

  // MARK: Changes

  package func makeDirectory(_ path: PathAndFileID, mode: FileMode, unix: UnixAttributes?) async throws -> FileInfo {
    throw MountErrno.readOnly
  }

  package func makeFile(_ path: PathAndFileID, mode: FileMode, unix: UnixAttributes?) async throws -> FileInfo {
    throw MountErrno.readOnly
  }

  package func makeSymbolicLink(_ path: PathAndFileID, to target: String, unix: UnixAttributes?) async throws
    -> FileInfo
  {
    throw MountErrno.readOnly
  }

  package func makeLink(_ path: PathAndFileID, to existing: PathAndFileID) async throws -> FileInfo {
    throw MountErrno.readOnly
  }

  package func rename(_ path: PathAndFileID, to newPath: PathAndFileID, replaces: Bool, for request: ProgramRequest)
    async throws
  {
    throw MountErrno.readOnly
  }

  package func exchange(_ path: PathAndFileID, with other: PathAndFileID) async throws { throw MountErrno.readOnly }

  package func remove(_ path: PathAndFileID, _ kind: RemovalKind, for request: ProgramRequest) async throws {
    throw MountErrno.readOnly
  }

  package func truncate(_ path: PathAndFileID, to size: UInt64) async throws -> FileInfo { throw MountErrno.readOnly }
  package func replaceByEmpty(_ path: PathAndFileID) async throws { throw MountErrno.readOnly }

  package func setAttributes(_ path: PathAndFileID, _ changes: AttributeChanges) async throws -> FileInfo {
    throw MountErrno.readOnly
  }

  package func changeExtendedAttribute(
    _ name: String, of path: PathAndFileID, _ change: ExtendedAttributeChange
  ) async throws -> FileInfo { throw MountErrno.readOnly }
}

/// A file of a sealed tree that a program has open.
package final class ReadOnlySealedFile: DomainFile {
  private let file: SealedOpenFile

  fileprivate init(_ file: SealedOpenFile) { self.file = file }

  package var infoAtOpening: FileInfo { self.file.info }

  package func describe() async throws -> FileInfo { try await self.file.describe() }

  package func read(at offset: UInt64, count: Int, since oldestVersion: UInt64?) async throws -> FileBytes {
    try await self.file.read(at: offset, count: count)
  }

  package func dataOrHoleExtent(at offset: UInt64) async throws -> FileExtent {
    try await self.file.dataOrHole(at: offset)
  }

  package func extendedAttributes() async throws -> [String: [UInt8]] { try await self.file.extendedAttributes() }

  package func close() {}

  // MARK: Changes

  package func write(
    _ bytes: [UInt8], at offset: UInt64?, setting attributes: WrittenAttributes, as change: OpenFileChange,
    after former: OpenFileChange?
  ) async throws -> FileInfo {
    throw MountErrno.readOnly
  }

  package func truncate(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    throw MountErrno.readOnly
  }

  package func enlarge(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    throw MountErrno.readOnly
  }

  package func setAttributes(_ changes: AttributeChanges, as change: OpenFileChange) async throws -> FileInfo {
    throw MountErrno.readOnly
  }

  package func changeExtendedAttribute(
    _ name: String, _ attribute: ExtendedAttributeChange, as change: OpenFileChange
  ) async throws -> FileInfo { throw MountErrno.readOnly }

  // MARK: Locks

  // Refuse locks: a lock that other machines cannot see would be worse than none.

  package func lock(_ kind: FileLockKind, _ range: Range<UInt64>, waits: Bool) async throws { throw MountErrno.noLocks }

  package func takeOverLock(_ kind: FileLockKind, _ range: Range<UInt64>, after former: ReadOnlySealedFile) async throws
  {
    throw MountErrno.noLocks
  }

  package func conflictingLock(against kind: FileLockKind, _ range: Range<UInt64>) async throws -> FoundFileLock? {
    throw MountErrno.noLocks
  }

  package func unlock(_ range: Range<UInt64>) async throws {}
}

extension FileInfo {
  /// Whether the key permits `wanted`: it can read all files and enter all directories, regardless of the mode. As for
  /// root on Linux, a file without any execute bit cannot be run.
  func permitsByKey(_ wanted: Permission) -> Bool {
    if wanted.contains(.write) { return false }
    return !wanted.contains(.execute) || self.type == .directory || self.mode.rawValue & 0o111 != 0
  }
}

extension MountErrno {
  fileprivate static var readOnly: MountErrno { MountErrno(EROFS) }
  fileprivate static var noLocks: MountErrno { MountErrno(ENOLCK) }
}
