// SPDX-License-Identifier: Apache-2.0

private import Glibc
package import Support
internal import Trust

/// Files in a directory that only its owner may access.
///
/// A new directory is filled under a temporary name with mode 0700, and renamed once everything in it is durable. So it
/// exists completely or not at all.
enum PrivateFiles {
  private typealias Files = DurableFile<ProfileError>

  /// Requires a directory that belongs to this user and is closed to other users.
  static func requirePrivate(directory path: String) throws(ProfileError) {
    try Files.requirePrivate(directory: path, markers: [Profile.FileName.description, Profile.FileName.key])
  }

  static func exists(_ path: String) -> Bool { Files.exists(path) }

  /// - Parameter limit: in bytes; nil for the usual one.
  static func readText(_ path: String, limit: Int? = nil) throws(ProfileError) -> String {
    let bytes: [UInt8] = try Files.read(path, limit: limit ?? Files.defaultByteCountMax)
    guard let text = SavedText.decoded(bytes) else { throw ProfileError(path, .malformed("not UTF-8")) }
    return text
  }

  /// Creates a directory with its files in one step. `fill` writes the files into a temporary directory, which is then
  /// renamed.
  static func createDirectory(
    _ path: String, fill: (_ directory: String) throws(ProfileError) -> Void
  ) throws(ProfileError) {
    let (parent, temporary) = (Files.split(path).parent, Files.temporaryPath(for: path))
    guard mkdir(temporary, 0o700) == 0 else { throw .systemError("mkdir", parent) }
    do throws(ProfileError) { try fill(temporary) } catch {
      Files.removeTree(temporary)
      throw error
    }
    try Files.publish(directory: temporary, as: path)
  }

  /// Writes or replaces a file atomically. Makes the content durable, but not the name: synchronize the directory for
  /// that.
  static func write(_ text: String, to path: String) throws(ProfileError) {
    try Files.write(Array(text.utf8), to: path, syncsName: false)
  }

  /// Runs `body` under an exclusive lock on the directory, across threads and processes. `body` must be short.
  static func withLock<Result>(
    on directory: String, _ body: () throws(ProfileError) -> Result
  ) throws(ProfileError) -> Result {
    try Files.withLock(on: directory, body)
  }

  static func synchronizeDirectory(_ path: String) throws(ProfileError) { try Files.synchronize(directory: path) }

  /// Removes these files and then the directory. If the directory contains other files, it stays, and this throws. If
  /// it contains a credential that is not one of `files`, nothing is removed.
  static func removeDirectory(_ path: String, holding files: [String]) throws(ProfileError) {
    guard files.contains(Profile.FileName.credential) || !Profile.hasCredential(path) else {
      throw ProfileError(path, .alreadyExists)
    }
    for file in files where unlink("\(path)/\(file)") != 0 && errno != ENOENT { throw .systemError("unlink", path) }
    guard rmdir(path) == 0 else { throw .systemError("rmdir", path) }
  }
}

extension ProfileError: PrivateFileFailure {
  package static func refusal(_ problem: PrivateFileProblem, _ path: String) -> ProfileError {
    switch problem {
    case .missing: ProfileError(path, .missing)
    case .notRegularFile: ProfileError(path, .wrongFileType)
    case .tooLarge: ProfileError(path, .malformed("it is too large"))
    case .foreignOwner: ProfileError(path, .foreignOwner)
    case .tooOpen(let mode): ProfileError(path, .tooOpen(mode: mode))
    }
  }

  package static func systemError(_ call: String, _ path: String) -> ProfileError {
    switch errno {
    case ENOENT: ProfileError(path, .missing)
    case EEXIST, ENOTEMPTY: ProfileError(path, .alreadyExists)
    case ENOTDIR: ProfileError(path, .wrongFileType)
    default: ProfileError(path, .system(call: call, code: errno, text: String(cString: strerror(errno))))
    }
  }
}
