// SPDX-License-Identifier: Apache-2.0

internal import Support

internal import struct Synchronization.Atomic

/// Disk space that a store has allocated in advance. On a full disk, it allows removing files from the domain, and
/// opening and closing the store. It consists of files of one size whose content is never read, `reserve-0` and so on,
/// beside the store's own files. When a necessary write finds no space, one of them is removed.
final class DiskReserve: Sendable {
  /// The file layer without the reserve.
  let files: any FileLayer
  private let directory: String
  private let partBytes: Int
  private let partCountWhenFull: Int
  /// The numbers of the existing parts. Locked during file operations.
  private let parts: Mutex<Set<Int>>
  /// The number of existing parts, readable without waiting for the lock.
  private let existingPartCount: Atomic<Int>

  static let prefix = "reserve-"
  private static let partCountMax = 4
  private static let fillChunkBytes: Int = 1 << 20

  /// Finds the existing parts, and removes those that have holes. Does not allocate any.
  ///
  /// - Parameter byteCount: size of a full reserve; 0 for none.
  init(files: any FileLayer, directory: String, byteCount: Int) {
    self.files = files
    self.directory = directory
    self.partBytes = byteCount / Self.partCountMax
    self.partCountWhenFull = self.partBytes > 0 ? Self.partCountMax : 0
    // Includes parts that a crash has left incomplete. They are never completed, but can be removed like the others.
    let names = (try? files.list(directory)) ?? []
    var parts = Set(names.compactMap { $0.hasPrefix(Self.prefix) ? Int($0.dropFirst(Self.prefix.count)) : nil })
    // A sparse copy of the store, as by `rsync --sparse`, has parts without disk space. The next refill replaces them.
    for number in parts.sorted() {
      let path: String = "\(directory)/\(Self.prefix)\(number)"
      guard (try? files.open(path, create: false))?.isSparse == true else { continue }
      try? files.remove(path)
      parts.remove(number)
    }
    self.parts = Mutex(parts)
    self.existingPartCount = Atomic(parts.count)
  }

  /// Size of a full reserve.
  var byteCountMax: Int { self.partBytes * self.partCountWhenFull }
  var byteCount: Int { self.existingPartCount.load(ordering: .relaxed) * self.partBytes }
  var isFull: Bool { self.existingPartCount.load(ordering: .relaxed) >= self.partCountWhenFull }

  /// Size of the parts that are needed to hold at least this many bytes.
  func partBytesNeeded(toAdd byteCount: Int) -> Int {
    self.partBytes > 0 ? (byteCount + self.partBytes - 1) / self.partBytes * self.partBytes : 0
  }

  /// Removes one part to free its disk space. Returns false if none is left.
  func releasePart() -> Bool {
    self.parts.withLock { parts in
      guard let number = parts.max() else { return false }
      do throws(FileError) { try self.files.remove(self.path(number)) } catch {
        guard error == .notFound else { return false }
      }
      parts.remove(number)
      self.existingPartCount.store(parts.count, ordering: .relaxed)
      // Many filesystems free the space only when the removal is durable. Errors do not matter here.
      try? self.files.syncDirectory(self.directory)
      return true
    }
  }

  /// Allocates the missing parts, as long as the disk has space for them and `rest` more bytes.
  func refill(leaving rest: UInt64) {
    self.parts.withLock { parts in
      for number in 0..<self.partCountWhenFull where !parts.contains(number) {
        guard let free = try? self.files.freeBytes(self.directory), free >= UInt64(self.partBytes) + rest else {
          return
        }
        do throws(FileError) {
          // Not synced: a part that is lost in a power failure is allocated again.
          let file: any StoreFile = try self.files.open(self.path(number), create: true)
          try file.allocate(0..<UInt64(self.partBytes))
          if file.isSparse { try self.fill(file) }
          parts.insert(number)
          self.existingPartCount.store(parts.count, ordering: .relaxed)
        } catch {
          try? self.files.remove(self.path(number))
          return
        }
      }
    }
  }

