// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import FoundationEssentials
private import Glibc
internal import Inodes
internal import Support
internal import SwiftProtobuf
package import Trust

/// The format of backup files; see the article "Backups".
package enum BackupFormat {
  package static let magic: [UInt8] = Array("btbackup".utf8)
  /// Version of a file that contains the whole backup.
  static let completeFileVersion: UInt32 = 1
  /// Version of a file in a backup store: the data is in separate files beside it.
  static let storeFileVersion: UInt32 = 2
  /// Version of a file in a backup store whose trailer has only the digest of the items' outlines.
  static let outlineFileVersion: UInt32 = 3
  /// The maximum number of bytes in one message.
  package static let messageByteCountMax = 256 << 10

  /// The first bytes of a file.
  package static func beginning(_ version: UInt32 = Self.completeFileVersion) -> [UInt8] {
    self.magic + withUnsafeBytes(of: version.littleEndian, Array.init)
  }

  /// Whether these are the first bytes of a file in a backup store.
  package static func isStoreFileBeginning(_ bytes: [UInt8]?) -> Bool {
    bytes == self.beginning(self.storeFileVersion) || bytes == self.beginning(self.outlineFileVersion)
  }

  /// Encodes a message for the file: length, message and digest. Updates `former` to that digest.
  static func encodePart(_ message: [UInt8], after former: inout Digest32) -> [UInt8] {
    let length = withUnsafeBytes(of: UInt32(clamping: message.count).littleEndian, Array.init)
    former = self.digest(of: length, message, after: former)
    return length + message + former.bytes
  }

  /// The digest that follows a message. It includes the digest of the previous part, so that moved parts are detected.
  package static func digest(of length: [UInt8], _ message: [UInt8], after former: Digest32) -> Digest32 {
    var digest = RunningDigest()
    digest.update(former)
    digest.update(length)
    digest.update(message)
    return digest.digest
  }
}

/// A summary of a backup.
public struct BackupSummary: Hashable, Sendable {
  /// The id of the domain, without `bt://`.
  public let domain: String
  public let generation: UInt64
  /// In bytes.
  public let sectorSize: Int
  /// Index of the last log entry in the backup.
  public let index: UInt64
  /// Term of the last log entry in the backup.
  public let term: UInt64
  /// Start of the backup by the clock of the process that made it: nanoseconds since 1970 UTC.
  public let nanoseconds: Int64
  /// The process that made the backup.
  public let process: String
  /// Whether that process could not catch up with a leader, so that the backup may lack acknowledged changes.
  public let mayBeStale: Bool
  public let recordCount: UInt64
  /// Groups of up to 64 sectors or tree nodes of one file.
  public let groupCount: UInt64
  public let certificateCount: UInt64
  public let itemCount: UInt64
  /// Total size of the items.
  public let itemByteCount: UInt64
  /// The files that lack data, because no process had it any more; at most 1,000. Empty if the backup is whole.
  public let damagedFiles: [FileID]
  /// The number of further such files, and of files that the restore of a damaged backup has lost entirely.
  public let omittedDamagedFileCount: UInt64

  init?(_ validator: BackupItemValidator) {
    guard let header = validator.header, let trailer = validator.trailer else { return nil }
    self.init(header, trailer)
  }

  package init?(_ header: Blocktree_V1_BackupHeader, _ trailer: Blocktree_V1_BackupTrailer) {
    guard let domain = Digest32(bytes: header.domain) else { return nil }
    self.domain = DomainID(digest: domain).description
    self.generation = header.generation
    self.sectorSize = Int(header.sectorSize)
    self.index = header.index
    self.term = header.term
    self.nanoseconds = header.timeNs
    self.process = header.process
    self.mayBeStale = header.mayBeStale
    self.recordCount = trailer.recordCount
    self.groupCount = trailer.groupCount
    self.certificateCount = trailer.certificateCount
    self.itemCount = trailer.itemCount
    self.itemByteCount = trailer.itemByteCount
    self.damagedFiles = trailer.damagedFiles.compactMap { FileID($0) }
    self.omittedDamagedFileCount =
      trailer.omittedDamagedFiles &+ UInt64(trailer.damagedFiles.count - self.damagedFiles.count)
  }
}

