// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
private import Glibc
internal import Support

/// How a copied file is written to its destination on this machine.
package struct LocalWriteOptions: Sendable {
  /// Whether a person named the destination. Then, as with `cp`, links are followed, and data is written to devices and
  /// pipes. Otherwise the file is part of a copied tree, which must not write outside its directory, so a link at the
  /// destination is replaced.
  package var isDestinationExplicit: Bool
  /// Whether the copy gets the permissions and modification time of the original.
  package var keepsAttributes: Bool
  /// The files that the same command has already written, and must not overwrite; nil for no such check.
  package var written: OverwriteProtectedFiles?
  /// The only file that the copy may replace; nil for any.
  package var compared: ComparedLocalFile?

  package init(isNamed: Bool = true, keepsAttributes: Bool = false, written: OverwriteProtectedFiles? = nil) {
    self.isDestinationExplicit = isNamed
    self.keepsAttributes = keepsAttributes
    self.written = written
  }
}

/// A file that is being copied from the domain to this machine. All calls block.
///
/// The data goes to a temporary file, which replaces the destination in one step when it is complete. There is one
/// exception: if a person named the destination, and it would lose its owner, its access list or its other names, or
/// cannot be replaced, the data is copied into the existing file.
///
/// The temporary file gets the owner of the replaced file, and that file's permissions, unless those of the original
/// are kept. If the disk supports it, the temporary file has no name, so that nothing remains even if the program
/// crashes.
final class ArrivingFile: Sendable {
  /// The path that the caller gave, for messages.
  private let requestedDestination: String
  /// The path after following links.
  private let resolvedDestination: String
  private let options: LocalWriteOptions
  private let descriptor: LocalDescriptor
  /// The name of the temporary file; nil if it has none.
  private let temporaryNameIfNamed: String?
  /// Whether to copy the data into the existing file. Needed to keep its other names, or if the directory is read-only.
  private let copiesIntoExistingFile: Bool

  /// - Throws: ``BlocktreeError`` with the reason `localFile`, like all methods.
  convenience init(for destination: String, _ copyOptions: LocalWriteOptions) throws {
    try self.init(
      for: destination, at: try LocalFileDestination(destination, followsLinks: copyOptions.isDestinationExplicit),
      copyOptions)
  }

  /// - Parameter place: must be a file or must not exist.
  init(for destination: String, at place: LocalFileDestination, _ copyOptions: LocalWriteOptions) throws {
    self.requestedDestination = destination
    self.resolvedDestination = place.path
    self.options = copyOptions
    var (isThere, mustStay) = (false, false)
    if case .file(let stays) = place.existingFileKind { (isThere, mustStay) = (true, stays) }
    do throws(ErrnoError) {
      (self.descriptor, self.temporaryNameIfNamed) = try Self.makeTemporaryFile(
        in: LocalFile.split(place.path).directory)
    } catch {
      // Without permission to create files in the directory, the caller may still write an existing one.
      let mayFill =
        isThere && copyOptions.isDestinationExplicit && LocalFile.withPath(place.path) { access($0, W_OK) } == 0
      guard mayFill, [EACCES, EPERM, EROFS].contains(error.code),
        let aside = try? Self.makeTemporaryFile(in: "/var/tmp")
      else { throw BlocktreeError.localFile(destination, error.code) }
      (self.descriptor, self.temporaryNameIfNamed) = aside
      mustStay = true
    }
    self.copiesIntoExistingFile = mustStay && copyOptions.isDestinationExplicit
  }

  private struct ErrnoError: Error {
    let code: Int32
  }

  /// Creates a temporary file, if possible without a name.
  private static func makeTemporaryFile(in directory: String) throws(ErrnoError) -> (LocalDescriptor, name: String?) {
    // O_TMPFILE, which Swift does not import.
    let nameless = 0o20_000_000 | O_DIRECTORY
    // The file will get its name through /proc.
    if access("/proc/self/fd", X_OK) == 0 {
      let descriptor = LocalFile.withPath(directory) { open($0, O_RDWR | O_CLOEXEC | nameless, 0o600) }
      if descriptor >= 0 { return (LocalDescriptor(descriptor, isOwned: true), nil) }
    }
    let name = Self.temporaryName(in: directory)
    let descriptor = UnfinishedFiles.create(name) {
      LocalFile.withPath(name) { open($0, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600) }
    }
    guard descriptor >= 0 else { throw ErrnoError(code: errno) }
    return (LocalDescriptor(descriptor, isOwned: true), name)
  }

  static func temporaryName(in directory: String) -> String {
    "\(directory)/.btrpc-\(String(UInt64.random(in: .min ... .max), radix: 16)).part"
  }

