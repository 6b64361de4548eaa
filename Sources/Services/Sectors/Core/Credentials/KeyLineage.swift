// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import SectorStore
package import Trust

/// The keys that an owner has had, each of which has replaced the one before. The cluster that stores the owner's
/// credential records them in a fact.
///
/// Only a replacement by the owner or by the root key counts. So the lineage proves that a new key may inherit the
/// readcaps of an old one. A path does not prove that, because another user can get it.
package struct KeyLineage: Hashable, Sendable {
  /// The most keys in a lineage. Older ones are dropped.
  package static let countMax: Int = 64

  /// SHA-256 of each key-agreement key, as in readcaps. Oldest first.
  private var keyIDs: [Digest32]

  /// - Parameter bytes: the fact's value; nil if it does not exist.
  init(bytes: [UInt8]?) {
    let all: [UInt8] = bytes ?? []
    self.keyIDs = stride(from: 0, to: all.count, by: Digest32.byteCount).compactMap {
      Digest32(bytes: Array(all[$0...].prefix(Digest32.byteCount)))
    }
  }

  var bytes: [UInt8] { self.keyIDs.flatMap(\.bytes) }

  /// The keys that a key has replaced, directly or through others. Oldest first.
  func predecessors(of keyID: Digest32) -> [Digest32] {
    self.keyIDs.firstIndex(of: keyID).map { Array(self.keyIDs[..<$0]) } ?? []
  }

  /// Records a replacement. If `old` is not in the lineage, a new lineage begins with it.
  mutating func replace(_ old: Digest32, by new: Digest32) {
    let earlier: [Digest32] = (self.predecessors(of: old) + [old]).filter { $0 != new }
    self.keyIDs = Array((earlier + [new]).suffix(Self.countMax))
  }

  static func factKey(_ path: TreePath) -> String { "key-lineage.\(Digest32(sha256: path.bytes))" }

  /// The fact that records the replacement of an owner's credential. Empty if the key stays the same.
  package static func facts(replacing old: CredentialFile, by new: CredentialFile, in store: SectorStore)
    throws(StoreError) -> [Change.Fact]
  {
    guard old.isForPerson, new.isForPerson, old.claims.agreementKey != new.claims.agreementKey else { return [] }
    let key: String = Self.factKey(new.claims.domainPath.path)
    var lineage: KeyLineage = KeyLineage(bytes: try store.fact(key))
    lineage.replace(old.claims.agreementKeyID, by: new.claims.agreementKeyID)
    return [Change.Fact(key: key, value: lineage.bytes)]
  }

  /// The fact for a commit's record, if the owner of `/` or of the cluster's directory replaces their own credential.
  static func facts(from old: InodeRecord?, to new: InodeRecord, in cluster: SectorCluster) async throws(SectorError)
    -> [Change.Fact]
  {
    guard let old, let before = try? CredentialFile(bytes: old.credential),
      let after = try? CredentialFile(bytes: new.credential), case let path = after.claims.domainPath.path,
      new.attributes.part.version == new.version, new.attributes.part.actingFor == path,
      await cluster.roles.ownersWithReserve().contains(path)
    else { return [] }
    do { return try Self.facts(replacing: before, by: after, in: cluster.store) } catch {
      throw cluster.log.error(error)
    }
  }
}
