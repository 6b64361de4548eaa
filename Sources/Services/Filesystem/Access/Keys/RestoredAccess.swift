// SPDX-License-Identifier: Apache-2.0

package import SectorStore
internal import Sectors
internal import Trust

/// Ends access that a backup would bring back: links for outsiders, and keys of locked-out people and devices.
package enum RestoredAccess {
  /// Deletes all links, because any of them may have been withdrawn since. Stores the tasks that replace the keys.
  ///
  /// - Parameters:
  ///   - store: knows the former credentials, and is not served yet.
  ///   - time: nanoseconds since 1970 UTC.
  package static func revoke(in store: SectorStore, term: UInt64, at time: Int64) async throws {
    let facts: [Change.Fact] = try await store.runOnReaderThread { () throws(StoreError) in
      try store.facts(prefix: StoredTasks.webLinkPrefix).keys.sorted().map { Change.Fact(key: $0, value: []) }
        + self.rekeyTasks(for: store, at: time)
    }
    if !facts.isEmpty { try await UnservedStore.write(facts, to: store, term: term) }
    try await self.reviewKeyHolders(in: store, term: term, at: time)
  }

  /// Stores the task that finds the keys of users whom other clusters have removed.
  package static func reviewKeyHolders(in store: SectorStore, term: UInt64, at time: Int64) async throws {
    if let home = try ClusterHome(of: store) {
      let task: TaskRecord = .init(
        kind: .rekey, path: home.path, file: home.directory, started: time, reviewsHolders: true)
      let fact: Change.Fact = Change.Fact(key: StoredTasks.taskFactPrefix + task.id, value: task.bytes)
      try await UnservedStore.write([fact], to: store, term: term)
    }
    try await store.checkpoint()
  }

  private static func rekeyTasks(for store: SectorStore, at time: Int64) throws(StoreError) -> [Change.Fact] {
    guard let home = try ClusterHome(of: store) else { return [] }
    return try UnservedStore.credentials(of: store).lockedOut.compactMap { entry in
      let claims: CredentialClaims = entry.credential.claims
      // Logins hold no keys. For a process, the operator decides whether to encrypt all its data again.
      guard claims.services.isEmpty, entry.device?.isLogin != true else { return nil }
      let holder = TaskRecord.RevokedPrincipal(
        principal: entry.path, keyID: Digest32(sha256: claims.agreementKey.x963Representation))
      let task = TaskRecord(kind: .rekey, path: home.path, file: home.directory, holder: holder, started: time)
      return Change.Fact(key: StoredTasks.taskFactPrefix + task.id, value: task.bytes)
    }
  }
}
