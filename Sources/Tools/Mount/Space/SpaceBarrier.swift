// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support

/// Decides for the requests of the kernel whether a write must be stored before it is acknowledged.
struct SpaceBarrier<Tree: DomainTree> {
  private let mount: MountedTree<Tree>

  init(_ mount: MountedTree<Tree>) { self.mount = mount }

  /// Asks for the free space while a file is opened for writing.
  func prepare(for request: FUSERequest) {
    let directory: FUSENode
    switch request.operation {
    case .create: directory = request.node
    case .open(let flags, _) where flags & O_ACCMODE != O_RDONLY: directory = self.directory(of: request.node)
    default: return
    }
    guard let reference = self.mount.reference(to: directory) else { return }
    self.mount.freeSpace.refresh(reference) { try self.mount.path(of: directory) }
  }

  func mayBuffer(_ write: FUSEWrite, to file: FUSENode) async throws -> Bool {
    // O_SYNC includes this bit. Without its cache, the kernel leaves such syncs to the filesystem.
    if write.flags & O_DSYNC != 0 { return false }
    // Another user's file counts for that user's quota, which only a report about the file itself shows.
    let info: FileInfo? = self.mount.state.withLock { $0.files.latestInfo(file) }
    let place: FUSENode =
      info.map(self.mount.options.ownership.isOwnedByProfile) == false ? file : self.directory(of: file)
    guard let reference = self.mount.reference(to: place) else { return false }
    let isAmple: Bool = try await self.mount.freeSpace.admit(byteCount: write.bytes.count, in: reference) {
      try self.mount.path(of: place)
    }
    // No program waits for pages of mapped memory. Their errors belong to the next `fsync` or `close`.
    return isAmple || write.isFromCache
  }

  /// The mounted directory stands in for that of a file without a known name.
  private func directory(of file: FUSENode) -> FUSENode {
    self.mount.state.withLock { $0.nodes.entryName(of: file)?.directory } ?? .root
  }
}
