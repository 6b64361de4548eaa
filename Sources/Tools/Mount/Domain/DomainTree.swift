// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The operations that a mount needs from a domain. ``ClientTree`` calls a process; tests use a tree in memory.
///
/// A `PathAndFileID` identifies a file by its path. If the file or its directory was looked up before, it also contains
/// the id of that file or directory. No method follows a symbolic link at the end of a path. Changes are durable when
/// the method returns. All methods throw `BlocktreeError` or `CancellationError`.
package protocol DomainTree: Sendable {
  associatedtype File: DomainFile

  func describe(_ path: PathAndFileID) async throws -> FileInfo
  /// Reads a file from its beginning: at most `MountLimits.transferByteCountMax` bytes.
  func read(_ path: PathAndFileID, count: Int) async throws -> FileBytes
  /// Lists a part of a directory. Names that exist all the time are listed once, despite concurrent changes.
  func list(_ directory: PathAndFileID, after cursor: [UInt8]?, includesInfo: Bool) async throws -> DirectoryPage
  /// - Parameters:
  ///   - mode: the permissions that the domain checks.
  ///   - unix: owner, group and mode that only Unix machines use; nil for none.
  func makeDirectory(_ path: PathAndFileID, mode: FileMode, unix: UnixAttributes?) async throws -> FileInfo
  /// Creates an empty file. Throws if the name is taken.
  func makeFile(_ path: PathAndFileID, mode: FileMode, unix: UnixAttributes?) async throws -> FileInfo
  func makeSymbolicLink(_ path: PathAndFileID, to target: String, unix: UnixAttributes?) async throws -> FileInfo
  func readSymbolicLink(_ path: PathAndFileID) async throws -> String
  func makeLink(_ path: PathAndFileID, to existing: PathAndFileID) async throws -> FileInfo
  func rename(_ path: PathAndFileID, to newPath: PathAndFileID, replaces: Bool, for request: ProgramRequest)
    async throws
  /// Exchanges the files of two names, atomically. Both names must exist.
  func exchange(_ path: PathAndFileID, with other: PathAndFileID) async throws
  func remove(_ path: PathAndFileID, _ kind: RemovalKind, for request: ProgramRequest) async throws
  func truncate(_ path: PathAndFileID, to size: UInt64) async throws -> FileInfo
  /// Empties the file with a name, once the tree's closed openings of `file` have ended. The result can be a new file.
  func empty(_ name: PathAndFileID, expecting file: FileID) async throws -> FileInfo
  /// Replaces a file by an empty one with the same attributes. The former file goes to the trash if replaced files do.
  func replaceByEmpty(_ path: PathAndFileID) async throws
  func setAttributes(_ path: PathAndFileID, _ changes: AttributeChanges) async throws -> FileInfo
  /// The extended attributes of a file or directory, by name.
  func extendedAttributes(_ path: PathAndFileID) async throws -> [String: [UInt8]]
  func changeExtendedAttribute(
    _ name: String, of path: PathAndFileID, _ change: ExtendedAttributeChange
  ) async throws -> FileInfo
  /// How long all files will certainly stay as they are. Then the kernel need not ask for attributes before each read.
  var guaranteedUnchangedDuration: Duration { get }
  /// The leases under which the tree caches names and descriptions; nil if it has none.
  var leases: MountLeases? { get }
  /// The changes that the tree has accepted but not stored; nil if it stores each one at once.
  var deferredChanges: DeferredChanges? { get }
  /// The content that was written through this tree; nil if the tree does not track it.
  var ownContent: SharedOwnContent? { get }
  /// The free space where a path is stored.
  func filesystemStatus(_ path: PathAndFileID) async throws -> FilesystemStatus

  /// Opens a file.
  ///
  /// - Parameter creation: creates an empty file if the name does not exist. The file can be written through this
  ///   opening regardless of its mode. Requires `writes`.
  func open(_ path: PathAndFileID, writes: Bool, creation: FileCreation?) async throws -> File
  /// Opens a file again that was lost with its process. The new opening has the rights of the former one, regardless of
  /// the file's present permissions. Its locks must be taken over separately, see
  /// ``DomainFile/takeOverLock(_:_:after:)``.
  func reopenWithoutLocks(_ path: PathAndFileID, writes: Bool, after former: File) async throws -> File
}

/// A tree that can store a ``DeferringTree``'s files.
protocol PreparedFileTree: DomainTree {
  /// Creates a file with its content, atomically. Throws if the name is taken.
  func create(
    _ file: PreparedFile, at path: PathAndFileID, bytes: [UInt8], modified: Timestamp, unix: UnixAttributes?
  ) async throws -> FileInfo
  /// The ids that were reserved when a file was created.
  func reservedIDs(of file: File) -> [FileID]
}

extension DomainFile {
  package var isOfflineCopy: Bool { false }
  package var isLost: Bool { false }
}

