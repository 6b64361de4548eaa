// SPDX-License-Identifier: Apache-2.0

private import Glibc

extension FUSEOperation {
  /// Reads the body of a request, and the form that its answer must have; nil for unknown operations.
  ///
  /// The comments name the kernel's structures; the numbers are those of `enum fuse_opcode`.
  static func decode(
    _ opcode: UInt32, _ reader: inout WireReader
  ) throws(WireReader.Malformed) -> (FUSEOperation, ExpectedReply)? {
    switch opcode {
    case 1: return (.lookup(name: try reader.name()), .entry)
    case 3: return (.getattr(try reader.getattrHandle()), .attributes)
    case 4: return (.setattr(try FUSEAttributeChange(&reader)), .attributes)
    case 5: return (.readlink, .bytes(max: Int(PATH_MAX) - 1))
    case 6: return (.symlink(name: try reader.name(), target: try reader.text()), .entry)
    case 8:  // fuse_mknod_in
      let (mode, device): (UInt32, UInt32) = (try reader.number(), try reader.number())
      try reader.skip(8)
      return (.mknod(name: try reader.name(), mode: mode, device: device), .entry)
    case 9:  // fuse_mkdir_in
      let mode: UInt32 = try reader.number()
      try reader.skip(4)
      return (.mkdir(name: try reader.name(), mode: mode & 0o7777 | UInt32(S_IFDIR)), .entry)
    case 10: return (.unlink(name: try reader.name()), .nothing)
    case 11: return (.rmdir(name: try reader.name()), .nothing)
    case 12: return (try reader.rename(hasOptions: false), .nothing)
    case 45: return (try reader.rename(hasOptions: true), .nothing)
    case 13: return (.link(existing: FUSENode(rawValue: try reader.number()), name: try reader.name()), .entry)
    case 14:  // fuse_open_in
      let flags: Int32 = try reader.number()
      return (.open(flags: flags, clearsSetID: try reader.flag(1 << 0)), .opened(isDirectory: false, flags: flags))
    case 15:  // fuse_read_in
      let (handle, offset, byteCount) = try reader.handleAndRange()
      // Only reads that bypass the cache have FUSE_READ_LOCKOWNER.
      let isDirect: Bool = try reader.flag(1 << 1)
      try reader.skip(8)
      let flags: Int32 = try reader.number()
      return (
        .read(handle, offset: offset, byteCount: byteCount, flags: flags, fillsCache: !isDirect), .bytes(max: byteCount)
      )
    case 16:
      let write = try FUSEWrite(&reader)
      return (.write(write), .written(max: write.bytes.count))
    case 17: return (.statfs, .statistics)
    case 18:  // fuse_release_in
      let handle = FUSEHandle(rawValue: try reader.number())
      let flags: Int32 = try reader.number()
      let unlocks = try reader.flag(1 << 1)
      let owner = FUSELockOwner(rawValue: try reader.number())
      return (.release(handle, flags: flags, flock: unlocks ? owner : nil), .nothing)
    case 20: return (.fsync(FUSEHandle(rawValue: try reader.number()), dataOnly: try reader.flag(1 << 0)), .nothing)
    case 21:  // fuse_setxattr_in, without what FUSE_SETXATTR_EXT adds
      let byteCount: UInt32 = try reader.number()
      let condition = try reader.condition()
      let name = try reader.text()
      return (.setxattr(name: name, value: try reader.bytes(Int(byteCount)), condition), .nothing)
    case 22:  // fuse_getxattr_in
      let byteCount: UInt32 = try reader.number()
      try reader.skip(4)
      return (.getxattr(name: try reader.text()), .extendedAttribute(max: Int(byteCount)))
    case 23: return (.listxattr, .extendedAttribute(max: Int(try reader.number(UInt32.self))))
    case 24: return (.removexattr(name: try reader.text()), .nothing)
    case 25:  // fuse_flush_in
      let handle = FUSEHandle(rawValue: try reader.number())
      try reader.skip(8)
      return (.flush(handle, FUSELockOwner(rawValue: try reader.number())), .nothing)
    case 27:
      let flags: Int32 = try reader.number()
      return (.opendir(flags: flags), .opened(isDirectory: true, flags: flags))
    case 28, 44:  // fuse_read_in
      let (handle, offset, byteCount) = try reader.handleAndRange()
      let form = FUSEDirectoryListing.Options(byteCountMax: byteCount, hasEntries: opcode == 44)
      return (.readdir(handle, offset: offset, form), .directory(form))
    case 29: return (.releasedir(FUSEHandle(rawValue: try reader.number())), .nothing)
    case 30: return (.fsyncdir(FUSEHandle(rawValue: try reader.number()), dataOnly: try reader.flag(1 << 0)), .nothing)
    case 31:
      let (handle, lock) = try reader.lock()
      return (.getlk(handle, lock), .lock)
    case 32, 33:
      let (handle, lock) = try reader.lock()
      return (.setlk(handle, lock, waits: opcode == 33), .nothing)
    case 34: return (.access(mask: try reader.number()), .nothing)
    case 35:  // fuse_create_in
      let (flags, mode): (Int32, UInt32) = (try reader.number(), try reader.number())
      try reader.skip(4)
      let clearsSetID = try reader.flag(1 << 0)
      let name = try reader.name()
      return (.create(name: name, mode: mode, flags: flags, clearsSetID: clearsSetID), .created(flags: flags))
    case 43:  // fuse_fallocate_in
      let handle = FUSEHandle(rawValue: try reader.number())
      let (offset, byteCount): (UInt64, UInt64) = (try reader.number(), try reader.number())
      return (.fallocate(handle, offset: offset, byteCount: byteCount, mode: try reader.number()), .nothing)
    case 46:  // fuse_lseek_in
      let handle = FUSEHandle(rawValue: try reader.number())
      return (.lseek(handle, offset: try reader.number(), whence: try reader.number()), .offset)
    case 47:
      let copy = try FUSECopy(&reader)
      return (.copyFileRange(copy), .written(max: Int(clamping: copy.byteCount)))
    default: return nil
    }
  }
}

