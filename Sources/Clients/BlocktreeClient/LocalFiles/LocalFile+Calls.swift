// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
package import Glibc
internal import NIOPosix
internal import Support

/// Blocking calls on local files. Run them with ``onThread(_:)``.
///
/// Paths are text; ``LocalNameEncoding`` converts names that are not valid UTF-8.
package enum LocalFile {
  /// Identifies a file independently of its names.
  package struct Identity: Hashable, Sendable {
    package let device: UInt64
    package let number: UInt64
  }

  /// The metadata of a local file, from `lstat`, `stat` or `fstat`.
  package struct Description: Sendable {
    package enum Kind: Sendable {
      case file
      case directory
      case symbolicLink
      /// A device, socket or pipe.
      case other
    }

    package let kind: Kind
    package private(set) var mode: FileMode
    package let modified: Timestamp
    package let statusChanged: Timestamp
    package let size: UInt64
    package let identity: Identity
    /// Number of names (hard links).
    package let linkCount: UInt64
    /// Whether the file contains holes.
    package let isSparse: Bool
    /// The numeric user id of the owner.
    package let owner: UInt32
    let group: UInt32
    /// Names a file of the kind `other` in messages, such as "socket". Not valid for other kinds.
    package let specialTypeName: String

    /// The description without the permissions that are missing from `mask`. Only regular files lose any.
    package func restricted(to mask: FileMode) -> Description {
      var copy: Description = self
      if self.kind == .file { copy.mode = FileMode(rawValue: self.mode.rawValue & mask.rawValue) }
      return copy
    }

    /// Whether the content has changed between the two descriptions.
    package func hasChanged(until later: Description) -> Bool {
      self.size != later.size || self.modified != later.modified || self.identity != later.identity
    }
  }

  /// Runs `body` on a thread that may block.
  package static func onThread<Result: Sendable>(
    _ body: @escaping @Sendable () throws -> Result
  ) async throws -> Result {
    try await NIOThreadPool.singleton.runIfActive(body)
  }

  /// - Parameter followsLink: whether to follow a symbolic link.
  package static func describe(_ path: String, followsLink: Bool = false) throws -> Description {
    var status = stat()
    let result = self.withPath(path) { followsLink ? stat($0, &status) : lstat($0, &status) }
    guard result == 0 else { throw BlocktreeError.localFile(path, errno) }
    return Description(status)
  }

  /// The names in a directory, sorted by their bytes.
  package static func list(_ path: String) throws -> [String] { try self.list(path) { _ in true } }

  /// The names of the subdirectories, sorted by their bytes.
  package static func listDirectories(_ path: String, skipping isSkipped: (String) -> Bool) throws -> [String] {
    try self.list(path) { $0 == DT_DIR || $0 == DT_UNKNOWN }.filter {
      !isSkipped($0) && (try? self.describe("\(path)/\($0)").kind) == .directory
    }
  }

  private static func list(_ path: String, isWantedType: (Int) -> Bool) throws -> [String] {
    guard let directory = self.withPath(path, { opendir($0) }) else { throw BlocktreeError.localFile(path, errno) }
    defer { closedir(directory) }
    var names: [[UInt8]] = []
    while true {
      errno = 0
      guard let entry = readdir(directory) else {
        guard errno == 0 else { throw BlocktreeError.localFile(path, errno) }
        break
      }
      guard isWantedType(Int(entry.pointee.d_type)) else { continue }
      let name = withUnsafeBytes(of: &entry.pointee.d_name) { Array($0.prefix { $0 != 0 }) }
      if name != [0x2E], name != [0x2E, 0x2E] { names.append(name) }
    }
    return names.sorted { $0.lexicographicallyPrecedes($1) }.map { LocalNameEncoding.stored($0) }
  }

  /// The effective user id of this process.
  package static var userID: UInt32 { geteuid() }

  /// Whether a file has extended attributes, such as an access list or a capability. Security labels that the system
  /// gives to every file do not count.
  package static func hasExtendedAttributes(_ path: String) -> Bool {
    guard let listAttributes = self.listAttributes, self.withPath(path, { listAttributes($0, nil, 0) }) != 0 else {
      return false
    }
    var buffer = [CChar](repeating: 0, count: 1 << 16)
    let count = self.withPath(path) { listAttributes($0, &buffer, buffer.count) }
    guard count > 0 else { return count < 0 && errno == ERANGE }
    let names = buffer.prefix(count).split(separator: 0).map { name in
      String(decoding: name.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
    return names.contains { !["security.selinux", "security.SMACK64", "security.ima", "security.evm"].contains($0) }
  }

  private typealias ListAttributes =
    @convention(c) @Sendable (UnsafePointer<CChar>, UnsafeMutablePointer<CChar>?, Int) -> Int

  /// `llistxattr`, which Swift's module of the C library does not contain.
  private static let listAttributes = dlsym(nil, "llistxattr").map { unsafeBitCast($0, to: ListAttributes.self) }

  package static func readSymbolicLink(_ path: String) throws -> String {
    var buffer = [UInt8](repeating: 0, count: 4096)
    let count = buffer.withUnsafeMutableBytes { buffer in
      buffer.withMemoryRebound(to: CChar.self) { buffer in
        self.withPath(path) { path in buffer.baseAddress.map { readlink(path, $0, buffer.count) } ?? -1 }
      }
    }
    guard count >= 0 else { throw BlocktreeError.localFile(path, errno) }
    return LocalNameEncoding.stored(buffer.prefix(count))
  }

  /// Reads a whole file of at most `limit` bytes; nil if the file is larger.
  ///
  /// - Parameter followsLink: whether to follow a symbolic link; otherwise a link is an error.
  package static func readWholeIfSmall(_ path: String, limit: Int, followsLink: Bool = false) throws -> [UInt8]? {
    let descriptor = try self.open(path, O_RDONLY | (followsLink ? 0 : O_NOFOLLOW))
    defer { self.close(descriptor) }
    var bytes: [UInt8] = []
    // Only an estimate: the file may grow, and some files report no size.
    let size: Int = Int(clamping: try self.describe(descriptor, path).size)
    while true {
      let count: Int = min(limit + 1 - bytes.count, max(size - bytes.count, size == 0 ? 1 << 16 : 1 << 12))
      let part: Data
      do { part = try self.read(descriptor, count: count) } catch let error as BlocktreeError {
        throw error.replacingPath(path)
      }
      if part.isEmpty { return bytes }
      bytes.append(contentsOf: part)
      if bytes.count > limit { return nil }
    }
  }

  // MARK: Descriptors

  package static func open(_ path: String, _ flags: Int32, mode: mode_t = 0) throws -> Int32 {
    let descriptor = self.withPath(path) { Glibc.open($0, flags | O_CLOEXEC, mode) }
    guard descriptor >= 0 else { throw BlocktreeError.localFile(path, errno) }
    return descriptor
  }

  package static func close(_ descriptor: Int32) { Glibc.close(descriptor) }

  static func describe(_ descriptor: Int32, _ path: String) throws -> Description {
    var status = stat()
    guard fstat(descriptor, &status) == 0 else { throw BlocktreeError.localFile(path, errno) }
    return Description(status)
  }

  /// Reads at most `count` bytes; empty at the end.
  ///
  /// - Parameter offset: where to read; nil to read and advance the descriptor's own position.
  package static func read(_ descriptor: Int32, count: Int, at offset: Int64? = nil) throws -> Data {
    // Zeroing the buffer would take as long as filling it.
    guard let memory = malloc(max(count, 1)) else {
      throw BlocktreeError.localFile(self.displayName(descriptor), ENOMEM)
    }
    var data = Data(bytesNoCopy: memory, count: count, deallocator: .free)
    var got = -1
    while got < 0 {
      got = data.withUnsafeMutableBytes { buffer in
        offset.map { pread(descriptor, buffer.baseAddress, buffer.count, off_t($0)) }
          ?? Glibc.read(descriptor, buffer.baseAddress, buffer.count)
      }
      guard got >= 0 || errno == EINTR else { throw BlocktreeError.localFile(self.displayName(descriptor), errno) }
    }
    if got < count { data.removeSubrange(got...) }
    return data
  }

  package static func write(_ descriptor: Int32, _ data: Data) throws {
    guard data.withUnsafeBytes({ writeAll($0, to: descriptor) }) else {
      throw BlocktreeError.localFile(self.displayName(descriptor), errno)
    }
  }

  /// The next range of a file that contains data, not a hole. After the last data, it starts at the end of the file.
  static func nextDataRangeOrEnd(_ descriptor: Int32, from offset: Int64) -> Range<Int64> {
    // SEEK_DATA and SEEK_HOLE, which Swift does not import.
    let (seekData, seekHole): (Int32, Int32) = (3, 4)
    let data = Int64(lseek(descriptor, off_t(offset), seekData))
    if data < 0 {
      let end = errno == ENXIO ? Int64(lseek(descriptor, 0, SEEK_END)) : offset
      // If only a hole follows, the range starts at the end of the file. If the disk does not report holes, everything
      // from the offset on counts as data.
      return max(offset, end)..<Int64.max
    }
    let hole = Int64(lseek(descriptor, off_t(data), seekHole))
    return data..<(hole > data ? hole : Int64.max)
  }

  private static func displayName(_ descriptor: Int32) -> String {
    switch descriptor {
    case STDIN_FILENO: "standard input"
    case STDOUT_FILENO: "standard output"
    default: "local file"
    }
  }
}

extension LocalFile.Description {
  fileprivate init(_ status: stat) {
    self.kind =
      switch status.st_mode & S_IFMT {
      case S_IFREG: .file
      case S_IFDIR: .directory
      case S_IFLNK: .symbolicLink
      default: .other
      }
    self.mode = FileMode(rawValue: UInt16(truncatingIfNeeded: status.st_mode & 0o7777))
    self.modified = Timestamp(seconds: Int64(status.st_mtim.tv_sec), fraction: Int(status.st_mtim.tv_nsec))
    self.statusChanged = Timestamp(seconds: Int64(status.st_ctim.tv_sec), fraction: Int(status.st_ctim.tv_nsec))
    self.size = UInt64(clamping: status.st_size)
    self.identity = LocalFile.Identity(
      device: UInt64(truncatingIfNeeded: status.st_dev), number: UInt64(truncatingIfNeeded: status.st_ino))
    self.linkCount = UInt64(status.st_nlink)
    // Only consider larger files: disks may count no blocks for small or new files.
    self.isSparse =
      self.kind == .file && self.size > 1 << 16 && UInt64(clamping: status.st_blocks) * 512 < self.size
    self.owner = status.st_uid
    self.group = status.st_gid
    self.specialTypeName =
      switch status.st_mode & S_IFMT {
      case S_IFSOCK: "socket"
      case S_IFIFO: "pipe"
      case S_IFBLK, S_IFCHR: "device"
      default: "special file"
      }
  }
}

extension Timestamp {
  var timespec: timespec {
    Glibc.timespec(tv_sec: Int(self.seconds), tv_nsec: self.fraction)
  }
}
