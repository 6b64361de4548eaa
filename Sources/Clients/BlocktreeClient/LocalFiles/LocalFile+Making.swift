// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
private import Glibc

// Creates local files, directories and links for data from the domain.
extension LocalFile {
  /// The mode bits that a file from the domain can get here. Not setuid, setgid and sticky: the local file belongs to
  /// the user who copied it, and other users could act as that user.
  private static let permissionMask: UInt16 = 0o777
  private static let unsupportedLinkCodes: [Int32] = [EPERM, EMLINK, EOPNOTSUPP, EXDEV]

  /// The local permissions of a file from the domain, whose group does not exist here. The local group gets no more
  /// permissions than others, except the user's private group, which by Linux convention has the user's number.
  ///
  /// - Parameter former: the permissions of the replaced file, which its group keeps.
  static func localMode(_ mode: FileMode, ofGroup group: UInt32, former: UInt32 = 0) -> UInt32 {
    let mode = UInt32(mode.rawValue & self.permissionMask)
    if group == geteuid() { return mode }
    return mode & ~0o070 | mode & 0o070 & ((mode & 0o007) << 3 | former)
  }

  /// The process's umask. Reading it requires setting it, so it is read only once.
  static let processUmask: UInt16 = {
    let mask = umask(0o077)
    umask(mask)
    return UInt16(truncatingIfNeeded: mask)
  }()

  /// Writes a whole file. It replaces an existing file only when it is complete; see ``LocalWriteOptions``.
  package static func writeWhole(
    _ bytes: [UInt8], to path: String, _ attributes: CopiedAttributes, _ copyOptions: LocalWriteOptions
  ) throws {
    let place = try LocalFileDestination(path, followsLinks: copyOptions.isDestinationExplicit)
    if let stream = try place.openStream() {
      do { return try self.write(stream.value, Data(bytes)) } catch let error as BlocktreeError {
        throw error.replacingPath(path)
      }
    }
    let file = try ArrivingFile(for: path, at: place, copyOptions)
    do {
      try file.write(Data(bytes), at: 0)
      try file.finish(size: UInt64(bytes.count), attributes)
    } catch {
      file.removeTemporaryFile()
      throw error
    }
  }

  /// Writes a whole file with a mode and, optionally, a modification time.
  ///
  /// - Parameter modified: if nil, a replaced file keeps its mode, and the umask applies to a new file. Otherwise the
  ///   file gets the given mode in both cases.
  package static func writeWhole(_ bytes: [UInt8], to path: String, mode: FileMode, modified: Timestamp?) throws {
    try self.writeWhole(
      bytes, to: path, CopiedAttributes(mode: mode, modified: modified ?? .now),
      LocalWriteOptions(keepsAttributes: modified != nil))
  }

  /// Creates a directory that only its owner may change, and returns true, or accepts an existing one. Symbolic links
  /// are not followed, because a copied tree must not write outside its directory.
  ///
  /// - Parameter isPublic: whether other users may read it.
  package static func makeDirectory(_ path: String, isPublic: Bool = false) throws -> Bool {
    if self.withPath(path, { mkdir($0, isPublic ? 0o755 : 0o700) }) == 0 { return true }
    let code = errno
    guard code == EEXIST else { throw BlocktreeError.localFile(path, code) }
    switch try self.describe(path).kind {
    case .directory: return false
    case .file, .other: throw BlocktreeError.localFile(path, code)
    case .symbolicLink:
      let error: BlocktreeError = .localFile(path, code)
      throw BlocktreeError(
        code: error.code, reason: .localFile,
        message: "\(path): a copied tree does not follow this symbolic link; remove it, or copy to another directory",
        metadata: error.metadata)
    }
  }

  /// Creates a symbolic link, and replaces an existing file or link.
  ///
  /// - Parameter attributes: provides the times of the link; nil for the current time.
  package static func makeSymbolicLink(
    _ path: String, to target: String, _ attributes: CopiedAttributes? = nil, written: OverwriteProtectedFiles? = nil,
    compared: ComparedLocalFile? = nil
  ) throws {
    try self.make(path, written, compared) { name in
      let result = self.withPath(name) { name in self.withPath(target) { symlink($0, name) } }
      if result == 0, let attributes {
        // Ignore errors: some disks do not store times of links.
        _ = self.withPath(name) { utimensat(AT_FDCWD, $0, attributes.times, AT_SYMLINK_NOFOLLOW) }
      }
      return result
    }
  }