extension WireReader {
  /// Whether one bit of the next four bytes is set.
  fileprivate mutating func flag(_ mask: UInt32) throws(Malformed) -> Bool {
    try self.number(UInt32.self) & mask != 0
  }

  /// A valid file name. This check protects the code that builds paths from names.
  fileprivate mutating func name() throws(Malformed) -> [UInt8] {
    let name = try self.text()
    let isName =
      (1...1024).contains(name.count) && !name.contains(UInt8(ascii: "/")) && name != [46] && name != [46, 46]
    guard isName else { throw Malformed() }
    return name
  }

  /// The flags of `setxattr(2)`.
  fileprivate mutating func condition() throws(Malformed) -> FUSESetxattrCondition {
    switch try self.number(UInt32.self) {
    case 0: return .always
    case 1: return .ifAbsent
    case 2: return .ifPresent
    default: throw Malformed()
    }
  }

  /// `struct fuse_getattr_in`.
  fileprivate mutating func getattrHandle() throws(Malformed) -> FUSEHandle? {
    let hasHandle = try self.flag(1 << 0)
    try self.skip(4)
    let handle = FUSEHandle(rawValue: try self.number())
    return hasHandle ? handle : nil
  }

  /// The beginning of `struct fuse_read_in`.
  fileprivate mutating func handleAndRange() throws(Malformed) -> (FUSEHandle, offset: UInt64, byteCount: Int) {
    let handle = FUSEHandle(rawValue: try self.number())
    return (handle, try self.number(), Int(try self.number(UInt32.self)))
  }

  /// `struct fuse_rename_in` or `struct fuse_rename2_in`.
  fileprivate mutating func rename(hasOptions: Bool) throws(Malformed) -> FUSEOperation {
    let directory = FUSENode(rawValue: try self.number())
    var options: FUSERenameOptions = []
    if hasOptions {
      options = FUSERenameOptions(rawValue: try self.number())
      try self.skip(4)
      guard options.isSubset(of: [.noReplace, .exchange]) else { throw Malformed() }
    }
    return .rename(name: try self.name(), directory: directory, newName: try self.name(), options)
  }

