// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// A limit on space. All files that it covers are in the snapshots.
struct Quota: Sendable {
  let scope: SpaceLimit.Scope
  /// The sectors that the entries of a snapshot may take.
  var sectorCountMax: Int = 0

  func covers(_ entry: Snapshot.Entry) -> Bool {
    switch self.scope {
    case .directory(let path): entry.directory.isAtOrBelow(path)
    case .owner(let user): entry.rights.owner == user
    }
  }

  /// Files with several names count once.
  func sectorCount(of entries: [Snapshot.Entry]) -> Int {
    var seen: Set<FileID> = []
    return entries.reduce(0) { self.covers($1) && seen.insert($1.id).inserted ? $0 + $1.content.sectorCount : $0 }
  }

  /// Sets the limit, and waits until it applies.
  func set(by client: Client) async throws {
    try await self.send(UInt64(self.sectorCountMax * Content.sectorSize), client)
    while try await client.cluster.spaceLimits().contains(where: \.isCounting) {
      try await Task.sleep(for: .milliseconds(10))
    }
  }

  func lift(by client: Client) async throws { try await self.send(nil, client) }

  private func send(_ byteCount: UInt64?, _ client: Client) async throws {
    switch self.scope {
    case .directory(let path): try await client.cluster.setSpaceLimit(below: path, to: byteCount)
    case .owner(let user): try await client.cluster.setSpaceLimit(ofOwner: user, to: byteCount)
    }
  }
}
