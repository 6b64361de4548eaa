// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Trust

/// Handles the private files and directories of a node. They are created with mode 0600 and 0700. `requirePrivate`
/// refuses a directory that other users can access.
enum OwnerOnlyFiles {
  static let defaultByteCountMax = 1 << 20

  static func exists(_ path: String) -> Bool { access(path, F_OK) == 0 }

  // MARK: Directories

  /// Throws unless this is a private directory of the present user.
  static func requirePrivate(directory path: String) throws(NodeError) {
    let file = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard file >= 0 else { throw errno == ENOENT ? .notANode(path) : Self.systemError("open", path) }
    defer { close(file) }
    do throws(NodeError) { try Self.requirePrivate(own: file, path) } catch {
      // If this is not a node's directory, do not advise the user to make it private: other users may need it.
      if case .tooOpen = error, !Self.exists("\(path)/node.json") { throw .notANode(path) }
      throw error
    }
  }

  /// Throws unless the open file is private and belongs to the present user.
  private static func requirePrivate(own file: Int32, _ path: String) throws(NodeError) {
    var status = stat()
    guard fstat(file, &status) == 0 else { throw Self.systemError("fstat", path) }
    guard status.st_uid == geteuid() else { throw .foreignOwner(path) }
    let mode = UInt16(truncatingIfNeeded: status.st_mode) & 0o7777
    guard mode & 0o077 == 0 else { throw .tooOpen(path, mode: mode) }
  }

  static func makeDirectory(_ path: String) throws(NodeError) {
    guard mkdir(path, 0o700) == 0 else { throw Self.systemError("mkdir", path) }
  }

