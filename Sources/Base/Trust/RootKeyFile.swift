// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Support

/// A file with the root key or its recovery code that the user has named. It is often on a USB stick, which has no
/// modes, owners or links.
package enum RootKeyFile {
  private typealias File = DurableFile<KeyFileError>

  /// The path that stands for standard input.
  package static let standardInput: String = "-"
  /// The clause for a command that needs the root key, and was given none.
  package static let optionAdvice: String = "add --root-key FILE, or '--root-key -' to type the recovery code"
  private static let searchedNameCountMax: Int = 256

  /// A pipe can be read only once, and a user should be asked only once.
  private static let keysFromPipes: Mutex<[String: PrincipalKeys]> = Mutex([:])

  /// Reads a file of any mode and owner, or a pipe. If the path is a terminal, asks for the recovery code.
  package static func load(from path: String) throws(KeyFileError) -> PrincipalKeys {
    if let known = self.keysFromPipes.withLock({ $0[path] }) { return known }
    // Under `sudo`, the pipe can belong to another user, and then cannot be opened again.
    let isStandardInput: Bool = path == self.standardInput || path == "/dev/stdin"
    let file: Int32 = isStandardInput ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY)
    guard file >= 0 else {
      let failure: KeyFileError = .systemError("open", path)
      throw self.resemblesCode(path) ? KeyFileError.codeAsArgument : failure
    }
    defer { close(file) }
    var status: stat = stat()
    guard fstat(file, &status) == 0 else { throw .systemError("fstat", path) }
    let kind: mode_t = status.st_mode & S_IFMT
    let keys: PrincipalKeys
    if let prompt: RecoveryCodePrompt = RecoveryCodePrompt(reading: file) {
      guard let code: RecoveryCode = prompt.ask() else { throw .noCode }
      keys = try self.keys(of: code)
    } else if [S_IFREG, S_IFIFO, S_IFSOCK].contains(kind) {
      let bytes: [UInt8]? = try File.readAll(file, path, limit: KeyFile.byteCountMax)
      guard let bytes else { throw .malformed }
      keys = try self.decode(bytes)
    } else {
      throw isStandardInput ? KeyFileError.noCode : KeyFileError.notRegularFile
    }
    if kind != S_IFREG || isStandardInput { self.keysFromPipes.withLock { $0[path] = keys } }
    return keys
  }

  /// How an error names a path that the user has given. A code that was given instead must not reach a log.
  package static func displayName(of path: String) -> String {
    path == self.standardInput ? "the input" : self.resemblesCode(path) ? "the value of --root-key" : path
  }

  /// The name of a file directly in `directory` that has this root key or its recovery code. Follows no links. Blocks.
  package static func name(in directory: String, for root: VerifyingKey) -> String? {
    let names: [String] = (try? File.list(directory)) ?? []
    return names.prefix(self.searchedNameCountMax).first { (name: String) -> Bool in
      let path: String = "\(directory)/\(name)"
      guard let size: Int = self.sizeOfRegularFile(at: path), size <= KeyFile.byteCountMax,
        let bytes: [UInt8] = try? File.read(path), let keys: PrincipalKeys = try? self.decode(bytes)
      else { return false }
      return keys.signing.verifyingKey == root
    }
  }

  /// Nil for all other types, including links.
  package static func sizeOfRegularFile(at path: String) -> Int? {
    var status: stat = stat()
    return lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG ? Int(status.st_size) : nil
  }

  private static func decode(_ bytes: [UInt8]) throws(KeyFileError) -> PrincipalKeys {
    guard let text: String = SavedText.decoded(bytes), (try? PEMText(text))?.anyLabel == nil else {
      return try KeyFile.decode(bytes)
    }
    let code: RecoveryCode
    do throws(RecoveryCode.Fault) { code = try RecoveryCode(parsing: text) } catch { throw .invalidCode(error) }
    return try self.keys(of: code)
  }

  private static func keys(of code: RecoveryCode) throws(KeyFileError) -> PrincipalKeys {
    guard let keys: PrincipalKeys = try? code.keys() else { throw .malformed }
    return keys
  }

  /// Also true for a mistyped code, which is nearly as secret.
  private static func resemblesCode(_ text: String) -> Bool {
    do throws(RecoveryCode.Fault) {
      _ = try RecoveryCode(parsing: text)
      return true
    } catch {
      return error == .mistyped || error == .unknownVersion || error == .length(missing: 1)
    }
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
