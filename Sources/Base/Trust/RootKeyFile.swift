// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Support

/// A file with the root key that the user has named. It is often on a USB stick, which has no modes, owners or links.
package enum RootKeyFile {
  private typealias File = DurableFile<KeyFileError>

  /// A pipe can be read only once.
  private static let keysFromPipes: Mutex<[String: PrincipalKeys]> = Mutex([:])

  /// Reads a file of any mode and owner, or a pipe.
  package static func load(from path: String) throws(KeyFileError) -> PrincipalKeys {
    if let known = self.keysFromPipes.withLock({ $0[path] }) { return known }
    // Under `sudo`, the pipe can belong to another user, and then cannot be opened again.
    let file: Int32 = path == "/dev/stdin" ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { throw .systemError("open", path) }
    defer { close(file) }
    var status: stat = stat()
    guard fstat(file, &status) == 0 else { throw .systemError("fstat", path) }
    let kind: mode_t = status.st_mode & S_IFMT
    guard [S_IFREG, S_IFIFO, S_IFSOCK].contains(kind) else { throw .notRegularFile }
    let keys: PrincipalKeys = try KeyFile.decode(File.readAll(file, path, limit: KeyFile.byteCountMax) ?? [])
    if kind != S_IFREG || path == "/dev/stdin" { self.keysFromPipes.withLock { $0[path] = keys } }
    return keys
  }

  /// Writes a new file without a temporary one, makes it durable, and reads it back. Never replaces a file.
  package static func create(_ keys: PrincipalKeys, at path: String) throws(KeyFileError) {
    let file: Int32 = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw errno == EEXIST ? .alreadyExists : .system(call: "open", code: errno) }
    do throws(KeyFileError) {
      defer { close(file) }
      let bytes: [UInt8] = Array(keys.pemRepresentation.utf8)
      guard writeAll(bytes, to: file) else { throw .systemError("write", path) }
      guard fsync(file) == 0 else { throw .systemError("fsync", path) }
      try File.synchronize(directory: File.split(path).parent)
      // Read from the device, not from the cache.
      posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED)
      guard try File.read(path) == bytes else { throw .malformed }
    } catch {
      unlink(path)
      throw error
    }
  }
}
