// SPDX-License-Identifier: Apache-2.0

import SectorStore

/// Expects that all members have the same rows and blocks. It kills them, so it must be the last check of a world.
struct StoreComparison: Sendable {
  let cluster: SimulatedCluster
  let supervisor: Supervisor
  let transcript: Transcript

  /// Returns whether all stores were compared to their ends. A store is left out if a fault has damaged it, or if it
  /// lacks an entry that was in flight and is in the checkpoint of another store.
  func run() async -> Bool {
    var stores: [(member: Int, store: SectorStore)] = []
    let members = 0..<SimulatedCluster.memberCount
    for member in members { self.cluster.process(member).kill() }
    for member in members {
      await self.read(member) {
        stores.append((member, try SectorStore.open(at: SimulatedCluster.store(of: member), appliesLog: false)))
      }
    }
    let checkpoint = stores.map(\.store.recoveredLog.applied).max() ?? .zero
    stores.removeAll { Self.lastIndex(of: $0.store) < checkpoint }
    let index = stores.map { Self.lastIndex(of: $0.store) }.min() ?? .zero
    var snapshots: [(member: Int, snapshot: StoreSnapshot)] = []
    for (member, store) in stores {
      store.apply(through: index)
      while store.appliedIndex < index, store.status().failure == nil { await WorldTime.pass(.milliseconds(1)) }
      await self.read(member) { snapshots.append((member, try await store.snapshot())) }
    }
    return await self.compare(snapshots) == members.count
  }

  /// Returns the number of snapshots that are equal to their ends.
  private func compare(_ snapshots: [(member: Int, snapshot: StoreSnapshot)]) async -> Int {
    var readable = snapshots
    var cursor: SnapshotCursor?
    repeat {
      var pages: [(member: Int, items: [SnapshotItem])] = []
      for (member, snapshot) in readable {
        await self.read(member) {
          pages.append((member, try snapshot.items(after: cursor, byteCountMax: 1 << 20).items))
        }
      }
      readable.removeAll { !pages.map(\.member).contains($0.member) }
      guard let first = pages.first else { return 0 }
      for page in pages.dropFirst() where page.items != first.items {
        let place = zip(first.items, page.items).first { $0 != $1 }.map { "\($0.cursor) and \($1.cursor)" }
        let names = [first.member, page.member].map(SimulatedCluster.name).joined(separator: " and ")
        self.transcript.report("the stores of \(names) differ at \(place ?? "their ends")", on: "cluster")
        return 0
      }
      cursor = first.items.last?.cursor
    } while cursor != .end
    return readable.count
  }

  private static func lastIndex(of store: SectorStore) -> StoreLogIndex {
    StoreLogIndex(store.recoveredLog.applied.rawValue + UInt64(store.recoveredLog.unappliedEntries.count))
  }

  /// Reports an error that no damaged disk explains. A snapshot can carry damage to a member with a good disk.
  private func read(_ member: Int, _ body: () async throws -> Void) async {
    do { try await body() } catch {
      if self.supervisor.mayHaveDamagedData { return }
      self.transcript.report("the store of \(SimulatedCluster.name(member)) cannot be read: \(error)", on: "cluster")
    }
  }
}
