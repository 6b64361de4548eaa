// SPDX-License-Identifier: Apache-2.0

internal import Support

/// A running store whose blocks a ``StoreFromDifferencesBuilder`` keeps. Serves one builder, once.
///
/// The store's own state is never changed. A snapshot keeps it from reusing the slots of the kept blocks.
package struct DifferenceBase: Sendable {
  let store: SectorStore
  let snapshot: StoreSnapshot
  /// Whether more blocks are damaged than the store has listed. Then all blocks must be read.
  private let hasUnlistedDamage: Bool
  private let damagedGroups: Set<BlockGroupKey>

  package init(_ store: SectorStore) async throws(StoreError) {
    self.store = store
    // The import may need this space, and the new store begins with an empty log anyway.
    store.live.state.withLock { $0.releaseSlotsRetainedForMembers() }
    self.snapshot = try await store.snapshot()
    let damage = store.knownDamage
    self.hasUnlistedDamage = damage.omittedCount > 0
    self.damagedGroups = Set(
      damage.places.compactMap { place in
        guard case .block(let inode, let level, let index) = place else { return nil }
        return BlockGroupKey(inode: inode, level: level, group: index >> 6)
      })
  }

  func mayBeDamaged(_ key: BlockGroupKey) -> Bool { self.hasUnlistedDamage || self.damagedGroups.contains(key) }

  /// Runs `body` on the store's writing thread, and waits for it. The error `failed` stops the store, because a failed
  /// sync may have covered acknowledged changes. So does `damaged`, because the free slots are unknown then.
  func withWriter<Value: Sendable>(
    _ body: @escaping @Sendable (inout Writer) throws(StoreError) -> Value
  ) throws(StoreError) -> Value {
    let outcome = ConditionLock<Result<Value, StoreError>?>(nil)
    @Sendable func complete(_ result: Result<Value, StoreError>) {
      outcome.withLock { $0 = result }
      outcome.wakeAll()
    }
    let job = BetweenBatchesJob(
      body: { writer in
        do throws(StoreError) { complete(.success(try body(&writer))) } catch {
          switch error {
          case .failed, .damaged: self.store.fail(error)
          default: break
          }
          complete(.failure(error))
        }
      }, refuse: { complete(.failure(.closed)) })
    if try self.store.queue.withLock({ queue throws(StoreError) in try queue.append(job) }) {
      self.store.queue.wakeAll()
    }
    return try outcome.wait { $0 }.get()
  }

  /// Whether the filesystem can give the store's files a second name in this directory.
  func canLink(into directory: String, files: any FileLayer) throws(FileError) -> Bool {
    let probe = directory + "/link-probe"
    try? files.remove(probe)
    do throws(FileError) { try files.link(self.store.directory + "/" + StoreHeader.fileName, to: probe) } catch {
      if error == .noSpace { throw error }
      return false
    }
    try files.remove(probe)
    return true
  }

  /// Shares the data files with the new store. The kept and the borrowed slots stay untouched until ``release()``, or
  /// until the store is closed.
  func linkDataFiles(into directory: String, files: any FileLayer) throws(StoreError) {
    try self.withWriter { writer throws(StoreError) in
      writer.successorSnapshot = self.snapshot
      let data = self.store.directory + "/data"
      do throws(FileError) {
        for name in try files.list(data) { try files.link(data + "/" + name, to: directory + "/" + name) }
      } catch {
        throw StoreError(error)
      }
    }
  }

  /// Lets the store use all of its slots again.
  func release() {
    try? self.withWriter { writer throws(StoreError) in try writer.takeBack(writer.lentSlots) }
    self.snapshot.close()
  }
}
