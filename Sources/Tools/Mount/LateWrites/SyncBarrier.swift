// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

/// Lets syncs wait for closed files, and report lost writes.
struct SyncBarrier<Tree: DomainTree> {
  private let mount: MountedTree<Tree>

  /// Nil if `close` reports all failures.
  init?(_ mount: MountedTree<Tree>) {
    guard mount.options.closesBeforeStoring else { return nil }
    self.mount = mount
  }

  func wait(before request: FUSERequest) async throws {
    let (node, thread): (FUSENode, UInt32) = (request.node, request.callingThreadID)
    switch request.operation {
    case .fsync(let handle, _): try await self.syncFile(node, handle, by: thread)
    case .fsyncdir: try await self.syncDirectory(node, by: thread)
    // Linux does not pass `syncfs` on, but `sync -f` opens its argument first.
    case .opendir(let flags)
    where flags & O_DIRECTORY == 0 && CallingProgram(thread: thread).role == .flusher:
      try await self.syncDirectory(.root, by: thread)
    case .open(let flags, _) where flags & O_NONBLOCK != 0 && CallingProgram(thread: thread).role == .flusher:
      // After an error, `sync` opens a file again for writing, which must fail, too.
      try await self.syncDirectory(.root, by: thread, countsAsReport: flags & O_ACCMODE != O_RDONLY)
    default: break
    }
  }

  private func syncFile(_ node: FUSENode, _ handle: FUSEHandle, by thread: UInt32) async throws {
    await self.mount.waitForWrites(node)
    guard let file = self.mount.state.withLock({ $0.nodes.file(node) }) else { return }
    try await self.mount.tree.deferredChanges?.store(file)
    guard let program = try self.mount.programIfWritesWereLost(thread) else { return }
    let path: TreePath = try self.mount.path(of: node).path
    guard let failure = self.mount.lostWrites.with({ $0.report(of: file, at: path, to: program) }) else { return }
    // The opening may have the same failure, and must not report it a second time.
    try await self.mount.sync(handle)
    throw failure
  }

  private func syncDirectory(_ node: FUSENode, by thread: UInt32, countsAsReport: Bool = true) async throws {
    try await self.mount.storeEverything()
    guard let program = try self.mount.programIfWritesWereLost(thread) else { return }
    let place: PathAndFileID = try self.mount.path(of: node)
    let failure: MountErrno? = self.mount.lostWrites.with { losses in
      var reported: LostWrites = losses
      defer { if countsAsReport { losses = reported } }
      return reported.report(below: place, to: program)
    }
    if let failure { throw failure }
  }
}