  /// Gives a file another name, and replaces an existing file or link.
  ///
  /// - Returns: false if the disk does not support hard links, or the file has too many.
  package static func makeLinkIfSupported(
    _ path: String, to existing: String, written: OverwriteProtectedFiles? = nil, compared: ComparedLocalFile? = nil
  ) throws -> Bool {
    do {
      try self.make(path, written, compared) { name in
        self.withPath(name) { name in self.withPath(existing) { link($0, name) } }
      }
      return true
    } catch let error as BlocktreeError {
      guard self.unsupportedLinkCodes.map({ "\($0)" }).contains(error.metadata["errno"]) else { throw error }
      return false
    }
  }

  /// Tries whether a file can get another name in the directory of a path. True if that is unknown.
  package static func canLink(beside path: String, to existing: String) -> Bool {
    let trial: String = ArrivingFile.temporaryName(in: self.split(path).directory)
    let result: Int32 = UnfinishedFiles.create(trial) {
      self.withPath(trial) { name in self.withPath(existing) { link($0, name) } }
    }
    guard result == 0 else { return !self.unsupportedLinkCodes.contains(errno) }
    UnfinishedFiles.discard(trial)
    return true
  }

  private static func make(
    _ path: String, _ written: OverwriteProtectedFiles?, _ compared: ComparedLocalFile?, _ make: (String) -> Int32
  ) throws {
    func createOrReplaceLink() throws {
      if make(path) == 0 { return }
      guard errno == EEXIST else { throw BlocktreeError.localFile(path, errno) }
      // Throws unless the existing item is a file or link.
      _ = try LocalFileDestination(path, followsLinks: false)
      try compared?.requireUnchanged()
      let temporary = ArrivingFile.temporaryName(in: self.split(path).directory)
      guard UnfinishedFiles.create(temporary, { make(temporary) }) == 0 else {
        throw BlocktreeError.localFile(path, errno)
      }
      let code = self.renameSettingErrno(temporary, path) == 0 ? 0 : errno
      // If both names are the same file, `rename` does nothing and the temporary name remains.
      UnfinishedFiles.discard(temporary)
      if code != 0 { throw BlocktreeError.localFile(path, code) }
    }
    guard let written else { return try createOrReplaceLink() }
    try written.requireFirstWrite(path, createOrReplaceLink)
  }

  package static func renameSettingErrno(_ path: String, _ newPath: String) -> Int32 {
    self.withPath(path) { path in self.withPath(newPath) { Glibc.rename(path, $0) } }
  }

  /// Gives or takes the owner's permission to write to a directory. Returns whether that has changed its mode.
  package static func setWritable(_ isWritable: Bool, directory path: String) -> Bool {
    self.withPath(path) { path in
      var status = stat()
      guard lstat(path, &status) == 0, status.st_mode & S_IFMT == S_IFDIR else { return false }
      let mode: mode_t = status.st_mode & 0o7777
      let wanted: mode_t = isWritable ? mode | S_IWUSR : mode & ~S_IWUSR
      return wanted != mode && chmod(path, wanted) == 0
    }
  }

  /// Sets the times of a directory and, unless `keepsPermissions`, its permissions.
  package static func setPermissionsAndTimes(
    _ path: String, _ attributes: CopiedAttributes, keepsPermissions: Bool = false
  ) throws {
    let result = self.withPath(path) { path in
      var status = stat()
      return stat(path, &status) == 0
        && (keepsPermissions || chmod(path, self.localMode(attributes.mode, ofGroup: status.st_gid)) == 0)
        && utimensat(AT_FDCWD, path, attributes.times, 0) == 0
    }
    guard result else { throw BlocktreeError.localFile(path, errno) }
  }

  static func setTimes(_ descriptor: Int32, _ attributes: CopiedAttributes, _ path: String) throws {
    guard futimens(descriptor, attributes.times) == 0 else { throw BlocktreeError.localFile(path, errno) }
  }
}