  /// Takes disk space by writing, for filesystems such as ZFS on which allocating only sets the size. The bytes are
  /// random, so that neither compression nor deduplication saves space. Some filesystems take it only at the sync.
  private func fill(_ file: any StoreFile) throws(FileError) {
    // Xorshift, because the system's generator makes a system call for each number.
    var state: UInt64 = UInt64.random(in: 1...UInt64.max)
    for offset in stride(from: 0, to: self.partBytes, by: Self.fillChunkBytes) {
      var chunk: [UInt8] = [UInt8](repeating: 0, count: min(Self.fillChunkBytes, self.partBytes - offset))
      chunk.withUnsafeMutableBytes { (bytes: UnsafeMutableRawBufferPointer) -> Void in
        for word in 0..<(bytes.count / 8) {
          state ^= state << 13
          state ^= state >> 7
          state ^= state << 17
          bytes.storeBytes(of: state, toByteOffset: word * 8, as: UInt64.self)
        }
      }
      try file.writeAll(chunk, at: UInt64(offset))
    }
    try file.sync()
  }

  /// Retries `body` while it fails for lack of space, removing a part of the reserve each time.
  func retryReleasingParts<Value>(_ body: () throws(FileError) -> Value) throws(FileError) -> Value {
    while true {
      do throws(FileError) { return try body() } catch {
        guard error == .noSpace, self.releasePart() else { throw error }
      }
    }
  }

  func retryReleasingParts<Value>(_ body: () throws(StoreError) -> Value) throws(StoreError) -> Value {
    while true {
      do throws(StoreError) { return try body() } catch {
        guard error == .noSpace, self.releasePart() else { throw error }
      }
    }
  }

  private func path(_ number: Int) -> String { "\(self.directory)/\(Self.prefix)\(number)" }
}

/// The files of a store, which use the reserve when the disk is full.
///
/// On filesystems that never write in place, any write can need new space. A sync is not retried: after a failed sync,
/// the contents of the disk are unknown.
struct ReserveReleasingFiles: FileLayer {
  let files: any FileLayer
  let reserve: DiskReserve

  func makeDirectory(_ path: String) throws(FileError) {
    try self.reserve.retryReleasingParts { () throws(FileError) in try self.files.makeDirectory(path) }
  }

  func list(_ directory: String) throws(FileError) -> [String] { try self.files.list(directory) }

  func open(_ path: String, create: Bool) throws(FileError) -> any StoreFile {
    let file = try self.reserve.retryReleasingParts { () throws(FileError) in
      try self.files.open(path, create: create)
    }
    return ReserveReleasingFile(file: file, reserve: self.reserve)
  }

  func openUncached(_ path: String) -> UncachedFile? { self.files.openUncached(path) }

  func rename(_ path: String, to newPath: String) throws(FileError) {
    try self.reserve.retryReleasingParts { () throws(FileError) in try self.files.rename(path, to: newPath) }
  }

  func remove(_ path: String) throws(FileError) {
    try self.reserve.retryReleasingParts { () throws(FileError) in try self.files.remove(path) }
  }

  func syncDirectory(_ path: String) throws(FileError) { try self.files.syncDirectory(path) }
  func lock(_ path: String) throws(FileError) -> any FileLock { try self.files.lock(path) }
  func freeBytes(_ path: String) throws(FileError) -> UInt64 { try self.files.freeBytes(path) }
}

private final class ReserveReleasingFile: StoreFile {
  private let file: any StoreFile
  private let reserve: DiskReserve

  init(file: any StoreFile, reserve: DiskReserve) {
    self.file = file
    self.reserve = reserve
  }

  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int {
    try self.file.read(into: buffer, at: offset)
  }

  func readCached(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int? {
    try self.file.readCached(into: buffer, at: offset)
  }

  func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(FileError) -> Int {
    try self.reserve.retryReleasingParts { () throws(FileError) in try self.file.write(bytes, at: offset) }
  }

  func deallocate(_ range: Range<UInt64>) throws(FileError) { try self.file.deallocate(range) }
  var isSparse: Bool { self.file.isSparse }
  var disablesMirrorRepair: Bool { self.file.disablesMirrorRepair }
  func isAllocatedElseDeallocate(_ range: Range<UInt64>) -> Bool { self.file.isAllocatedElseDeallocate(range) }

  /// Does not use the reserve: only data files are allocated, and the writing thread decides whether they may use it.
  func allocate(_ range: Range<UInt64>) throws(FileError) { try self.file.allocate(range) }

  func sync() throws(FileError) { try self.file.sync() }
  func beginSync() { self.file.beginSync() }
  func size() throws(FileError) -> UInt64 { try self.file.size() }
  func dropPageCache(byteCount: Int, at offset: UInt64) { self.file.dropPageCache(byteCount: byteCount, at: offset) }
  func prefetch(byteCount: Int, at offset: UInt64) { self.file.prefetch(byteCount: byteCount, at: offset) }
}
