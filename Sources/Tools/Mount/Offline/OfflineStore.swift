// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Crypto
private import Glibc
internal import Support
package import Trust

/// The disk space that an ``OfflineStore`` may use.
package struct OfflineSpace: Hashable, Sendable {
  /// Maximum size of all encrypted files together.
  package var byteCountMax: UInt64
  /// Free space that the store leaves to other programs.
  package var freeByteCountMin: UInt64

  package init(byteCountMax: UInt64, freeByteCountMin: UInt64 = 1 << 30) {
    self.byteCountMax = byteCountMax
    self.freeByteCountMin = freeByteCountMin
  }
}

/// Encrypted copies of files and directories in a folder of this machine.
///
/// The key of the store is encrypted for the profile's principal, so only the profile can decrypt the copies. Objects
/// are replaced atomically: after a crash, each has its old or its new content. If a read finds a damaged object, the
/// store removes it, and treats it as missing. All methods block.
package final class OfflineStore: Sendable {
  private struct Usage {
    /// Size of all complete objects.
    var stored: UInt64 = 0
    /// The size that each unfinished file has, or will have when it is complete.
    var unfinished: [String: UInt64] = [:]

    var total: UInt64 { self.unfinished.values.reduce(self.stored) { $0.addingClamped($1) } }
  }

  static let keyFile = "key"
  private static let lockFile = "lock"
  private static let objects = "objects"
  private static let unfinished = "unfinished"
  /// Space that is reserved for the names in directories, and not used for contents.
  private static let directoryReserveByteCount: UInt64 = 256 << 20

  /// The folder of this machine.
  package let directory: String
  package let space: OfflineSpace
  /// Whether the store is empty because it was created, or because it was encrypted for other keys.
  package let isNew: Bool
  private let lock: OfflineDescriptor
  private let cipher: OfflineCipher
  private let freeByteCount: @Sendable () -> UInt64
  private let usage: Mutex<Usage>
  private let findSetAside: @Sendable () throws -> [SetAsideCopy]
  private let knownSetAside: Mutex<[SetAsideCopy]>

  /// Opens or creates a store.
  ///
  /// - Parameters:
  ///   - directory: created if it does not exist. The folder above must exist.
  ///   - keys: those of the profile. If the store was encrypted for other keys, everything in it is removed.
  ///   - context: the domain and the principal.
  ///   - mountPoint: named in the error if another process tries to open the store meanwhile.
  ///   - recoveryTime: of the domain, in milliseconds since 1970. A restoration can give a principal other keys. So an
  ///     older store for other keys is set aside instead of removed.
  ///   - freeByteCount: the free space of the disk.
  /// - Throws: `OfflineStoreError.inUse` if another mount uses the store.
  package init(
    _ directory: String, keys: PrincipalKeys, context: ReadcapContext, space: OfflineSpace, mountPoint: String,
    recoveryTime: UInt64 = 0, freeByteCount: (@Sendable () -> UInt64)? = nil
  ) throws {
    self.directory = directory
    self.space = space
    self.freeByteCount = freeByteCount ?? { Self.freeByteCount(of: directory) }
    try Self.makeDirectory(directory)
    self.lock = try Self.takeLock(in: directory, for: mountPoint)
    let keyPath = "\(directory)/\(Self.keyFile)"
    if let cipher = OfflineCipher(keyFile: keyPath, keys: keys, context: context) {
      self.cipher = cipher
      self.isNew = false
    } else {
      let objects = "\(directory)/\(Self.objects)"
      var status = stat()
      if recoveryTime > 0, lstat(objects, &status) == 0, status.st_mtim.tv_sec <= recoveryTime / 1_000,
        access(keyPath, F_OK) == 0, try !LocalFile.list(objects).isEmpty
      {
        try SetAsideCopy.create(from: objects, in: directory)
      }
      // Remove the objects before storing the new key, which cannot decrypt them.
      for folder in [Self.objects, Self.unfinished] { try Self.removeFiles(in: "\(directory)/\(folder)") }
      let key = SymmetricKey(size: .bits256)
      let sealed = try ReadcapCiphertext.seal(key, to: keys.agreement.publicKey, context: context)
      try LocalFile.Durable.write(sealed.bytes, to: keyPath, through: "\(keyPath).new", syncsName: false)
      self.cipher = OfflineCipher(key)
      self.isNew = true
    }
    for folder in [Self.objects, Self.unfinished] { try Self.makeDirectory("\(directory)/\(folder)") }
    var usage = Usage()
    for name in try LocalFile.list("\(directory)/\(Self.objects)") {
      usage.stored += Self.byteCount("\(directory)/\(Self.objects)/\(name)")
    }
    for name in try LocalFile.list("\(directory)/\(Self.unfinished)") {
      usage.unfinished[name] = Self.byteCount("\(directory)/\(Self.unfinished)/\(name)")
    }
    self.findSetAside = { try SetAsideCopy.all(in: directory, keys: keys, context: context) }
    let setAside = try self.findSetAside()
    self.knownSetAside = Mutex(setAside)
    self.usage = Mutex(usage)
  }

  /// Removes a store with everything in it. Does nothing if it does not exist.
  ///
  /// - Throws: `OfflineStoreError.inUse` if a mount uses the store.
  package static func remove(_ directory: String) throws {
    guard access(directory, F_OK) == 0 else { return }
    let lock = try self.takeLock(in: directory, for: "")
    for folder in [self.objects, self.unfinished] {
      try self.removeFiles(in: "\(directory)/\(folder)")
      rmdir("\(directory)/\(folder)")
    }
    try SetAsideCopy.removeAll(in: directory)
    // Remove the lock file last, so that no other process opens the store meanwhile.
    for name in [self.keyFile, "\(self.keyFile).new", self.lockFile] { unlink("\(directory)/\(name)") }
    guard rmdir(directory) == 0 else { throw OfflineDescriptor.failure(directory) }
    withExtendedLifetime(lock) {}
  }

  /// Size of everything in the store.
  package var byteCount: UInt64 { self.usage.withLock { $0.total } }

  /// The name of an object's file, for ``removeAll(except:)``.
  func fileName(of object: OfflineObject) -> String { self.cipher.fileName(of: object) }

  func contains(_ object: OfflineObject) -> Bool { access(self.path(of: object), F_OK) == 0 }

  // MARK: Small objects

  /// The bytes of an object; nil if it does not exist, or was damaged.
  func read(_ object: OfflineObject) throws -> [UInt8]? {
    try self.openRemovingIfDamaged(object) { try OfflineHeader(of: object, in: $0, self.cipher).bytes }
  }

  /// Writes or replaces an object.
  func write(_ bytes: [UInt8], as object: OfflineObject) throws {
    let name = self.cipher.fileName(of: object)
    let path = "\(self.directory)/\(Self.unfinished)/\(name)"
    // Even a store that is over its limit must notice a recovery.
    if object != .incarnations {
      try self.reserve(OfflineHeader.byteCount(ofObjectWith: bytes.count), for: name, isContent: false)
    }
    do {
      let file = try OfflineDescriptor(path, O_RDWR | O_CREAT | O_TRUNC)
      _ = try OfflineHeader(writing: bytes, of: object, to: file, self.cipher)
      try file.synchronize()
      try self.commit(name)
    } catch {
      self.removeUnfinished(name)
      throw error
    }
  }

  // MARK: Contents

  /// The stored version of a file; nil if there is none, or if it was damaged.
  func content(of id: FileID) throws -> OfflineContent? {
    try self.openRemovingIfDamaged(.content(id)) { try OfflineContent(of: id, in: $0, self.cipher) }
  }

  /// Begins to write a version of a file, or continues an interrupted attempt. There may be only one writer for each
  /// file.
  ///
  /// - Throws: `OfflineStoreError.limitReached` or `diskFull` if there is not enough space for all of it.
  func writer(for info: FileInfo) throws -> OfflineContentWriter {
    let name = self.cipher.fileName(of: .content(info.id))
    let headerEnd = OfflineHeader.byteCount(ofObjectWith: try info.encoded().count)
    guard info.size <= self.space.byteCountMax else { throw OfflineStoreError.limitReached }
    try self.reserve(OfflineContentWriter.storedByteCount(info.size, headerEnd: headerEnd), for: name, isContent: true)
    do {
      let file = try OfflineDescriptor("\(self.directory)/\(Self.unfinished)/\(name)", O_RDWR | O_CREAT)
      return try OfflineContentWriter(info, to: file, self.cipher) { try self.commit(name) }
    } catch {
      self.removeUnfinished(name)
      throw error
    }
  }

  /// Ends a writer that has not finished.
  ///
  /// - Parameter continues: whether to keep the written part for another writer.
  func abandon(_ writer: OfflineContentWriter, continues: Bool) {
    let name = self.cipher.fileName(of: .content(writer.info.id))
    guard continues else { return self.removeUnfinished(name) }
    let byteCount = Self.byteCount("\(self.directory)/\(Self.unfinished)/\(name)")
    self.usage.withLock { $0.unfinished[name] = byteCount }
  }

  // MARK: Recoveries

  /// These do not count towards ``byteCount``.
  package var setAsideCopies: [SetAsideCopy] { self.knownSetAside.withLock { $0 }.filter(\.exists) }

  /// Moves all objects to a new ``SetAsideCopy``. No writer may be active.
  func setAside() throws {
    try SetAsideCopy.create(from: "\(self.directory)/\(Self.objects)", in: self.directory)
    self.usage.withLock { $0.stored = 0 }
    try Self.makeDirectory("\(self.directory)/\(Self.objects)")
    try self.knownSetAside.withLock { $0 = try self.findSetAside() }
  }

  /// Moves a version that the domain still has back into the store, if it was set aside and fits.
  func takeBack(_ info: FileInfo) {
    for aside in self.setAsideCopies where (try? aside.content(of: info.id))?.info.isSameVersion(as: info) == true {
      let path = aside.path(ofFileNamed: self.fileName(of: .content(info.id)))
      let byteCount = Self.byteCount(path)
      if self.byteCount.addingClamped(byteCount) <= self.contentByteCountMax, !self.contains(.content(info.id)),
        Glibc.rename(path, self.path(of: .content(info.id))) == 0
      {
        self.usage.withLock { $0.stored += byteCount }
      }
      aside.remove(info.id)
    }
  }

  // MARK: Removing

  func remove(_ object: OfflineObject) {
    let name = self.cipher.fileName(of: object)
    self.removeUnfinished(name)
    self.removeObject(name)
  }

  /// Removes all objects whose names are not listed.
  ///
  /// - Returns: the number of removed objects.
  func removeAll(except names: Set<String>) throws -> Int {
    for name in try LocalFile.list("\(self.directory)/\(Self.unfinished)") where !names.contains(name) {
      self.removeUnfinished(name)
    }
    let unused = try LocalFile.list("\(self.directory)/\(Self.objects)").filter { !names.contains($0) }
    for name in unused { self.removeObject(name) }
    return unused.count
  }

  // MARK: Files

  private func path(of object: OfflineObject) -> String {
    "\(self.directory)/\(Self.objects)/\(self.cipher.fileName(of: object))"
  }

  private func openRemovingIfDamaged<Result>(
    _ object: OfflineObject, _ body: (OfflineDescriptor) throws -> Result
  ) throws -> Result? {
    let path = self.path(of: object)
    let file: OfflineDescriptor
    do { file = try OfflineDescriptor(path, O_RDONLY) } catch let error as BlocktreeError where error.code == .notFound
    {
      return nil
    }
    do { return try body(file) } catch OfflineStoreError.damaged {
      self.remove(object)
      return nil
    }
  }

  private var contentByteCountMax: UInt64 {
    self.space.byteCountMax - min(self.space.byteCountMax / 10, Self.directoryReserveByteCount)
  }

  /// Checks that there is space for an object, and reserves it.
  ///
  /// - Parameter isContent: whether the object is the content of a file. Contents leave some space for names, so that
  ///   directories can still be updated when the store is full.
  private func reserve(_ byteCount: UInt64, for name: String, isContent: Bool) throws(OfflineStoreError) {
    let limit = isContent ? self.contentByteCountMax : self.space.byteCountMax
    let freeMin = isContent ? self.space.freeByteCountMin : self.space.freeByteCountMin / 2
    let present = Self.byteCount("\(self.directory)/\(Self.unfinished)/\(name)")
    let free = self.freeByteCount()
    try self.usage.withLock { usage throws(OfflineStoreError) in
      let others = usage.total - (usage.unfinished[name] ?? 0)
      guard others.addingClamped(byteCount) <= limit else { throw .limitReached }
      let missing = byteCount - min(present, byteCount)
      guard missing.addingClamped(freeMin) <= free else { throw .diskFull }
      usage.unfinished[name] = byteCount
    }
  }

  private func commit(_ name: String) throws {
    let (path, newPath) = ("\(self.directory)/\(Self.unfinished)/\(name)", "\(self.directory)/\(Self.objects)/\(name)")
    let (byteCount, formerByteCount) = (Self.byteCount(path), Self.byteCount(newPath))
    try Self.rename(path, to: newPath)
    self.usage.withLock { usage in
      usage.unfinished[name] = nil
      usage.stored = usage.stored - min(formerByteCount, usage.stored) + byteCount
    }
  }

  func removeObject(_ name: String) {
    let path = "\(self.directory)/\(Self.objects)/\(name)"
    let byteCount = Self.byteCount(path)
    guard unlink(path) == 0 else { return }
    self.usage.withLock { $0.stored -= min(byteCount, $0.stored) }
  }

  private func removeUnfinished(_ name: String) {
    unlink("\(self.directory)/\(Self.unfinished)/\(name)")
    self.usage.withLock { $0.unfinished[name] = nil }
  }

  private static func takeLock(in directory: String, for mountPoint: String) throws -> OfflineDescriptor {
    let lock = try OfflineDescriptor("\(directory)/\(self.lockFile)", O_RDWR | O_CREAT)
    guard lock.tryLock() else {
      throw OfflineStoreError.inUse(mountPoint: String(decoding: try lock.read(at: 0, count: 1 << 12), as: UTF8.self))
    }
    try lock.truncate(to: 0)
    try lock.write(Array(mountPoint.utf8), at: 0)
    return lock
  }

  static func makeDirectory(_ path: String) throws {
    guard mkdir(path, 0o700) == 0 || errno == EEXIST else { throw OfflineDescriptor.failure(path) }
  }

  static func removeFiles(in directory: String) throws {
    guard access(directory, F_OK) == 0 else { return }
    for name in try LocalFile.list(directory) {
      guard unlink("\(directory)/\(name)") == 0 || errno == ENOENT else { throw OfflineDescriptor.failure(directory) }
    }
  }

  static func rename(_ path: String, to newPath: String) throws {
    guard Glibc.rename(path, newPath) == 0 else { throw OfflineDescriptor.failure(newPath) }
  }

  /// The size of a file; 0 if it does not exist.
  private static func byteCount(_ path: String) -> UInt64 {
    var status = stat()
    return lstat(path, &status) == 0 ? UInt64(max(status.st_size, 0)) : 0
  }

  private static func freeByteCount(of path: String) -> UInt64 {
    var status = statvfs()
    guard statvfs(path, &status) == 0 else { return 0 }
    return UInt64(status.f_bavail) * UInt64(status.f_frsize)
  }
}
