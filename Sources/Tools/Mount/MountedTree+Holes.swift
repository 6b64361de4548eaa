// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support

// Programs that copy files look for holes if `st_blocks` shows less space than the file's size.
extension MountedTree {
  /// Handles `lseek` with SEEK_DATA or SEEK_HOLE. The end of a file counts as a hole.
  func seek(_ node: FUSENode, _ handle: FUSEHandle, from offset: UInt64, _ whence: Int32) async throws -> FUSEReply {
    guard let target = SeekTarget(rawValue: whence) else { throw MountErrno(EINVAL) }
    let file = try self.opening(handle).file
    // Bytes that are not stored yet count as data.
    await self.writeBackPages(of: node)
    await self.waitForWrites(node)
    if self.state.withLock({ $0.files.latestInfo(node)?.holeByteCount ?? 0 }) == 0 {
      // Most files have no holes. Then the file need not be opened at a process, which saves calls for small files.
      let info = try await self.infoUsingCache(at: node).info
      guard offset < info.size else { throw MountErrno(ENXIO) }
      if info.holeByteCount == 0 { return .offset(target == .data ? offset : info.size) }
    }
    var position = offset
    while true {
      let start = position
      let stretch = try await file.use { try await $0.dataOrHoleExtent(at: start) }
      // Another program may have truncated the file since.
      let size = stretch.info.size
      if start < size, stretch.isHole == (target == .hole) { return .offset(start) }
      guard stretch.end < size else {
        guard target == .hole, offset < size else { throw MountErrno(ENXIO) }
        return .offset(size)
      }
      if !stretch.mayContinue { return .offset(stretch.end) }
      position = stretch.end
    }
  }

  /// Makes the kernel write back pages that programs have changed in memory, by telling it to drop them.
  private func writeBackPages(of node: FUSENode) async {
    let mayHaveChanged = self.state.withLock { state in
      state.nodes.hasPages(of: node) && state.files.all(of: node).contains(where: \.file.isOpenForWriting)
    }
    if mayHaveChanged { await self.dropKernelPages(of: node) }
  }
}

/// A target of `lseek`, with the numbers of SEEK_DATA and SEEK_HOLE, which Swift does not import.
private enum SeekTarget: Int32 {
  case data = 3
  case hole = 4
}
