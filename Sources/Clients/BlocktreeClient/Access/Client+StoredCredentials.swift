// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Trust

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
}

extension BlocktreeError {
  /// Whether a file operation was refused because it would remove, move or replace a user or a node.
  package var concernsCredential: Bool {
    self.reason == .wrongType && ["CREDENTIAL", "CONTAINS_CREDENTIAL"].contains(self.metadata["cause"] ?? "")
  }

  /// The error for a copy or upload that has found a credential file at its destination.
  package static func destinationIsCredential(_ path: String) -> BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: .wrongType,
      message: "\(path) is a user or a node, not an ordinary file; use another path.",
      metadata: ["cause": "CREDENTIAL"])
  }
}
