// SPDX-License-Identifier: Apache-2.0

private import Glibc

extension DurableFile where Failure: PrivateFileFailure {
  package static var defaultByteCountMax: Int { 1 << 20 }

  /// Requires a directory that belongs to this user and is closed to other users.
  ///
  /// - Parameter markers: the files that identify the directory. If an open directory has none of them, the error says
  ///   that the first one is missing. It must not advise closing a directory that other users may need.
  package static func requirePrivate(directory path: String, markers: [String]) throws(Failure) {
    let directory = try Self.openExisting(path, O_DIRECTORY)
    defer { close(directory) }
    guard let problem = try Self.privacyProblem(of: directory, path) else { return }
    if case .tooOpen = problem, let first = markers.first, !markers.contains(where: { Self.exists("\(path)/\($0)") }) {
      throw .refusal(.missing, "\(path)/\(first)")
    }
    throw .refusal(problem, path)
  }

  /// Nil if an open file belongs to this user or to `otherOwnerID`, and its mode has only permitted bits.
  package static func privacyProblem(
    of file: Int32, _ path: String, permittedBits: UInt16 = 0o7700, otherOwnerID: UInt32? = nil
  ) throws(Failure) -> PrivateFileProblem? {
    var status = stat()
    guard fstat(file, &status) == 0 else { throw .systemError("fstat", path) }
    guard status.st_uid == geteuid() || status.st_uid == otherOwnerID else { return .foreignOwner }
    let mode = UInt16(truncatingIfNeeded: status.st_mode) & 0o7777
    return mode & ~permittedBits == 0 ? nil : .tooOpen(mode: mode)
  }

  /// Reads a regular file of at most `limit` bytes.
  ///
  /// - Parameter check: examines the open file first. The name could lead to another file by then.
  package static func read(
    _ path: String, limit: Int = defaultByteCountMax,
    check: (_ file: Int32) throws(Failure) -> PrivateFileProblem? = { _ in nil }
  ) throws(Failure) -> [UInt8] {
    let file = try Self.openExisting(path)
    defer { close(file) }
    var status = stat()
    guard fstat(file, &status) == 0 else { throw .systemError("fstat", path) }
    guard status.st_mode & S_IFMT == S_IFREG else { throw .refusal(.notRegularFile, path) }
    if let problem = try check(file) { throw .refusal(problem, path) }
    guard let bytes = try Self.readAll(file, path, limit: limit) else { throw .refusal(.tooLarge, path) }
    return bytes
  }

  /// Runs `body` under an exclusive lock on a file or directory, across threads and processes. `body` must be short.
  ///
  /// - Parameter isRequired: false to go on without the lock on a network filesystem that has none.
  package static func withLock<Result>(
    on path: String, isRequired: Bool = true, _ body: () throws(Failure) -> Result
  ) throws(Failure) -> Result {
    let file = try Self.openExisting(path)
    // Closing the file also releases the lock.
    defer { close(file) }
    while flock(file, LOCK_EX) != 0 {
      if errno == EINTR { continue }
      if isRequired { throw .systemError("flock", path) }
      break
    }
    return try body()
  }

  private static func openExisting(_ path: String, _ flags: Int32 = 0) throws(Failure) -> Int32 {
    // Open without blocking, because opening a pipe would wait for a writer.
    let file = open(Failure.systemPath(path), O_RDONLY | O_CLOEXEC | O_NONBLOCK | flags)
    guard file >= 0 else { throw errno == ENOENT ? .refusal(.missing, path) : .systemError("open", path) }
    return file
  }
}

package enum PrivateFileProblem: Hashable, Sendable {
  case missing, notRegularFile, tooLarge, foreignOwner
  case tooOpen(mode: UInt16)
}

/// An error that can say why a private file or directory is refused.
package protocol PrivateFileFailure: SystemCallFailure {
  static func refusal(_ problem: PrivateFileProblem, _ path: String) -> Self
}
