// SPDX-License-Identifier: Apache-2.0

internal import FUSE
private import Glibc
private import Support

extension MountedTree {
  private enum PageReadStep { case answer, readAgain, refuse }

  /// Reads for the kernel's cache. Throws ESTALE if programs could see the zeros that pad the result; see
  /// ``ShortReadGuard``.
  func readPages(_ opening: Opening, at offset: UInt64, count: Int) async throws -> [UInt8] {
    let node: FUSENode = opening.file.node
    let pageSize: Int = sysconf(Int32(_SC_PAGESIZE))
    let lastPage: UInt64? = count > pageSize ? offset &+ UInt64(count - pageSize) : nil
    let period: UInt32 = self.state.withLock { $0.nodes[kernelSizeOf: node].shortReads.period }
    var end: UInt64 = offset
    for _ in 0..<MountLimits.pageReadCountMax {
      let known: ReadAhead.KnownState? = self.state.withLock { $0.files.knownState(node) }
      let sizeMax: UInt64 = self.state.withLock { $0.nodes[kernelSizeOf: node].shortReads.sizeMax }
      let bytes: [UInt8] = try await self.read(opening, at: offset, count: count)
      if bytes.count >= count { return bytes }
      let reached: UInt64 = offset &+ UInt64(bytes.count)
      let now: ContinuousClock.Instant = .now
      let step: PageReadStep = self.state.withLock { state -> PageReadStep in
        if state.nodes[kernelSizeOf: node].shortReads.admitAnswer(
          endingAt: reached, lastPage: lastPage, period: period, at: now)
        {
          return .answer
        }
        // The kernel may have learned of an append that came after the read.
        let hasNews: Bool =
          state.files.knownState(node) != known || state.nodes[kernelSizeOf: node].shortReads.sizeMax > sizeMax
        return hasNews ? .readAgain : .refuse
      }
      if step == .answer { return bytes }
      end = reached
      if step == .refuse { break }
    }
    try await self.settle(beforeRefusingReadOf: node, endingAt: end)
    throw MountErrno(ESTALE)
  }

  private func settle(beforeRefusingReadOf node: FUSENode, endingAt end: UInt64) async throws {
    self.state.withLock { state in
      // The kernel lacks pages that the reader has counted as delivered.
      state.nodes.recordCachedContents(nil, of: node)
      state.nodes[kernelSizeOf: node].shortReads.prepareRefusal(at: .now)
    }
    try await Task.sleep(for: ShortReadGuard.settlingTime)
    self.state.withLock { $0.nodes[kernelSizeOf: node].shortReads.recordRefusal(endingAt: end, at: .now) }
  }

  func isSettlingShortRead(of node: FUSENode) -> Bool {
    self.state.withLock { $0.nodes[kernelSizeOf: node].shortReads.isSettling(at: .now) }
  }

  /// Delays a notification that would make the kernel ignore the end of a short read. The wait is limited, and a
  /// notification that comes too early makes that read fail.
  func waitForShortReads(of node: FUSENode) async {
    for _ in 0..<MountLimits.shortReadCheckCountMax {
      guard self.isSettlingShortRead(of: node) else { return }
      try? await Task.sleep(for: MountLimits.shortReadCheckInterval)
    }
  }
}
