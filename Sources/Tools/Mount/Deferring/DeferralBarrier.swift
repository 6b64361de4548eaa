// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Support

/// Stores deferred changes before the requests that rely on them. Removals and syncs have their own barriers.
struct DeferralBarrier<Tree: DomainTree> {
  private let mount: MountedTree<Tree>
  private let changes: DeferredChanges

  /// Nil if the mount defers nothing.
  init?(_ mount: MountedTree<Tree>) {
    guard let changes = mount.tree.deferredChanges else { return nil }
    (self.mount, self.changes) = (mount, changes)
  }

  func wait(before request: FUSERequest) async throws {
    let node: FUSENode = request.node
    switch request.operation {
    case .fsync: try self.requireNoFailure(ofOpen: node)
    case .write(let write) where write.offset >= max(0, DeferredContent.byteCountMax - write.bytes.count):
      // Only a stored file can have several steps in flight.
      try await self.store(node)
    case .rename, .link: try await self.storeAll()
    case .setlk(_, let lock, _):
      try await self.storeAll()
      if [.shared, .exclusive].contains(lock.kind) { try self.requireNoFailure(ofOpen: node) }
    case .flush where !self.mount.state.withLock({ $0.locks.openingsWithLocks(of: node) }).isEmpty:
      // Closing must release the locks even after a signal.
      try? await self.storeAll()
    // Linux does not pass `syncfs` on, but programs open the folder first.
    case .opendir where node == .root: try await self.storeAll()
    case .opendir, .readdir(_, 0, _):
      guard let directory = self.mount.reference(to: node) else { return }
      // Storing updates `ctime`, which `tar` compares after it has read the directory.
      try await self.changes.storeFiles(in: directory)
      try await self.changes.storeAttributes(of: directory)
    default: break
    }
  }

  /// Stores an open file, and throws if that has failed.
  func requireStored(open node: FUSENode) async throws {
    try await self.store(node)
    try self.requireNoFailure(ofOpen: node)
  }

  private func file(_ node: FUSENode) -> FileID? { self.mount.state.withLock { $0.nodes.file(node) } }

  private func store(_ node: FUSENode) async throws {
    if let id = self.file(node) { try await self.changes.store(id) }
  }

  private func storeAll() async throws {
    for node in self.mount.state.withLock({ $0.files.all.map(\.file.node) }) {
      // The last bytes of a closed file can still be in its queue.
      if let id = self.file(node), self.changes.info(of: id) != nil || self.changes.outcome(of: id) != nil {
        await self.mount.waitForWrites(node)
      }
    }
    try await self.changes.storeAll()
  }

  private func requireNoFailure(ofOpen node: FUSENode) throws {
    if let failure = self.file(node).flatMap(self.changes.outcome)?.failure { throw MountErrno(late: failure.error) }
  }
}
