// SPDX-License-Identifier: Apache-2.0

internal import SectorStore
package import Trust

// A key that has had the service `filesystem` can never become storage-only. Its holder keeps the directory's key, and
// could show clients its older credential. The node must join again with new keys.
extension SectorCluster {
  /// Whether a credential lacks the service `filesystem`, although one of its keys has had it in this cluster.
  ///
  /// - Parameter old: the present credential at the same path. Renewing a storage-only node is never a demotion.
  package func isDemotion(_ new: CredentialClaims, replacing old: CredentialClaims?) throws(SectorError) -> Bool {
    guard !new.services.contains(.filesystem) else { return false }
    let keys: Set<Digest32> = Self.keyIDs(of: new)
    func hasHadService(_ other: CredentialClaims) -> Bool {
      other.services.contains(.filesystem) && !keys.isDisjoint(with: Self.keyIDs(of: other))
    }
    if let old {
      if hasHadService(old) { return true }
      if old.services.contains(.sector), Self.keyIDs(of: old) == keys { return false }
    }
    guard new.services.contains(.sector) else { return false }
    if self.credentials.all.contains(where: { hasHadService($0.credential.claims) }) { return true }
    for key in keys {
      if try self.log.fact(Self.filesystemKeyFactPrefix + "\(key)") != nil { return true }
    }
    return false
  }

  /// The facts that remember the keys of a removed or replaced credential, if it had the service `filesystem`.
  static func filesystemKeyFacts(of former: CredentialClaims) -> [Change.Fact] {
    guard former.services.contains(.filesystem) else { return [] }
    return Self.keyIDs(of: former).sorted().map { Change.Fact(key: Self.filesystemKeyFactPrefix + "\($0)", value: [1]) }
  }

  private static var filesystemKeyFactPrefix: String { "filesystem-key." }

  private static func keyIDs(of claims: CredentialClaims) -> Set<Digest32> { [claims.keyID, claims.agreementKeyID] }
}
