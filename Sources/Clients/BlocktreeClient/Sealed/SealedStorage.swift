// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import FoundationEssentials
internal import Inodes
package import Trust

/// Stores encrypted files without their keys: the processes of a cluster, or a backup of it. Readers must verify the
/// signatures and digests of everything that it returns.
package protocol SealedStorage: Sendable {
  /// The directory that the cluster serves. The credentials of its processes are in it.
  var home: TreePath { get }

  /// The certificate chains with these digests. Missing ones are left out.
  func certificateChains(_ digests: [Digest32]) async throws -> [Digest32: CertificateChain]

  /// Encrypted sectors or tree nodes of one version of a file. Missing ones are left out.
  ///
  /// - Parameters:
  ///   - level: 0 for sectors, from 1 for nodes of the integrity tree.
  ///   - byteCount: the size of each block.
  func blocks(
    of file: FileID, version: UInt64, level: Int, indexes: [UInt64], byteCount: Int
  ) async throws -> [UInt64: Data]
}

extension SectorClient: SealedStorage {
  package var home: TreePath { self.cluster.home }

  package func certificateChains(_ digests: [Digest32]) async throws -> [Digest32: CertificateChain] {
    var chains: [Digest32: CertificateChain] = [:]
    for (digest, message) in zip(digests, try await self.readCertificates(digests.map(\.bytes))) {
      guard let chain = try? CertificateChain(message.certificates.map { Array($0) }), chain.digest == digest else {
        continue
      }
      chains[digest] = chain
    }
    return chains
  }
}
