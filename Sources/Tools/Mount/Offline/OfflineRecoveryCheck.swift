// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Trust

/// Detects that a cluster was recovered or restored since an ``OfflineCopy`` got files from it. Call it before anything
/// in the copy is removed or replaced: the copy may have data that the domain has lost.
///
/// A restoration without the root key begins no incarnation. It shows only in versions that contradict the copy.
package struct OfflineRecoveryCheck: Sendable {
  /// The copies must be set aside.
  package struct Recovered: Error {}

  /// See `Client.recoveryTime(of:storing:)`.
  typealias RecoveryTime = @Sendable (_ generation: UInt64, _ file: TreePath) async -> UInt64

  /// Time limit for each call. A cluster that is down must not delay the others for long.
  package static let timeout: Duration = .seconds(5)

  private let store: OfflineStore
  private let recoveryTime: RecoveryTime

  init(_ store: OfflineStore, recoveryTime: @escaping RecoveryTime) {
    (self.store, self.recoveryTime) = (store, recoveryTime)
  }

  package init(_ store: OfflineStore, asking client: Client) {
    var client = client
    client.timeout = Self.timeout
    self.init(store) { [client] in await client.recoveryTime(of: $0, storing: $1) }
  }

  /// - Parameter generations: the clusters to ask; nil for all that the copy has files from.
  /// - Throws: ``Recovered`` if one of them has another incarnation now.
  package func checkClusters(_ generations: Set<UInt64>? = nil) async throws {
    let known = try await LocalFile.onThread { try OfflineIncarnations(of: self.store) }
    try await withThrowingDiscardingTaskGroup { group in
      for (generation, cluster) in known.clusters where generations?.contains(generation) ?? true {
        group.addTask {
          let time = await self.recoveryTime(generation, cluster.path)
          if time != 0, time != cluster.recoveryTime { throw Recovered() }
        }
      }
    }
  }

  /// Checks a version of a file before it replaces the copied one.
  func check(_ info: FileInfo) async throws {
    guard let copied = try await LocalFile.onThread({ try self.store.content(of: info.id)?.info }) else { return }
    if info.contradicts(earlier: copied) { throw Recovered() }
    try await self.checkClusters([info.id.generation])
  }

  /// Checks a listing before it replaces the former one, and stores the incarnations of clusters that are new in it.
  func check(_ listed: OfflineDirectory, former: OfflineDirectory?, at path: TreePath) async throws {
    if try await LocalFile.onThread({ try self.contradictsCopy(listed, former: former) }) { throw Recovered() }
    let gone = (former?.entries ?? [:]).filter { listed.entries[$0.key]?.id != $0.value.id }.map(\.value.id.generation)
    if !gone.isEmpty { try await self.checkClusters(Set(gone + [listed.info.id.generation])) }

    var files: [UInt64: TreePath] = [listed.info.id.generation: path]
    for (name, entry) in listed.entries where entry.info != nil && files[entry.id.generation] == nil {
      files[entry.id.generation] = try? path.appending(name)
    }
    let known = try await LocalFile.onThread { try OfflineIncarnations(of: self.store) }
    var all = known
    for (generation, file) in files where known.clusters[generation] == nil {
      all.add(generation, .init(path: file, recoveryTime: await self.recoveryTime(generation, file)))
    }
    if all != known { try await LocalFile.onThread { [all] in try all.write(to: self.store) } }
  }

  private func contradictsCopy(_ listed: OfflineDirectory, former: OfflineDirectory?) throws -> Bool {
    if listed.info.contradicts(earlier: former?.info) { return true }
    return try listed.entries.contains { name, entry in
      guard let info = entry.info else { return false }
      if let earlier = former?.entries[name]?.info, earlier.id == info.id { return info.contradicts(earlier: earlier) }
      // The content may have been copied after the listing was made, so its version proves nothing.
      return try self.store.content(of: info.id).map { $0.info.created != info.created } ?? false
    }
  }
}
