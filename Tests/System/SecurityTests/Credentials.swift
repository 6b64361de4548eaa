// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Foundation
import SwiftProtobuf
import Testing
import Transport
import Trust

extension Domain {
  /// A credential file for a new user, signed by the authority of the owner of the root directory.
  func newCredential(at path: String) throws -> CredentialFile {
    let profile = try self.cluster.profile
    let held = try #require(profile.authority)
    let authority = try CertificateAuthority(key: held.keys.signing, chain: held.chain, root: profile.root, at: .now)
    let milliseconds = UInt64(Date.now.timeIntervalSince1970 * 1_000)
    return try authority.issueCredentialFile(
      .user, at: TreePath(parsing: path),
      request: CredentialRequest(keys: PrincipalKeys(), issuedAtMilliseconds: milliseconds), services: [],
      validity: Validity(from: .now, lifetime: .seconds(3600)), serial: 1, issuedAtMilliseconds: milliseconds)
  }

  /// Puts a credential file into the tree, as the owner of the root directory.
  func add(_ file: CredentialFile) async throws {
    try await self.withConnection(to: .front, as: .rootOwner) { connection in
      _ = try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client)
        .addCredential(.with { $0.credential = Data(file.bytes) })
    }
  }
}
