// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore

/// A site's stored list of key holders, so that it can check them without reading its files.
///
/// Each commit that adds a readcap adds its holder. A holder stays after its last readcap is gone, until a search of
/// the store has shown that. The root cluster has no index.
package struct KeyHolderIndex: Sendable {
  private static let prefix: String = "key-holder."
  private static let completeFact: Change.Fact = Change.Fact(key: "key-holders.complete", value: [1])
  private static let isolationFact: Change.Fact = Change.Fact(key: "key-holders.isolated", value: [1])
  private static let factsPerWrite: Int = 64

  private let cluster: SectorCluster

  package init(_ cluster: SectorCluster) { self.cluster = cluster }

  private static func fact(_ holder: KeyHolder, at file: FileID?) -> Change.Fact {
    holder.fact(prefix: Self.prefix, at: file)
  }

  /// The facts for a record that is created or changed.
  static func facts(from old: InodeRecord?, to new: InodeRecord?) -> [Change.Fact] {
    guard let new, new.fileID.generation != .root else { return [] }
    var facts: [Change.Fact] = []
    for readcap in new.attributes.part.readcaps {
      let holder: KeyHolder = KeyHolder(readcap)
      if !holder.holdsKey(of: old) { facts.append(Self.fact(holder, at: new.fileID)) }
    }
    if new.attributes.part.isCutOff, old?.attributes.part.isCutOff != true { facts.append(Self.isolationFact) }
    return facts
  }

  /// The holders, each with a file whose key it has or had, and whether a directory here was ever key-isolated.
  ///
  /// A store can have readcaps without facts, so the first call for a store reads all records. This member must lead.
  package func read() async throws(SectorError) -> (holders: [KeyHolder: FileID], hasIsolation: Bool) {
    if try self.cluster.log.fact(Self.completeFact.key) == nil { try await self.fill() }
    let holders: [KeyHolder: FileID] = try KeyHolder.stored(prefix: Self.prefix, in: self.cluster)
    let isolation: [UInt8]? = try self.cluster.log.fact(Self.isolationFact.key)
    return (holders, isolation != nil)
  }

  /// Removes a holder that has no readcap in the store. This member must lead.
  package func forget(_ holder: KeyHolder) async throws(SectorError) {
    let fact: Change.Fact = Self.fact(holder, at: nil)
    if try self.cluster.log.fact(fact.key) != nil { _ = try await self.cluster.log.write([fact], in: nil) }
  }

  private func fill() async throws(SectorError) {
    var hasIsolation: Bool = false
    let holders: [KeyHolder: FileID] = try await KeyHolder.all(in: self.cluster) { record in
      if record.attributes.part.isCutOff { hasIsolation = true }
    }
    var facts: [Change.Fact] = holders.map { Self.fact($0.key, at: $0.value) }
    if hasIsolation { facts.append(Self.isolationFact) }
    facts.append(Self.completeFact)
    for start in stride(from: 0, to: facts.count, by: Self.factsPerWrite) {
      _ = try await self.cluster.log.write(Array(facts[start...].prefix(Self.factsPerWrite)), in: nil)
    }
  }
}