  /// The names in a directory, without `.` and `..`; nil when the directory does not exist.
  static func list(_ path: String) throws(NodeError) -> [String]? {
    guard let directory = opendir(path) else {
      if errno == ENOENT { return nil }
      throw Self.systemError("opendir", path)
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
  static func removeTree(_ path: String) {
    var status = stat()
    guard lstat(path, &status) == 0 else { return }
    guard status.st_mode & S_IFMT == S_IFDIR else {
      unlink(path)
      return
    }
    for name in (try? Self.list(path)) ?? [] { Self.removeTree("\(path)/\(name)") }
    rmdir(path)
  }

  /// Makes a directory, completely or not at all. It is filled next to its final location, and renamed when `fill` has
  /// returned and everything is on the disk. A crash leaves a directory named `.<name>.incomplete`, which the next call
  /// removes. If `.<name>.incomplete` is something else, such as a file, this throws and leaves it alone.
  ///
  /// - Parameter path: must not exist, or be an empty directory; its parent must exist.
  static func createDirectoryAtomically<Result>(
    _ path: String, _ fill: (_ temporary: String) async throws -> Result
  ) async throws -> Result {
    if let names = try Self.list(path) {
      guard InPlaceDirectoryCreation.isVacant(names) else { throw NodeError.directoryInUse(path) }
      if InPlaceDirectoryCreation.mustFillInPlace(path, names) {
        return try await InPlaceDirectoryCreation.fillDirectory(path, fill)
      }
    }
    let (parent, name) = Self.split(path)
    let temporary = "\(parent)/.\(name).incomplete"
    let lock = try Self.makeLockedDirectory(temporary, for: path)
    defer { close(lock) }
    let result: Result
    do {
      result = try await fill(temporary)
      try Self.synchronize(directory: temporary)
      guard rename(temporary, path) == 0 else { throw Self.systemError("rename", path) }
    } catch {
      Self.removeTree(temporary)
      throw error
    }
    try Self.synchronize(directory: parent)
    return result
  }

  /// Makes an empty temporary directory and locks it. Returns the open directory, which holds the lock.
  ///
  /// Its name can be guessed, and in a location like `/tmp` any user may have created something there. So an existing
  /// directory is used only if it looks exactly like one that this function makes.
  static func makeLockedDirectory(_ temporary: String, for path: String) throws(NodeError) -> Int32 {
    guard mkdir(temporary, 0o700) == 0 || errno == EEXIST else { throw Self.systemError("mkdir", temporary) }
    let lock = open(temporary, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
    guard lock >= 0 else {
      throw errno == ENOTDIR || errno == ELOOP ? .inTheWay(temporary) : Self.systemError("open", temporary)
    }
    do throws(NodeError) {
      try Self.requirePrivate(own: lock, temporary)
      guard flock(lock, LOCK_EX | LOCK_NB) == 0 else { throw .beingMade(path) }
      for name in try Self.list(temporary) ?? [] { Self.removeTree("\(temporary)/\(name)") }
    } catch {
      close(lock)
      throw error
    }
    return lock
  }

  /// Locks a directory of the present user against other processes that use this function. Closing the result unlocks
  /// it.
  static func lock(directory path: String) throws(NodeError) -> Int32 {
    let lock = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard lock >= 0 else { throw Self.systemError("open", path) }
    // Some network filesystems cannot lock a directory. There, only the store has a lock.
    guard flock(lock, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK else {
      close(lock)
      throw .inUse(path)
    }
    return lock
  }

  static func synchronize(directory path: String) throws(NodeError) {
    let directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard directory >= 0 else { throw Self.systemError("open", path) }
    defer { close(directory) }
    guard fsync(directory) == 0 else { throw Self.systemError("fsync", path) }
  }

  // MARK: Files

  /// Runs `body` under an exclusive lock on a file, across threads and processes. `body` must be short.
  static func withLock<Result>(
    on path: String, _ body: () throws(NodeError) -> Result
  ) throws(NodeError) -> Result {
    let file = open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { throw errno == ENOENT ? .missing(path) : Self.systemError("open", path) }
    // Closing the file also releases the lock.
    defer { close(file) }
    // Some network filesystems have no such locks. Go on without one there.
    while flock(file, LOCK_EX) != 0, errno == EINTR {}
    return try body()
  }

  /// - Parameter limit: the maximum size in bytes; a larger file is refused.
  static func read(_ path: String, limit: Int = defaultByteCountMax) throws(NodeError) -> [UInt8] {
    // Open without blocking: opening a pipe would wait for a writer.
    let file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard file >= 0 else { throw errno == ENOENT ? .missing(path) : Self.systemError("open", path) }
    defer { close(file) }
    var status = stat()
    guard fstat(file, &status) == 0 else { throw Self.systemError("fstat", path) }
    guard status.st_mode & S_IFMT == S_IFREG else { throw .malformed(path, why: "it is not a file") }
    return try Self.readAll(file, path, limit: limit)
  }

  static func readText(_ path: String) throws(NodeError) -> String {
    guard let text = String(validating: try Self.read(path), as: UTF8.self) else {
      throw .malformed(path, why: "it is not UTF-8")
    }
    return text
  }

  /// Reads standard input, or a file that may be a pipe.
  static func readArgument(_ path: String) throws(NodeError) -> String {
    let file = path == "-" ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { throw errno == ENOENT ? .missing(path) : Self.systemError("open", path) }
    defer { close(file) }
    guard let text = PastedText.decoded(try Self.readAll(file, path)) else {
      throw .malformed(path, why: "it is not UTF-8")
    }
    return text
  }

  private static func readAll(_ file: Int32, _ path: String, limit: Int = defaultByteCountMax) throws(NodeError)
    -> [UInt8]
  {
    var bytes: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 16 << 10)
    while true {
      let count = buffer.withUnsafeMutableBytes { Glibc.read(file, $0.baseAddress, $0.count) }
      if count < 0 && errno == EINTR { continue }
      guard count >= 0 else { throw Self.systemError("read", path) }
      if count == 0 { return bytes }
      bytes.append(contentsOf: buffer.prefix(count))
      guard bytes.count <= limit else { throw .malformed(path, why: "it is too large") }
    }
  }

  /// Writes a file, or replaces one atomically. Durable when it returns, including the name.
  static func write(_ bytes: [UInt8], to path: String) throws(NodeError) {
    let (directory, name) = Self.split(path)
    let temporary = "\(directory)/.\(name).\(UInt64.random(in: .min ... .max)).new"
    let file = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw Self.systemError("open", path) }
    do throws(NodeError) {
      defer { close(file) }
      var rest = bytes[...]
      while !rest.isEmpty {
        let count = rest.withUnsafeBytes { Glibc.write(file, $0.baseAddress, $0.count) }
        if count < 0 && errno == EINTR { continue }
        guard count > 0 else { throw Self.systemError("write", path) }
        rest.removeFirst(count)
      }
      guard fsync(file) == 0 else { throw Self.systemError("fsync", path) }
      guard rename(temporary, path) == 0 else { throw Self.systemError("rename", path) }
    } catch {
      unlink(temporary)
      throw error
    }
    try Self.synchronize(directory: directory)
  }

  static func split(_ path: String) -> (parent: String, name: String) {
    var path = path[...]
    while path.count > 1, path.hasSuffix("/") { path.removeLast() }
    guard let slash = path.lastIndex(of: "/") else { return (".", String(path)) }
    let parent = path[..<slash]
    return (parent.isEmpty ? "/" : String(parent), String(path[path.index(after: slash)...]))
  }

  static func systemError(_ call: String, _ path: String) -> NodeError {
    let code = errno
    return .system(call: call, path: path, code: code, text: String(cString: strerror(code)))
  }
}
