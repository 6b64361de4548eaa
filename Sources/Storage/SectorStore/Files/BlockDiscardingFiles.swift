// SPDX-License-Identifier: Apache-2.0

private import Support

/// The host's files, except that the data files of one store keep only their sizes. A snapshot can then be imported,
/// with all checks, into the room that its index needs. Reading a block fails.
package final class BlockDiscardingFiles: FileLayer {
  private let host: HostFiles = HostFiles()
  private let dataDirectory: String
  private let dataFiles: Mutex<[String: DiscardingFile]> = Mutex([:])

  package init(store directory: String) { self.dataDirectory = directory + "/data" }

  package func open(_ path: String, create: Bool) throws(FileError) -> any StoreFile {
    // An empty file on the host provides the name.
    let hostFile = try self.host.open(path, create: create)
    guard path.utf8.starts(with: "\(self.dataDirectory)/".utf8) else { return hostFile }
    return self.dataFiles.withLock { files in
      let file = files[path] ?? DiscardingFile()
      files[path] = file
      return file
    }
  }

  package func freeBytes(_ path: String) throws(FileError) -> UInt64 {
    path == self.dataDirectory ? 1 << 50 : try self.host.freeBytes(path)
  }

  package func makeDirectory(_ path: String) throws(FileError) { try self.host.makeDirectory(path) }
  package func list(_ directory: String) throws(FileError) -> [String] { try self.host.list(directory) }
  package func rename(_ path: String, to newPath: String) throws(FileError) { try self.host.rename(path, to: newPath) }
  package func remove(_ path: String) throws(FileError) { try self.host.remove(path) }
  package func syncDirectory(_ path: String) throws(FileError) { try self.host.syncDirectory(path) }
  package func lock(_ path: String) throws(FileError) -> any FileLock { try self.host.lock(path) }
}

private final class DiscardingFile: StoreFile {
  private let byteCount: Mutex<UInt64> = Mutex(0)

  var isSparse: Bool { false }

  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) -> Int { 0 }
  func readCached(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) -> Int? { 0 }
  func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) -> Int { bytes.count }
  func sync() {}
  func allocate(_ range: Range<UInt64>) { self.byteCount.withLock { $0 = max($0, range.upperBound) } }
  func deallocate(_ range: Range<UInt64>) {}
  func isAllocatedElseDeallocate(_ range: Range<UInt64>) -> Bool { true }
  func size() -> UInt64 { self.byteCount.withLock { $0 } }
}
