// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Support
internal import Trust

/// Detects a key-isolated directory whose key only nodes hold. If those nodes are lost, its backups cannot be opened.
struct NodeOnlyKey: Sendable {
  let core: Filesystem

  /// A search must not wait long for the clusters that store the holders' credentials.
  private static let lookupTimeout: Duration = .seconds(1)

  /// False if that is unknown.
  func applies(to directory: AttributesPart) async -> Bool {
    guard directory.isCutOff else { return false }
    let isNodeOnly: Bool? = try? await withTimeout(Self.lookupTimeout) {
      for readcap in directory.readcaps where try await self.mayBelongToUser(readcap) { return false }
      return true
    }
    return isNodeOnly ?? false
  }

  /// Whether a readcap may be sealed to the present key of a user, device or program.
  private func mayBelongToUser(_ readcap: Readcap) async throws -> Bool {
    if let claims = await self.core.credential(of: readcap.principal)?.claims {
      let isNode: Bool = claims.services.contains(.filesystem) || claims.services.contains(.sector)
      return !isNode && claims.agreementKeyID == readcap.recipientKeyID
    }
    if self.core.role.confirmsAbsence(of: readcap.principal) { return false }
    return try await !self.core.remoteLookups.confirmsAbsence(readcap.principal)
  }
}