  /// The time that the disk stores when the file gets this one.
  func storedTime(for time: Timestamp) throws -> Timestamp {
    try LocalFile.setTimes(self.descriptor.value, CopiedAttributes(mode: 0, modified: time), self.requestedDestination)
    return try LocalFile.describe(self.descriptor.value, self.requestedDestination).modified
  }

  // MARK: Bytes

  private static let holeBlockByteCount = 4096

  /// Writes bytes at an offset. Blocks of zeros become holes.
  func write(_ data: Data, at offset: UInt64) throws {
    try data.withUnsafeBytes { buffer in
      var position = 0
      while position < buffer.count {
        var end = position
        while end < buffer.count, !Self.isZeroBlock(buffer, from: end) {
          end = min(end + Self.holeBlockByteCount, buffer.count)
        }
        try self.write(buffer, position..<end, to: self.descriptor.value, at: Int(offset) + position)
        position = end
        while position < buffer.count, Self.isZeroBlock(buffer, from: position) {
          position = min(position + Self.holeBlockByteCount, buffer.count)
        }
      }
    }
  }

  /// Whether the block at this position contains only zeros.
  private static func isZeroBlock(_ buffer: UnsafeRawBufferPointer, from start: Int) -> Bool {
    let count = min(self.holeBlockByteCount, buffer.count - start)
    guard count > 0, buffer[start] == 0, let first = buffer.baseAddress.map({ $0 + start }) else { return false }
    return memcmp(first, first + 1, count - 1) == 0
  }

  private func write(_ buffer: UnsafeRawBufferPointer, _ range: Range<Int>, to file: Int32, at offset: Int) throws {
    guard writeAll(UnsafeRawBufferPointer(rebasing: buffer[range]), to: file, at: offset) else {
      throw BlocktreeError.localFile(self.requestedDestination, errno)
    }
  }

  // MARK: The end

  /// Moves the complete file to its destination.
  ///
  /// - Parameter size: the number of bytes written.
  func finish(size: UInt64, _ attributes: CopiedAttributes) throws {
    guard ftruncate(self.descriptor.value, off_t(size)) == 0 else { throw self.failure() }
    guard let written = self.options.written else { return try self.replaceDestination(size, attributes) }
    try written.requireFirstWrite(self.resolvedDestination) { try self.replaceDestination(size, attributes) }
  }

  /// Removes the temporary file. One without a name disappears when its descriptor is closed.
  func removeTemporaryFile() {
    if let temporaryNameIfNamed { UnfinishedFiles.discard(temporaryNameIfNamed) }
  }

  private func replaceDestination(_ size: UInt64, _ attributes: CopiedAttributes) throws {
    let kept = self.options.keepsAttributes ? attributes : nil
    var status = stat()
    let isThere =
      LocalFile.withPath(self.resolvedDestination) { lstat($0, &status) } == 0 && status.st_mode & S_IFMT == S_IFREG
    let file = self.descriptor.value
    var isOwnerKept = true
    if isThere, status.st_uid != geteuid() || status.st_gid != getegid() {
      // Set user and group, or at least the group.
      isOwnerKept = fchown(file, status.st_uid, status.st_gid) == 0
      if !isOwnerKept { _ = fchown(file, uid_t.max, status.st_gid) }
    }
    if isThere, self.copiesIntoExistingFile || self.options.isDestinationExplicit && !isOwnerKept {
      return try self.overwriteDestination(size, kept)
    }
    guard fchmod(file, try self.permissions(attributes, replacing: isThere ? status : nil)) == 0 else {
      throw self.failure()
    }
    if let kept { try LocalFile.setTimes(file, kept, self.requestedDestination) }
    // After a power loss, some disks have the new name but not the new data. Then the old file would be lost.
    if isThere, status.st_size > 0, fsync(file) != 0, errno != EINVAL { throw self.failure() }
    try self.throwErrorReportedOnClose()
    try self.options.compared?.requireUnchanged()
    if let temporaryNameIfNamed {
      guard LocalFile.renameSettingErrno(temporaryNameIfNamed, self.resolvedDestination) == 0 else {
        return try self.overwriteMountPointOrThrow(size, kept)
      }
      UnfinishedFiles.forget(temporaryNameIfNamed)
    } else if self.linkSettingErrno(self.resolvedDestination) != 0 {
      guard errno == EEXIST else { throw self.failure() }
      let name = Self.temporaryName(in: LocalFile.split(self.resolvedDestination).directory)
      guard UnfinishedFiles.create(name, { self.linkSettingErrno(name) }) == 0 else { throw self.failure() }
      guard LocalFile.renameSettingErrno(name, self.resolvedDestination) == 0 else {
        let code = errno
        UnfinishedFiles.discard(name)
        errno = code
        return try self.overwriteMountPointOrThrow(size, kept)
      }
      UnfinishedFiles.forget(name)
    }
    _ = self.descriptor.close()
  }

