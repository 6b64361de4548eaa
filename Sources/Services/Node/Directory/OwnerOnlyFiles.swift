// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import Support
internal import Trust

/// Handles the private files and directories of a node. They are created with mode 0600 and 0700. `requirePrivate`
/// refuses a directory that other users can access.
typealias OwnerOnlyFiles = DurableFile<NodeError>

extension OwnerOnlyFiles {
  // MARK: Directories

  /// Throws unless this is a private directory of the present user.
  static func requirePrivate(directory path: String) throws(NodeError) {
    do throws(NodeError) { try Self.requirePrivate(directory: path, markers: ["node.json"]) } catch {
      if case .missing = error { throw UnfinishedRestore.error(forMissingNodeAt: path) }
      throw error
    }
  }

  static func makeDirectory(_ path: String) throws(NodeError) {
    guard mkdir(path, 0o700) == 0 else { throw NodeError.systemError("mkdir", path) }
  }

  /// Makes a directory, completely or not at all. It is filled next to its final location, and renamed when `fill` has
  /// returned and everything is on the disk. A crash leaves a directory named `.<name>.incomplete`, which the next call
  /// removes. If `.<name>.incomplete` is something else, such as a file, this throws and leaves it alone.
  ///
  /// - Parameters:
  ///   - path: must not exist, or be an empty directory; its parent must exist.
  ///   - kept: a name in the temporary directory that survives a crash or a failure, for the next call.
  static func createDirectoryAtomically<Result>(
    _ path: String, keeping kept: String? = nil, _ fill: (_ temporary: String) async throws -> Result
  ) async throws -> Result {
    if let names = try Self.list(path) {
      guard InPlaceDirectoryCreation.isVacant(names) else { throw NodeError.directoryInUse(path) }
      if InPlaceDirectoryCreation.mustFillInPlace(path, names) {
        return try await InPlaceDirectoryCreation.fillDirectory(path, keeping: kept, fill)
      }
    }
    let temporary = Self.incompletePath(beside: path)
    let lock = try Self.makeLockedDirectory(temporary, for: path, keeping: kept)
    defer { Self.unlock(lock) }
    let result: Result
    do { result = try await fill(temporary) } catch {
      Self.removeTree(temporary, keeping: kept)
      throw error
    }
    try Self.publish(directory: temporary, as: path)
    return result
  }

  static func incompletePath(beside path: String) -> String {
    let (parent, name) = Self.split(path)
    return "\(parent)/.\(name).incomplete"
  }

  /// Removes a directory with its content. If it has the name `kept`, removes only the other content.
  static func removeTree(_ path: String, keeping kept: String?) {
    for name in (try? Self.list(path)) ?? [] where name != kept { Self.removeTree("\(path)/\(name)") }
    rmdir(path)
  }

  /// Makes a temporary directory that is empty except for `kept`, and locks it. Returns the open directory, which holds
  /// the lock.
  ///
  /// Its name can be guessed, and in a location like `/tmp` any user may have created something there. So an existing
  /// directory is used only if it looks exactly like one that this function makes.
  static func makeLockedDirectory(_ temporary: String, for path: String, keeping kept: String?) throws(NodeError)
    -> Int32
  {
    guard mkdir(temporary, 0o700) == 0 || errno == EEXIST else { throw NodeError.systemError("mkdir", temporary) }
    let lock = open(temporary, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
    guard lock >= 0 else {
      throw errno == ENOTDIR || errno == ELOOP ? .inTheWay(temporary) : NodeError.systemError("open", temporary)
    }
    do throws(NodeError) {
      if let problem = try Self.privacyProblem(of: lock, temporary) { throw .refusal(problem, temporary) }
      guard flock(lock, LOCK_EX | LOCK_NB) == 0 else { throw .beingMade(path) }
      if kept == nil, Self.exists("\(temporary)/\(UnfinishedRestore.nameInNewDirectory)") {
        throw .unfinishedRestore(temporary)
      }
      for name in try Self.list(temporary) ?? [] where name != kept { Self.removeTree("\(temporary)/\(name)") }
    } catch {
      Self.unlock(lock)
      throw error
    }
    return lock
  }

  /// Locks a directory of the present user against other processes that use this function, until `unlock`.
  static func lock(directory path: String) throws(NodeError) -> Int32 {
    let lock = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard lock >= 0 else { throw NodeError.systemError("open", path) }
    // Some network filesystems cannot lock a directory. There, only the store has a lock.
    guard flock(lock, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK else {
      close(lock)
      throw .inUse(path)
    }
    return lock
  }

  /// Closing is not enough: a child process that another thread is starting shares the lock until it calls `exec`.
  static func unlock(_ lock: Int32) {
    flock(lock, LOCK_UN)
    close(lock)
  }

  // MARK: Files

  static func readText(_ path: String) throws(NodeError) -> String { try Self.decode(Self.read(path), from: path) }

  /// Reads standard input, or a file that may be a pipe.
  static func readArgument(_ path: String) throws(NodeError) -> String {
    let file = path == "-" ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { throw errno == ENOENT ? .missing(path) : NodeError.systemError("open", path) }
    defer { close(file) }
    guard let bytes = try Self.readAll(file, path, limit: Self.defaultByteCountMax) else {
      throw .refusal(.tooLarge, path)
    }
    // Only the PEM blocks matter, so a mail around them may have any encoding.
    return String(decoding: SavedText.normalized(bytes), as: UTF8.self)
  }

  private static func decode(_ bytes: [UInt8], from path: String) throws(NodeError) -> String {
    guard let text = SavedText.decoded(bytes) else { throw .malformed(path, why: "it is not UTF-8") }
    return text
  }
}

extension NodeError: PrivateFileFailure {
  package static func refusal(_ problem: PrivateFileProblem, _ path: String) -> NodeError {
    switch problem {
    case .missing: .missing(path)
    case .notRegularFile: .malformed(path, why: "it is not a file")
    case .tooLarge: .malformed(path, why: "it is too large")
    case .foreignOwner: .foreignOwner(path)
    case .tooOpen(let mode): .tooOpen(path, mode: mode)
    }
  }

  package static func systemError(_ call: String, _ path: String) -> NodeError {
    let code = errno
    return .system(call: call, path: path, code: code, text: String(cString: strerror(code)))
  }
}
