// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Trust

/// Files in a directory that only its owner may access.
///
/// A new directory is filled under a temporary name with mode 0700, and renamed once everything in it is durable. So it
/// exists completely or not at all.
enum PrivateFiles {
  static let byteCountMax = 1 << 20

  /// Requires a directory that belongs to this user and is closed to other users.
  static func requirePrivate(directory path: String) throws(ProfileError) {
    let file = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard file >= 0 else { throw Self.failure(path, "open") }
    defer { close(file) }
    var status = stat()
    guard fstat(file, &status) == 0 else { throw Self.failure(path, "fstat") }
    guard status.st_uid == geteuid() else { throw ProfileError(path, .foreignOwner) }
    let mode = UInt16(truncatingIfNeeded: status.st_mode) & 0o7777
    guard mode & 0o077 == 0 else {
      // Do not advise closing a directory that is not a profile: other users may need it.
      let files = [Profile.FileName.description, Profile.FileName.key].map { "\(path)/\($0)" }
      guard files.contains(where: Self.exists) else { throw ProfileError(files[0], .missing) }
      throw ProfileError(path, .tooOpen(mode: mode))
    }
  }

  static func exists(_ path: String) -> Bool { access(path, F_OK) == 0 }

  static func readText(_ path: String) throws(ProfileError) -> String {
    // Open without blocking, because opening a pipe would wait for a writer.
    let file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard file >= 0 else { throw Self.failure(path, "open") }
    defer { close(file) }
    var status = stat()
    guard fstat(file, &status) == 0 else { throw Self.failure(path, "fstat") }
    guard status.st_mode & S_IFMT == S_IFREG else { throw ProfileError(path, .wrongFileType) }
    var bytes: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 16 << 10)
    while true {
      let count = buffer.withUnsafeMutableBytes { read(file, $0.baseAddress, $0.count) }
      if count < 0 && errno == EINTR { continue }
      guard count >= 0 else { throw Self.failure(path, "read") }
      if count == 0 { break }
      bytes.append(contentsOf: buffer.prefix(count))
      guard bytes.count <= Self.byteCountMax else { throw ProfileError(path, .malformed("it is too large")) }
    }
    guard let text = String(validating: bytes, as: UTF8.self) else { throw ProfileError(path, .malformed("not UTF-8")) }
    return text
  }

  /// Creates a directory with its files in one step. `fill` writes the files into a temporary directory, which is then
  /// renamed.
  static func createDirectory(
    _ path: String, fill: (_ directory: String) throws(ProfileError) -> Void
  ) throws(ProfileError) {
    let (parent, name) = Self.split(path)
    let temporary = "\(parent)/.\(name).\(UInt64.random(in: .min ... .max)).new"
    guard mkdir(temporary, 0o700) == 0 else { throw Self.failure(parent, "mkdir") }
    do throws(ProfileError) {
      try fill(temporary)
      try Self.synchronizeDirectory(temporary)
      // Replaces an empty directory. If anything else is there, this fails and changes nothing.
      guard rename(temporary, path) == 0 else { throw Self.failure(path, "rename") }
    } catch {
      Self.removeDirectory(temporary)
      throw error
    }
    try Self.synchronizeDirectory(parent)
  }

  /// Writes or replaces a file atomically. Makes the content durable, but not the name: synchronize the directory for
  /// that.
  static func write(_ text: String, to path: String) throws(ProfileError) {
    let (directory, name) = Self.split(path)
    let temporary = "\(directory)/.\(name).\(UInt64.random(in: .min ... .max)).new"
    let file = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw Self.failure(path, "open") }
    do throws(ProfileError) {
      defer { close(file) }
      var rest = Array(text.utf8)[...]
      while !rest.isEmpty {
        let count = rest.withUnsafeBytes { Glibc.write(file, $0.baseAddress, $0.count) }
        if count < 0 && errno == EINTR { continue }
        guard count > 0 else { throw Self.failure(path, "write") }
        rest.removeFirst(count)
      }
      guard fsync(file) == 0 else { throw Self.failure(path, "fsync") }
      guard rename(temporary, path) == 0 else { throw Self.failure(path, "rename") }
    } catch {
      unlink(temporary)
      throw error
    }
  }

  /// Runs `body` under an exclusive lock on the directory, across threads and processes. `body` must be short.
  static func withLock<Result>(
    on directory: String, _ body: () throws(ProfileError) -> Result
  ) throws(ProfileError) -> Result {
    let file = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard file >= 0 else { throw Self.failure(directory, "open") }
    // Closing the file also releases the lock.
    defer { close(file) }
    while flock(file, LOCK_EX) != 0 {
      guard errno == EINTR else { throw Self.failure(directory, "flock") }
    }
    return try body()
  }

  static func synchronizeDirectory(_ path: String) throws(ProfileError) {
    let directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard directory >= 0 else { throw Self.failure(path, "open") }
    defer { close(directory) }
    guard fsync(directory) == 0 else { throw Self.failure(path, "fsync") }
  }

  private static func removeDirectory(_ path: String) {
    guard let directory = opendir(path) else { return }
    while let entry = readdir(directory) {
      let name = withUnsafePointer(to: &entry.pointee.d_name) {
        $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
      }
      if name != ".", name != ".." { unlink("\(path)/\(name)") }
    }
    closedir(directory)
    rmdir(path)
  }

  /// Removes these files and then the directory. If the directory contains other files, it stays, and this throws. If
  /// it contains a credential that is not one of `files`, nothing is removed.
  static func removeDirectory(_ path: String, holding files: [String]) throws(ProfileError) {
    guard files.contains(Profile.FileName.credential) || !Profile.hasCredential(path) else {
      throw ProfileError(path, .alreadyExists)
    }
    for file in files where unlink("\(path)/\(file)") != 0 && errno != ENOENT { throw Self.failure(path, "unlink") }
    guard rmdir(path) == 0 else { throw Self.failure(path, "rmdir") }
  }

  private static func split(_ path: String) -> (directory: String, name: String) {
    var path = path[...]
    while path.count > 1, path.hasSuffix("/") { path.removeLast() }
    guard let slash = path.lastIndex(of: "/") else { return (".", String(path)) }
    let directory = path[..<slash]
    return (directory.isEmpty ? "/" : String(directory), String(path[path.index(after: slash)...]))
  }

  static func failure(_ path: String, _ call: String) -> ProfileError {
    switch errno {
    case ENOENT: ProfileError(path, .missing)
    case EEXIST, ENOTEMPTY: ProfileError(path, .alreadyExists)
    case ENOTDIR: ProfileError(path, .wrongFileType)
    default: ProfileError(path, .system(call: call, code: errno, text: String(cString: strerror(errno))))
    }
  }
}