extension DomainTree {
  package func empty(_ name: PathAndFileID, expecting file: FileID) async throws -> FileInfo {
    try await self.truncate(name, to: 0)
  }

  package var guaranteedUnchangedDuration: Duration { .zero }
  package var leases: MountLeases? { nil }
  package var deferredChanges: DeferredChanges? { nil }
  package var ownContent: SharedOwnContent? { nil }

  package func reopenWithoutLocks(_ path: PathAndFileID, writes: Bool, after former: File) async throws -> File {
    try await self.open(path, writes: writes, creation: nil)
  }
}

/// The local facts about a program's removal or rename.
package struct ProgramRequest: Sendable {
  /// See ``CallingProgram/id(ofThread:)``.
  var process: UInt64?
  /// The file that loses its name or content.
  var displaced: FileID?
}

/// How to create a file on opening it.
package struct FileCreation: Hashable, Sendable {
  package var mode: FileMode
  /// Owner, group and mode that only Unix machines use; nil for none.
  package var unix: UnixAttributes?
  /// Whether an existing file is an error.
  package var isExclusive: Bool
  /// Whether the program writes the file from its beginning, and does not ask for synchronous writes.
  var mayBeDeferred: Bool = false
  /// Whether the process should reserve ids for further files.
  var reservesIDs: Bool = false
  /// See ``CallingProgram/id(ofThread:)``.
  var process: UInt64?

  package init(mode: FileMode, unix: UnixAttributes? = nil, isExclusive: Bool) {
    self.mode = mode
    self.unix = unix
    self.isExclusive = isExclusive
  }
}

/// An open file of the domain. It stays usable when it is renamed or loses its last name, until ``close()``, or until a
/// method throws `BlocktreeError.Reason.noSuchActor`. Then the opening was lost, and the file may be opened again. A
/// change that was requested through the lost opening can be retried through the new one, and is made only once.
package protocol DomainFile: AnyObject, Sendable {
  /// The file's description when it was opened.
  var infoAtOpening: FileInfo { get }
  /// Whether the opening is known to be lost. Does not ask the domain.
  var isLost: Bool { get }
  /// Whether the file is read from this machine, and can be older than one that the domain has shown.
  var isOfflineCopy: Bool { get }

  func describe() async throws -> FileInfo
  /// Reads at most `MountLimits.transferByteCountMax` bytes; fewer than requested at the end of the file.
  ///
  /// - Parameter oldestVersion: the oldest acceptable version, which may be faster to read; nil for the newest.
  func read(at offset: UInt64, count: Int, since oldestVersion: UInt64?) async throws -> FileBytes
  /// Finds out whether there is data or a hole at an offset, and where it ends.
  func dataOrHoleExtent(at offset: UInt64) async throws -> FileExtent
  /// Writes in one atomic step.
  ///
  /// - Parameters:
  ///   - bytes: at most `MountLimits.writeStepByteCountMax`; at the end of the file, at most
  ///     `transferByteCountMax`.
  ///   - offset: nil for the end of the file.
  ///   - attributes: set in the same step. If they are refused, nothing is written.
  ///   - former: the previous write, which may still be in progress; nil for none.
  /// - Throws: the reason `outOfOrder` if `former` was not the last write through this opening, or if that is unknown.
  ///   Nothing was written then, unless the same write was requested before.
  func write(
    _ bytes: [UInt8], at offset: UInt64?, setting attributes: WrittenAttributes, as change: OpenFileChange,
    after former: OpenFileChange?
  ) async throws -> FileInfo
  func truncate(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo
  /// Adds zeros until the file has this size. A longer file is not changed.
  func enlarge(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo
  func setAttributes(_ changes: AttributeChanges, as change: OpenFileChange) async throws -> FileInfo
  func extendedAttributes() async throws -> [String: [UInt8]]
  func changeExtendedAttribute(
    _ name: String, _ attribute: ExtendedAttributeChange, as change: OpenFileChange
  ) async throws -> FileInfo
  /// Locks a range, replacing earlier locks of this opening there. Only locks of other openings conflict.
  ///
  /// - Parameter waits: whether to wait for conflicting locks; otherwise, a conflict throws the reason `locked`.
  func lock(_ kind: FileLockKind, _ range: Range<UInt64>, waits: Bool) async throws
  /// Takes over a locked range from a lost opening. Call this for each of its ranges, before taking any other lock.
  ///
  /// - Throws: if another opening could have had the lock meanwhile.
  func takeOverLock(_ kind: FileLockKind, _ range: Range<UInt64>, after former: Self) async throws
  /// A lock of another opening that prevents this one from having a lock now; nil if there is none.
  func conflictingLock(against kind: FileLockKind, _ range: Range<UInt64>) async throws -> FoundFileLock?
  func unlock(_ range: Range<UInt64>) async throws
  func close() async
}
