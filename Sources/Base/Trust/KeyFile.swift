// SPDX-License-Identifier: Apache-2.0

private import Glibc
package import Support

/// Why a key file could not be read or written.
package enum KeyFileError: Error, Hashable, Sendable {
  case notFound
  case alreadyExists
  /// Group or others have access to the file: the mode is wider than 0700.
  case tooOpen(mode: UInt16)
  /// The file belongs to a user other than the process's effective user.
  case foreignOwner
  /// The path is a directory, a pipe or similar.
  case notRegularFile
  /// The file is too large, or is not text.
  case malformed
  case invalidText(PEMFault)
  /// A file for the root key has neither keys nor a valid recovery code.
  case invalidCode(RecoveryCode.Fault)
  /// The user has entered no recovery code.
  case noCode
  /// The user has given a recovery code instead of a path.
  case codeAsArgument
  /// A system call failed, with this errno.
  case system(call: String, code: Int32)
}

extension KeyFileError {
  /// Why a root key cannot be used, as a clause that says what to do; nil for the errors that all key files have.
  package var rootKeyProblem: String? {
    switch self {
    case .notFound: "the file does not exist; to type the recovery code, use '--root-key -'"
    case .invalidCode(let fault): "it is neither a root key nor a valid recovery code; as a code, \(fault)"
    case .noCode: "no recovery code was entered; type it at a terminal, or name a file with --root-key"
    case .codeAsArgument:
      "other users and your shell's history can see a recovery code in an argument; use '--root-key -', and type it"
    default: nil
    }
  }
}

/// The file with a principal's private keys. It exists whole and durable or not at all. It is created with mode 0600,
/// never with a wider mode that is narrowed later. A file that other users can access or own is refused.
package enum KeyFile {
  package static let byteCountMax = 16 * 1024
  /// The expected content, for errors.
  package static let form: String = "a key file is UTF-8 text with two blocks, each from a BEGIN line to an END line"

  /// Writes a new file, unless the name is taken. When this returns, the file and its name are durable.
  package static func create(_ keys: PrincipalKeys, at path: String) throws(KeyFileError) {
    try DurableFile<KeyFileError>.write(Array(keys.pemRepresentation.utf8), to: path, replaces: false)
  }

  /// - Parameter otherOwnerID: a further user id whose files are accepted, for the user who called `sudo`.
  package static func load(from path: String, orOf otherOwnerID: UInt32? = nil) throws(KeyFileError) -> PrincipalKeys {
    let bytes = try DurableFile<KeyFileError>.read(path, limit: Self.byteCountMax) { file throws(KeyFileError) in
      if Self.isSystemdCredential(path) { return nil }
      return try DurableFile<KeyFileError>.privacyProblem(
        of: file, path, permittedBits: 0o700, otherOwnerID: otherOwnerID)
    }
    return try Self.decode(bytes)
  }

  /// systemd protects these files itself, and gives them to root, with mode 0440.
  private static func isSystemdCredential(_ path: String) -> Bool {
    func resolved(_ path: UnsafePointer<CChar>) -> String? {
      guard let real = realpath(path, nil) else { return nil }
      defer { free(real) }
      return String(cString: real)
    }
    guard let directory = getenv("CREDENTIALS_DIRECTORY").flatMap({ resolved($0) }) else { return false }
    return resolved(path)?.hasPrefix(directory + "/") ?? false
  }

  static func decode(_ bytes: [UInt8]) throws(KeyFileError) -> PrincipalKeys {
    guard let text = SavedText.decoded(bytes) else { throw .malformed }
    do { return try PrincipalKeys(pemRepresentation: text) } catch { throw .invalidText(error) }
  }
}

extension KeyFileError: PrivateFileFailure {
  package static func refusal(_ problem: PrivateFileProblem, _ path: String) -> KeyFileError {
    switch problem {
    case .missing: .notFound
    case .notRegularFile: .notRegularFile
    case .tooLarge: .malformed
    case .foreignOwner: .foreignOwner
    case .tooOpen(let mode): .tooOpen(mode: mode)
    }
  }

  package static func systemError(_ call: String, _ path: String) -> KeyFileError {
    switch errno {
    case ENOENT: .notFound
    case EEXIST: .alreadyExists
    default: .system(call: call, code: errno)
    }
  }
}
