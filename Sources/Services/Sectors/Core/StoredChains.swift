// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trust

/// The digests of certificate chains that commits have stored since this process started. Bounded: storing a chain
/// again changes nothing.
final class StoredChains: Sendable {
  private static let countMax: Int = 65_536

  private let digests: Mutex<Set<Digest32>> = Mutex([])

  func contains(_ digest: Digest32) -> Bool { self.digests.withLock { $0.contains(digest) } }

  /// Call this when a commit with these chains is durable.
  func add(_ new: [Digest32]) {
    if new.isEmpty { return }
    self.digests.withLock { digests in
      if digests.count >= Self.countMax { digests.removeAll() }
      digests.formUnion(new)
    }
  }
}