  private func permissions(_ attributes: CopiedAttributes, replacing former: stat?) throws -> mode_t {
    let bits = former.map { $0.st_mode & 0o777 }
    if let bits, !self.options.keepsAttributes { return bits }
    var status = stat()
    guard fstat(self.descriptor.value, &status) == 0 else { throw self.failure() }
    let mask = self.options.keepsAttributes ? 0 : LocalFile.processUmask
    return LocalFile.localMode(
      FileMode(rawValue: attributes.mode.rawValue & ~mask), ofGroup: status.st_gid, former: bits ?? 0)
  }

  private func linkSettingErrno(_ path: String) -> Int32 {
    LocalFile.withPath(path) {
      linkat(AT_FDCWD, "/proc/self/fd/\(self.descriptor.value)", AT_FDCWD, $0, AT_SYMLINK_FOLLOW)
    }
  }

  /// A file that is a mount point cannot be replaced, so copy the data into it.
  private func overwriteMountPointOrThrow(_ size: UInt64, _ kept: CopiedAttributes?) throws {
    guard errno == EBUSY, self.options.isDestinationExplicit else { throw self.failure() }
    try self.overwriteDestination(size, kept)
  }

  /// Copies all data into the existing file. If the system supports it, programs that open the file meanwhile wait.
  private func overwriteDestination(_ size: UInt64, _ kept: CopiedAttributes?) throws {
    let file = LocalFile.withPath(self.resolvedDestination) { open($0, O_WRONLY | O_CLOEXEC) }
    guard file >= 0 else { throw self.failure() }
    let present = LocalDescriptor(file, isOwned: true)
    try OpenBlockingLease.holding(file) {
      try self.options.compared?.requireUnchanged()
      try self.copy(size, kept, into: file)
    }
    guard present.close() == 0 else { throw self.failure() }
    self.removeTemporaryFile()
  }

  private func copy(_ size: UInt64, _ kept: CopiedAttributes?, into file: Int32) throws {
    var status = stat()
    guard fstat(file, &status) == 0 else { throw self.failure() }
    // Check first that the disk has enough space, as far as it can tell.
    let code = size == 0 ? 0 : posix_fallocate(file, 0, off_t(size))
    guard ![ENOSPC, EDQUOT, EFBIG].contains(code) else {
      ftruncate(file, status.st_size)
      throw BlocktreeError.localFile(self.requestedDestination, code)
    }
    let permissions = kept.map { LocalFile.localMode($0.mode, ofGroup: status.st_gid, former: status.st_mode) }
    // Restrict the permissions before writing, so that too many users can never read the new content.
    if let permissions { _ = fchmod(file, status.st_mode & 0o777 & permissions) }
    try UnfinishedFiles.withoutTermination {
      var offset = 0
      while offset < size {
        let data = try LocalFile.read(self.descriptor.value, count: 1 << 20, at: Int64(offset))
        guard !data.isEmpty else { throw BlocktreeError.localFile(self.requestedDestination, EIO) }
        try data.withUnsafeBytes { try self.write($0, 0..<$0.count, to: file, at: offset) }
        offset += data.count
      }
      guard ftruncate(file, off_t(size)) == 0 else { throw self.failure() }
    }
    if let kept, let permissions {
      _ = fchmod(file, permissions)
      try LocalFile.setTimes(file, kept, self.requestedDestination)
    }
  }

  /// Closes a copy of the descriptor. Network disks may report only then that they are full, and the old file must
  /// still exist at that time.
  private func throwErrorReportedOnClose() throws {
    let copy = dup(self.descriptor.value)
    guard copy >= 0, close(copy) == 0 else { throw self.failure() }
  }

  private func failure() -> BlocktreeError { BlocktreeError.localFile(self.requestedDestination, errno) }
}

/// Makes other programs that open a file wait while it is written, with a kernel lease. Not possible if another
/// program already has the file open.
enum OpenBlockingLease {
  // Constants from fcntl.h, which Swift does not import.
  private static let setLease: Int32 = 1024
  private static let setSignal: Int32 = 10

  static func holding(_ file: Int32, _ body: () throws -> Void) rethrows {
    // The kernel sends a signal when a program waits. Use one that is ignored by default.
    guard fcntl(file, self.setSignal, SIGURG) == 0 else { return try body() }
    _ = fcntl(file, self.setLease, F_WRLCK)
    // Closing would not end the lease while a starting child process has a copy of the descriptor.
    defer { _ = fcntl(file, self.setLease, F_UNLCK) }
    try body()
  }
}