  /// `struct fuse_lk_in`.
  fileprivate mutating func lock() throws(Malformed) -> (FUSEHandle, FUSELock) {
    let handle = FUSEHandle(rawValue: try self.number())
    let owner = FUSELockOwner(rawValue: try self.number())
    let (first, last): (UInt64, UInt64) = (try self.number(), try self.number())
    let kind = FUSELock.Kind(wire: try self.number())
    let pid: UInt32 = try self.number()
    guard let kind, first <= last else { throw Malformed() }
    return (handle, FUSELock(kind: kind, range: first...last, owner: owner, pid: pid, isFlock: try self.flag(1 << 0)))
  }
}

extension FUSELock.Kind {
  init?(wire: UInt32) {
    switch Int32(truncatingIfNeeded: wire) {
    case Int32(F_RDLCK): self = .shared
    case Int32(F_WRLCK): self = .exclusive
    case Int32(F_UNLCK): self = .none
    default: return nil
    }
  }

  var fcntlLockType: UInt32 {
    switch self {
    case .shared: UInt32(F_RDLCK)
    case .exclusive: UInt32(F_WRLCK)
    case .none: UInt32(F_UNLCK)
    }
  }
}

extension FUSEAttributeChange {
  /// `struct fuse_setattr_in`.
  fileprivate init(_ reader: inout WireReader) throws(WireReader.Malformed) {
    let valid: UInt32 = try reader.number()
    func has(_ bit: Int) -> Bool { valid & (1 << bit) != 0 }
    try reader.skip(4)
    let handle = FUSEHandle(rawValue: try reader.number())
    let size: UInt64 = try reader.number()
    try reader.skip(8)
    let (accessed, modified): (Int64, Int64) = (try reader.number(), try reader.number())
    try reader.skip(8)
    let (accessedNanoseconds, modifiedNanoseconds): (UInt32, UInt32) = (try reader.number(), try reader.number())
    try reader.skip(4)
    let mode: UInt32 = try reader.number()
    try reader.skip(4)
    let (uid, gid): (UInt32, UInt32) = (try reader.number(), try reader.number())
    self.init()
    if has(0) { self.mode = mode & 0o7777 }
    if has(1) { self.uid = uid }
    if has(2) { self.gid = gid }
    if has(3) { self.size = size }
    if has(4) { self.accessed = has(7) ? .now : .at(FUSETime(seconds: accessed, nanoseconds: accessedNanoseconds)) }
    if has(5) { self.modified = has(8) ? .now : .at(FUSETime(seconds: modified, nanoseconds: modifiedNanoseconds)) }
    if has(6) { self.handle = handle }
    self.clearsSetID = has(11)
  }
}

extension FUSEWrite {
  /// `struct fuse_write_in`, and the bytes to write.
  fileprivate init(_ reader: inout WireReader) throws(WireReader.Malformed) {
    let (handle, offset, byteCount) = try reader.handleAndRange()
    let options: UInt32 = try reader.number()
    try reader.skip(8)
    let flags: Int32 = try reader.number()
    try reader.skip(4)
    self.init(
      handle: handle, offset: offset, bytes: try reader.bytes(byteCount), flags: flags,
      clearsSetID: options & (1 << 2) != 0, isFromCache: options & (1 << 0) != 0)
  }
}

extension FUSECopy {
  /// `struct fuse_copy_file_range_in`.
  fileprivate init(_ reader: inout WireReader) throws(WireReader.Malformed) {
    let (source, sourceOffset): (UInt64, UInt64) = (try reader.number(), try reader.number())
    let (node, target): (UInt64, UInt64) = (try reader.number(), try reader.number())
    self.init(
      source: FUSEHandle(rawValue: source), sourceOffset: sourceOffset, targetNode: FUSENode(rawValue: node),
      target: FUSEHandle(rawValue: target), targetOffset: try reader.number(), byteCount: try reader.number())
  }
}
