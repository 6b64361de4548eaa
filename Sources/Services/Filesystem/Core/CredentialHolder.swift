// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The user, device or node that a credential file stands for. File tools show such a file like any other, so a refusal
/// must say what it is.
package struct CredentialHolder: Hashable, Sendable {
  /// A clause such as "/bob is a user".
  private let fact: String
  /// The command that removes the holder, in quotes.
  private let command: String

  /// - Parameter record: the record of the credential file; nil if it is missing.
  init(_ record: InodeRecord?) {
    guard let record, let file = try? CredentialFile(bytes: record.credential) else {
      self.fact = "This is a user or a node"
      self.command = "'btrpc user remove' or 'btrpc node remove'"
      return
    }
    let path: TreePath = file.claims.domainPath.path
    if let device = file.device {
      self.fact = "\(path) is a \(device.isLogin ? "login" : "device") of \(device.person)"
      self.command = device.isLogin ? "'btrpc login remove'" : "'btrpc user remove --device'"
    } else if file.isForPerson {
      self.fact = "\(path) is a user"
      self.command = "'btrpc user remove'"
    } else {
      let isNode: Bool = Service.all.contains { file.claims.services.contains($0) }
      self.fact = "\(path) is a \(isNode ? "node" : "program")"
      self.command = "'btrpc node remove'"
    }
  }

  var refusalMessage: String {
    "\(self.fact), not an ordinary file; it cannot be moved or replaced, and only \(self.command) removes it."
  }
}

extension FilesystemError {
  /// The error for an operation that needs a regular file, and has found this one.
  static func notRegularFile(_ record: InodeRecord?) -> FilesystemError {
    record?.attributes.part.type == .credential ? .isCredential(CredentialHolder(record)) : .wrongType
  }
}
