// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// An error that can describe a failed system call.
package protocol SystemCallFailure: Error {
  /// Describes the failure in `errno`.
  static func systemError(_ call: String, _ path: String) -> Self
  /// Converts a path, as these errors show it, to a C string.
  static func systemPath(_ path: String) -> [CChar]
}

extension SystemCallFailure {
  package static func systemPath(_ path: String) -> [CChar] { Array(path.utf8CString) }
}

/// Writes small files so that a crash leaves the old content or the new one, and reads them. Blocks the thread.
package enum DurableFile<Failure: SystemCallFailure> {
  /// Writes a file with mode 0600. A crash leaves at worst a stray temporary file.
  ///
  /// - Parameters:
  ///   - temporary: the path of that file, which is replaced; nil for a random, hidden name.
  ///   - replaces: false to fail with `EEXIST` if the name is taken.
  ///   - syncsName: false if the caller synchronizes the directory, after several files.
  package static func write(
    _ bytes: [UInt8], to path: String, through temporary: String? = nil, replaces: Bool = true, syncsName: Bool = true
  ) throws(Failure) {
    if let temporary { unlink(Failure.systemPath(temporary)) }
    let (temporary, target) = (Failure.systemPath(temporary ?? Self.temporaryPath(for: path)), Failure.systemPath(path))
    let file = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw .systemError("open", path) }
    var isRenamed = false
    defer { if !isRenamed { unlink(temporary) } }
    do throws(Failure) {
      guard writeAll(bytes, to: file) else { throw .systemError("write", path) }
      guard fsync(file) == 0 else { throw .systemError("fsync", path) }
    } catch {
      close(file)
      throw error
    }
    guard close(file) == 0 else { throw .systemError("close", path) }
    if replaces {
      guard rename(temporary, target) == 0 else { throw .systemError("rename", path) }
      isRenamed = true
    } else {
      guard link(temporary, target) == 0 else { throw .systemError("link", path) }
    }
    if syncsName { try Self.synchronize(directory: Self.split(path).parent) }
  }

  /// Gives a filled directory its final name, durably. Replaces only an empty directory. If anything else has the name,
  /// this throws, and removes `temporary`.
  package static func publish(directory temporary: String, as path: String) throws(Failure) {
    var isRenamed = false
    defer { if !isRenamed { Self.removeTree(temporary) } }
    try Self.synchronize(directory: temporary)
    isRenamed = rename(Failure.systemPath(temporary), Failure.systemPath(path)) == 0
    guard isRenamed else { throw .systemError("rename", path) }
    try Self.synchronize(directory: Self.split(path).parent)
  }

  package static func exists(_ path: String) -> Bool { access(Failure.systemPath(path), F_OK) == 0 }

  /// Makes the names in a directory durable.
  package static func synchronize(directory path: String) throws(Failure) {
    let directory = open(Failure.systemPath(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard directory >= 0 else { throw .systemError("open", path) }
    defer { close(directory) }
    guard fsync(directory) == 0 else { throw .systemError("fsync", path) }
  }

  /// Reads an open file to its end; nil if it has more than `limit` bytes.
  package static func readAll(_ file: Int32, _ path: String, limit: Int) throws(Failure) -> [UInt8]? {
    var bytes: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 16 << 10)
    while bytes.count <= limit {
      let count = buffer.withUnsafeMutableBytes { Glibc.read(file, $0.baseAddress, $0.count) }
      if count < 0 && errno == EINTR { continue }
      guard count >= 0 else { throw .systemError("read", path) }
      if count == 0 { return bytes }
      bytes.append(contentsOf: buffer.prefix(count))
    }
    return nil
  }

  /// The names in a directory, without `.` and `..`; nil when the directory does not exist.
  package static func list(_ path: String) throws(Failure) -> [String]? {
    guard let directory = opendir(Failure.systemPath(path)) else {
      if errno == ENOENT { return nil }
      throw .systemError("opendir", path)
    }
    defer { closedir(directory) }
    var names: [String] = []
    while let entry = readdir(directory) {
      let name = withUnsafePointer(to: &entry.pointee.d_name) {
        $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
      }
      if name != ".", name != ".." { names.append(name) }
    }
    return names
  }

  /// Removes a directory with its content. Files that cannot be removed stay.
  package static func removeTree(_ path: String) {
    var status = stat()
    guard lstat(Failure.systemPath(path), &status) == 0 else { return }
    guard status.st_mode & S_IFMT == S_IFDIR else {
      unlink(Failure.systemPath(path))
      return
    }
    for name in (try? Self.list(path)) ?? [] { Self.removeTree("\(path)/\(name)") }
    rmdir(Failure.systemPath(path))
  }

  /// A random, hidden name beside `path`.
  package static func temporaryPath(for path: String) -> String {
    let (parent, name) = Self.split(path)
    return "\(parent)/.\(name).\(UInt64.random(in: .min ... .max)).new"
  }

  package static func split(_ path: String) -> (parent: String, name: String) {
    var path = path.unicodeScalars[...]
    while path.count > 1, path.last == "/" { path.removeLast() }
    guard let slash = path.lastIndex(of: "/") else { return (".", String(path)) }
    return (slash == path.startIndex ? "/" : String(path[..<slash]), String(path[slash...].dropFirst()))
  }
}

/// Writes all bytes, also if signals interrupt that. Returns false after a failure, which is then in `errno`.
///
/// - Parameter offset: nil to write at the descriptor's own position, and advance it.
package func writeAll(_ bytes: UnsafeRawBufferPointer, to file: Int32, at offset: Int? = nil) -> Bool {
  var done = 0
  while done < bytes.count {
    let (start, rest) = (bytes.baseAddress?.advanced(by: done), bytes.count - done)
    let count = offset.map { pwrite(file, start, rest, off_t($0 + done)) } ?? write(file, start, rest)
    if count < 0 && errno == EINTR { continue }
    guard count > 0 else { return false }
    done += count
  }
  return true
}

package func writeAll(_ bytes: [UInt8], to file: Int32, at offset: Int? = nil) -> Bool {
  bytes.withUnsafeBytes { writeAll($0, to: file, at: offset) }
}