/// Writes the responses of a process to a backup file, and verifies them. All calls block.
///
/// The file is called `<path>.partial`, with mode 0600, until all data is durable.
package final class BackupFileWriter {
  private let path: String
  private let isStandardOutput: Bool
  private let descriptor: Int32
  private var itemValidator = BackupItemValidator()
  private var previousDigest: Digest32
  private var isDone = false

  package var totalItemByteCount: UInt64 { self.itemValidator.totalItemByteCount }
  private var partial: String { self.path + ".partial" }

  /// - Parameter path: must not exist; `-` for standard output.
  package init(_ path: String) throws {
    self.path = path
    self.isStandardOutput = path == "-"
    if path == "-" {
      self.descriptor = STDOUT_FILENO
    } else {
      guard !Self.exists(path) else { throw BlocktreeError.localFile(path, EEXIST) }
      try Self.removeAbandonedFile(path + ".partial")
      self.descriptor = try LocalFile.open(path + ".partial", O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW, mode: 0o600)
      // Ignore errors: some network disks do not support locks, and `finish` checks the file again.
      _ = flock(self.descriptor, LOCK_EX | LOCK_NB)
    }
    let beginning = BackupFormat.beginning()
    self.previousDigest = Digest32(sha256: beginning)
    do { try LocalFile.write(self.descriptor, Data(beginning)) } catch {
      self.discard()
      throw error
    }
  }

  deinit { self.discard() }

  /// Removes the rest of an earlier attempt. A running backup has locked its file.
  private static func removeAbandonedFile(_ partial: String) throws {
    let former: Int32
    do {
      former = try LocalFile.open(partial, O_WRONLY | O_NOFOLLOW | O_NONBLOCK)
    } catch let error as BlocktreeError {
      let code: Int32? = error.metadata["errno"].flatMap { Int32($0) }
      if code == ENOENT { return }
      // Symbolic links, pipes and sockets are not backups. After other errors, a backup may be writing the file.
      guard code == ELOOP || code == ENXIO else { throw error }
      _ = LocalFile.withPath(partial) { unlink($0) }
      return
    }
    defer { LocalFile.close(former) }
    guard flock(former, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK else { throw Self.fileInUseError(partial) }
    _ = LocalFile.withPath(partial) { unlink($0) }
  }

  private static func fileInUseError(_ partial: String) -> BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: .localFile, message: "\(partial): another backup is writing this file",
      metadata: ["path": partial, "errno": "\(EBUSY)"])
  }

  /// Whether the temporary file is still the one that this object writes. Without locks, another backup to the same
  /// path may have replaced it.
  private var hasTemporaryFile: Bool {
    let own = try? LocalFile.describe(self.descriptor, self.partial).identity
    return own != nil && own == (try? LocalFile.describe(self.partial).identity)
  }

  private static func exists(_ path: String) -> Bool { LocalFile.withPath(path) { access($0, F_OK) } == 0 }

  package func write(_ response: Blocktree_V1_BackupResponse) throws {
    do { _ = try self.itemValidator.receive(response) } catch { throw BlocktreeError.malformedAnswer(error.rawValue) }
    let message: [UInt8] = try response.serializedBytes()
    try LocalFile.write(self.descriptor, Data(BackupFormat.encodePart(message, after: &self.previousDigest)))
  }

  /// Renames the complete file to its final name. When this returns, both the data and the name are durable. Standard
  /// output is only checked for completeness.
  package func finish() throws -> BackupSummary {
    guard let summary = BackupSummary(self.itemValidator) else {
      throw BlocktreeError.malformedAnswer(BackupFault.truncated.rawValue)
    }
    if self.isStandardOutput {
      self.isDone = true
      return summary
    }
    guard fsync(self.descriptor) == 0 else { throw BlocktreeError.localFile(self.partial, errno) }
    guard !Self.exists(self.path) else { throw BlocktreeError.localFile(self.path, EEXIST) }
    guard self.hasTemporaryFile else { throw Self.fileInUseError(self.partial) }
    guard LocalFile.renameSettingErrno(self.partial, self.path) == 0 else {
      throw BlocktreeError.localFile(self.path, errno)
    }
    self.isDone = true
    LocalFile.close(self.descriptor)
    try LocalFile.Durable.synchronize(directory: LocalFile.split(self.path).directory)
    return summary
  }

  /// Removes an incomplete file. Can be called more than once.
  package func discard() {
    guard !self.isDone, !self.isStandardOutput else { return }
    self.isDone = true
    if self.hasTemporaryFile { _ = LocalFile.withPath(self.partial) { unlink($0) } }
    LocalFile.close(self.descriptor)
  }
}

