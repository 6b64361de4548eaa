// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// File operations of ordinary programs in any folder: system calls, one after the other.
/// They block the calling thread.
struct FolderLoads: Sendable {
  /// An existing folder.
  let folder: String
  let scale: Scale

  private static let pieceByteCount = 1 << 20
  private static let smallByteCount = 4_096
  /// The number of small files that are created one by one, as a share of the number in the archive.
  private static let smallFilesPerArchivedFile = 0.2

  private var largeFilePath: String { "\(self.folder)/large" }
  private var smallFileCount: Int { max(Int(Double(self.scale.fileCount) * Self.smallFilesPerArchivedFile), 1) }

  // MARK: A large file

  /// Writes the file and syncs it; in MB/s.
  func measureWriteMegabyteRate() throws -> Double {
    let piece = PseudorandomData.bytes(Self.pieceByteCount)
    let start = ContinuousClock.now
    let file = try Self.openFile(self.largeFilePath, O_WRONLY | O_CREAT | O_TRUNC)
    for _ in 0..<self.pieceCount { try Self.writeAll(piece, file, self.largeFilePath) }
    try Self.requireZero(fsync(file), "fsync", self.largeFilePath)
    try Self.requireZero(close(file), "close", self.largeFilePath)
    return ConcurrentLoad.rate(self.pieceCount * piece.count, since: start) / 1e6
  }

  private var pieceCount: Int { max(self.scale.transferByteCount / Self.pieceByteCount, 1) }

  /// Reads the file from start to end; in MB/s.
  func measureReadMegabyteRate() throws -> Double {
    try Self.dropFromPageCache(self.largeFilePath)
    var piece = [UInt8](repeating: 0, count: Self.pieceByteCount)
    let expected = PseudorandomData.bytes(Self.pieceByteCount)
    let start = ContinuousClock.now
    let file = try Self.openFile(self.largeFilePath, O_RDONLY)
    defer { close(file) }
    for index in 0..<self.pieceCount {
      try Self.readAll(&piece, file, at: index * piece.count, self.largeFilePath)
      guard piece == expected else { throw BenchFailure("\(self.largeFilePath) differs from the written data") }
    }
    return ConcurrentLoad.rate(self.pieceCount * piece.count, since: start) / 1e6
  }

  /// Reads 4 KiB at random positions of the file, never twice at the same one; in reads per second.
  func measureRandomReadRate() throws -> Double {
    try Self.dropFromPageCache(self.largeFilePath)
    var block = [UInt8](repeating: 0, count: Self.smallByteCount)
    let blockCount = self.pieceCount * Self.pieceByteCount / block.count
    let file = try Self.openFile(self.largeFilePath, O_RDONLY)
    defer { close(file) }
    // Disable read-ahead.
    try Self.adviseKernel(file, POSIX_FADV_RANDOM, self.largeFilePath)
    let order = (0..<blockCount).shuffled()
    let start = ContinuousClock.now
    let deadline = start + self.scale.loadDuration
    var count = 0
    repeat {
      try Self.readAll(&block, file, at: order[count] * block.count, self.largeFilePath)
      count += 1
    } while count < order.count && deadline > .now
    return ConcurrentLoad.rate(count, since: start)
  }

  // MARK: Small files

  private func smallFilePath(_ index: Int) -> String { "\(self.folder)/small-\(index)" }

  private func measureFileRate(_ body: (String) throws -> Void) rethrows -> Double {
    let start = ContinuousClock.now
    for index in 0..<self.smallFileCount { try body(self.smallFilePath(index)) }
    return ConcurrentLoad.rate(self.smallFileCount, since: start)
  }

  /// Creates files of 4 KiB; in files per second.
  ///
  /// - Parameter syncs: whether to call `fsync` before `close`.
  func measureCreationRate(syncs: Bool) throws -> Double {
    let bytes = PseudorandomData.bytes(Self.smallByteCount)
    return try self.measureFileRate { path in
      let file = try Self.openFile(path, O_WRONLY | O_CREAT | O_EXCL)
      try Self.writeAll(bytes, file, path)
      if syncs { try Self.requireZero(fsync(file), "fsync", path) }
      try Self.requireZero(close(file), "close", path)
    }
  }

  func measureStatRate() throws -> Double {
    let status = UnsafeMutablePointer<stat>.allocate(capacity: 1)
    defer { status.deallocate() }
    return try self.measureFileRate { try Self.requireZero(lstat($0, status), "stat", $0) }
  }

  /// Calls `lstat` on all small files again and again, for the load time; in files per second.
  func measureRepeatedStatRate() throws -> Double {
    let start = ContinuousClock.now
    var count = 0
    repeat {
      _ = try self.measureStatRate()
      count += self.smallFileCount
    } while start + self.scale.loadDuration > .now
    return ConcurrentLoad.rate(count, since: start)
  }

  func measureRemovalRate() throws -> Double {
    try self.measureFileRate { try Self.requireZero(unlink($0), "unlink", $0) }
  }

  // MARK: Calls

  /// Removes the content of a file from the page cache, as far as it is on the disk.
  static func dropFromPageCache(_ path: String) throws {
    let file = try Self.openFile(path, O_RDONLY)
    defer { close(file) }
    try Self.adviseKernel(file, POSIX_FADV_DONTNEED, path)
  }

  private static func requireZero(_ result: Int32, _ call: String, _ path: String) throws {
    guard result == 0 else { throw BenchFailure("\(call) \(path): \(String(cString: strerror(errno)))") }
  }

  private static func adviseKernel(_ file: Int32, _ advice: Int32, _ path: String) throws {
    // It returns the error, and does not set errno.
    let code = posix_fadvise(file, 0, 0, advice)
    guard code == 0 else { throw BenchFailure("posix_fadvise \(path): \(String(cString: strerror(code)))") }
  }

  private static func openFile(_ path: String, _ flags: Int32) throws -> Int32 {
    let file = open(path, flags | O_CLOEXEC, 0o644)
    guard file >= 0 else { throw BenchFailure("open \(path): \(String(cString: strerror(errno)))") }
    return file
  }

  private static func writeAll(_ bytes: [UInt8], _ file: Int32, _ path: String) throws {
    try self.requireZero(write(file, bytes, bytes.count) == bytes.count ? 0 : -1, "write", path)
  }

  private static func readAll(_ bytes: inout [UInt8], _ file: Int32, at offset: Int, _ path: String) throws {
    let count = bytes.count
    try self.requireZero(pread(file, &bytes, count, off_t(offset)) == count ? 0 : -1, "read", path)
  }
}
