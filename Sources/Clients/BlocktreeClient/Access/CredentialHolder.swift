// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Trust

/// The user, device or node that a credential file stands for. File tools show such a file like any other, so their
/// refusals must say what it is.
package struct CredentialHolder: Sendable {
  /// A clause such as "/bob is a user".
  package let fact: String
  /// Nil if the credential could not be read.
  package let kind: VerifiedCredential.PrincipalKind?
  private let removalCommand: String

  fileprivate init(_ file: VerifiedCredentialFile?, at path: String) {
    let credential: VerifiedCredential? = file?.credential
    self.kind = credential?.kind
    let (noun, command): (String, String)
    if let device = credential?.device {
      noun = "a \(device.isLogin ? "login" : "device") of \(device.person)"
      command =
        "'btrpc \(device.isLogin ? "login" : "user") remove \(ShellWord.quoted(device.person.description)) "
        + "--device \(ShellWord.quoted(device.name))'"
    } else if let credential {
      let isNode: Bool = (file?.services ?? []).contains { Service.all.contains($0) }
      noun = isNode ? "a node" : "a \(credential.kind.rawValue)"
      let group: String = credential.kind == .process ? "node" : credential.kind.rawValue
      command = "'btrpc \(group) remove \(ShellWord.quoted(path))'"
    } else {
      (noun, command) = ("a user or a node", "'btrpc user remove' or 'btrpc node remove'")
    }
    (self.fact, self.removalCommand) = ("\(path) is \(noun)", command)
  }

  package var removalRefusal: BlocktreeError {
    let text: Explanation = .init(
      "\(self.fact), not an ordinary file", remedy: "only \(self.removalCommand) removes it")
    var error: BlocktreeError = BlocktreeError(code: .permissionDenied, message: text.description)
    error.explanation = text
    return error
  }

  /// The error for a move or a write. It does not suggest a removal, which would lock the holder out for good.
  package var changeRefusal: BlocktreeError {
    BlocktreeError(
      code: .permissionDenied, message: "\(self.fact), and cannot be moved or replaced like a file; use another path")
  }
}

extension Client {
  /// The content of a credential file; nil if it is not a valid credential.
  package func storedCredential(_ id: FileID, at path: String) async throws -> VerifiedCredentialFile? {
    guard let record = try await self.sectors(storing: id, at: path).readRecords([id]).first else { return nil }
    let file: CredentialFile? = try? CredentialFile(bytes: Array(record.credential))
    return try? file?.verifyAsOfIssue(with: ChainVerifier(root: self.profile.root))
  }

  /// Reads a credential that must be removed while its site is down. The parent cluster stores the credentials in the
  /// site's top directory.
  ///
  /// - Throws: `error` unless it means an outage and the parent has the credential. Also for a node that stores data,
  ///   because the site may need that node for its quorum.
  package func removableCredential(at path: String, after error: BlocktreeError) async throws -> VerifiedCredential {
    guard error.canTryOtherProcess || error.code == .deadlineExceeded,
      let file = try? await self.credentialFromAbove(at: path), !file.services.contains(.sector)
    else { throw error }
    return file.credential
  }

  /// Reads a credential without asking the nodes of its own directory. Nil in the root directory, and if the path has
  /// no valid credential.
  package func credentialFromAbove(at path: String) async throws -> VerifiedCredentialFile? {
    guard try self.parsedPath(path).depth > 1, let bytes = try await self.readCredential(path, levels: 2) else {
      return nil
    }
    return try? CredentialFile(bytes: bytes).verifyAsOfIssue(with: ChainVerifier(root: self.profile.root))
  }

  package func credentialHolder(_ id: FileID, at path: String) async -> CredentialHolder {
    CredentialHolder(try? await self.storedCredential(id, at: path), at: path)
  }
}