/// Reads and verifies a whole backup file. All calls block. Keeps about two items in memory.
///
/// For a file in a backup store, reads the separate data files beside it.
package final class BackupFileReader {
  private let path: String
  private let descriptor: Int32
  private var itemValidator = BackupItemValidator()
  private var previousDigest: Digest32
  /// Offset of the next part.
  private var offset: UInt64 = 0
  /// Set only for a file in a backup store.
  private var separatePiecesReader: StoredBackupReader?
  private var progress: (any WorkProgress)?

  /// Describes the source of the backup.
  package private(set) var header: Blocktree_V1_BackupHeader

  /// Reads the header.
  ///
  /// - Parameter path: `-` for standard input.
  /// - Throws: `BlocktreeError` with the reason `LOCAL_FILE` or `BACKUP_DAMAGED`.
  package init(_ path: String) throws {
    self.path = path
    self.descriptor = path == "-" ? STDIN_FILENO : try LocalFile.open(path, O_RDONLY)
    self.previousDigest = Digest32(sha256: BackupFormat.beginning())
    self.header = Blocktree_V1_BackupHeader()
    if try LocalFile.describe(self.descriptor, path).kind == .directory {
      throw Self.wrongFileError(path, "is a folder; name a file ID.backup in it")
    }
    guard let magic = try self.bytes(BackupFormat.magic.count), magic == BackupFormat.magic else {
      throw BlocktreeError.backupDamaged(path, .notABackup, at: 0)
    }
    guard let version = try self.bytes(4) else { throw BlocktreeError.backupDamaged(path, .truncated, at: 8) }
    if BackupFormat.isStoreFileBeginning(magic + version) {
      guard path != "-" else {
        throw BlocktreeError(
          code: .failedPrecondition, reason: .localFile,
          message: "this backup needs the files beside it; name the file itself, or make a complete file with 'btrpc "
            + "backup export'")
      }
      if LocalFile.withPath("\(self.folder)/\(StoredBackup.piecesFolder)", { access($0, F_OK) != 0 && errno == ENOENT })
      {
        throw Self.wrongFileError(path, "has no folder 'pieces' beside it; name the file in its backup target")
      }
      let reading = StoredBackupReader(try StoredBackup(readingFrom: path))
      (self.separatePiecesReader, self.header) = (reading, reading.backup.header)
      return
    }
    guard magic + version == BackupFormat.beginning() else {
      throw BlocktreeError.backupDamaged(path, .newerFormat, at: 8)
    }
    _ = try self.next()
    guard let header = self.itemValidator.header else {
      throw BlocktreeError.backupDamaged(path, .headerWrong, at: self.offset)
    }
    self.header = header
  }

  deinit { if self.path != "-" { LocalFile.close(self.descriptor) } }

  private static func wrongFileError(_ path: String, _ problem: String) -> BlocktreeError {
    BlocktreeError(code: .failedPrecondition, reason: .localFile, message: "\(path) \(problem)")
  }

  /// The size of the whole backup; nil for a pipe.
  package var byteCount: UInt64? {
    guard let backup = self.storedBackup else {
      return (try? LocalFile.describe(self.descriptor, self.path)).flatMap { $0.kind == .file ? $0.size : nil }
    }
    let lists: UInt64 = backup.listPieces.reduce(0) { $0 + UInt64($1.byteCount) }
    return lists &+ backup.summary.itemByteCount &+ 4 &* backup.summary.itemCount
  }

  /// Begins a step, and counts all further reads in it.
  package func report(to progress: (any WorkProgress)?, as step: String) {
    self.progress = progress
    let skipped: UInt64 = UInt64(self.separatePiecesReader?.skippedByteCount ?? 0)
    progress?.begin(step, total: self.byteCount.map { $0 - min(skipped, $0) })
  }

  /// False for a complete file, whose checksums need all bytes.
  package var canSkipItems: Bool { self.separatePiecesReader != nil }

  /// Takes the next item from a caller that already has it. Call it before ``next()``, which verifies it at the end.
  package func skip(_ item: [UInt8]) throws {
    do { try self.separatePiecesReader?.skip(item) } catch {
      throw BlocktreeError.backupDamaged(self.path, error, at: 0)
    }
  }

  /// The next encoded items, possibly none; nil at the end. Do not use any items before nil was returned: only then is
  /// the whole backup verified.
  package func next() throws -> [[UInt8]]? {
    let start = self.offset
    do {
      if self.separatePiecesReader != nil { return try self.nextItemsFromPieces() }
      return try self.nextPart()
    } catch let fault as BackupFault {
      throw BlocktreeError.backupDamaged(self.path, fault, at: start)
    }
  }

  private func nextPart() throws -> [[UInt8]]? {
    let start = self.offset
    guard let length = try self.bytes(4) else {
      guard self.itemValidator.trailer != nil, self.offset == start else { throw BackupFault.truncated }
      return nil
    }
    guard self.itemValidator.trailer == nil else { throw BackupFault.trailingBytes }
    let byteCount = Int(length.reversed().reduce(UInt32(0)) { $0 << 8 | UInt32($1) })
    guard byteCount <= BackupFormat.messageByteCountMax else { throw BackupFault.checksumWrong }
    guard let message = try self.bytes(byteCount), let found = try self.bytes(Digest32.byteCount) else {
      throw BackupFault.truncated
    }
    let digest = BackupFormat.digest(of: length, message, after: self.previousDigest)
    guard Digest32(bytes: found) == digest else { throw BackupFault.checksumWrong }
    self.previousDigest = digest
    guard let response = try? Blocktree_V1_BackupResponse(serializedBytes: message) else {
      throw BackupFault.itemMalformed
    }
    return try self.itemValidator.receive(response)
  }

  private func nextItemsFromPieces() throws -> [[UInt8]]? {
    guard let piece = try self.separatePiecesReader?.pieceToRead() else { return nil }
    let place: String = "\(self.folder)/\(StoredBackup.relativePath(of: piece))"
    let bytes: [UInt8]? = try self.readPieceFile(StoredBackup.relativePath(of: piece))
    guard let bytes, piece.matches(bytes) else {
      StoredBackup.noteDamage(of: piece, inFolder: self.folder)
      throw BlocktreeError.backupDamaged(place, bytes == nil ? .truncated : .checksumWrong, at: 0)
    }
    return try self.separatePiecesReader?.receivePieceReturningItems(bytes)
  }

  package var folder: String { LocalFile.split(self.path).directory }
  /// Nil for a complete file.
  package var storedBackup: StoredBackup? { self.separatePiecesReader?.backup }

  /// Reads a file of the store; nil if it is missing or too large, or the disk cannot read it.
  ///
  /// - Throws: if the backup's own file is gone, too. An unplugged disk must not pass for lost data.
  package func readPieceFile(_ file: String) throws -> [UInt8]? {
    do {
      let bytes: [UInt8]? = try LocalFile.readWholeIfSmall("\(self.folder)/\(file)", limit: BackupPiece.byteCountMax)
      self.progress?.add(UInt64(bytes?.count ?? 0))
      return bytes
    } catch let error as BlocktreeError where error.code == .notFound || error.isBackupDamage {
      guard (try? LocalFile.describe(self.path, followsLink: true)) == nil else { return nil }
      throw Self.wrongFileError(self.path, "cannot be read any more; check that its disk is mounted, and try again")
    }
  }

  /// A summary of the backup; nil before the end was read.
  package var summaryAtEnd: BackupSummary? { self.separatePiecesReader?.summary ?? BackupSummary(self.itemValidator) }

  /// Reads this many bytes; nil if the file ends earlier.
  private func bytes(_ count: Int) throws -> [UInt8]? {
    let bytes: [UInt8] = try self.bytes(upTo: count)
    return bytes.count == count ? bytes : nil
  }

  /// Reads the next bytes without verifying them: fewer at the end of the file.
  package func bytes(upTo count: Int) throws -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(count)
    while bytes.count < count {
      let piece = try LocalFile.read(self.descriptor, count: count - bytes.count)
      if piece.isEmpty { break }
      bytes.append(contentsOf: piece)
      self.offset += UInt64(piece.count)
      self.progress?.add(UInt64(piece.count))
    }
    return bytes
  }
}

extension BlocktreeError.Reason {
  /// A backup file is incomplete or damaged. Metadata: `path`, `fault`, and `offset`, the position of the damage.
  public static let backupDamaged = BlocktreeError.Reason(rawValue: "BACKUP_DAMAGED")
  /// The location cannot be used: it contains no backups, or other files, or is stored by the cluster to back up.
  /// Metadata: `place`. The message says which is the case.
  public static let noBackups = BlocktreeError.Reason(rawValue: "NO_BACKUPS")
}

extension BlocktreeError {
  /// Whether a file of a backup is damaged, or its disk failed to return written data: EIO, EBADMSG or EUCLEAN.
  package var isBackupDamage: Bool {
    self.code == .dataLoss || self.reason == .localFile && ["5", "74", "117"].contains(self.metadata["errno"])
  }

  package static func backupDamaged(_ path: String, _ fault: BackupFault, at offset: UInt64) -> BlocktreeError {
    BlocktreeError(
      code: .dataLoss, reason: .backupDamaged, message: "\(path) is not a complete backup.",
      metadata: ["path": path, "fault": fault.rawValue, "offset": "\(offset)"])
  }
}
