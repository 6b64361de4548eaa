// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
package import FUSE
private import Glibc
private import Support

// Other disks can be mounted inside the folder. If the kernel drops the name of a mount point, it unmounts the disk. So
// it must keep the name if a process does not answer, or refuses access for a moment.
extension MountedTree {
  package func timeoutReply(to request: FUSERequest) -> FUSEReply {
    // The request's task only sees a cancellation, which is not logged.
    self.logError(MountErrno(EIO, "timed out waiting for the domain"), of: request.operation, request.node)
    return self.failureReply(request, EIO)
  }

  /// The answer to a failed request.
  func failureReply(_ request: FUSERequest, _ number: Int32) -> FUSEReply {
    if let entry = self.lastKnownEntry(request, number) { return .lastKnownEntry(entry) }
    // After EINTR, the kernel would drop a name that was being removed. The program is being killed and sees no error.
    if number == EINTR, request.operation.removesName { return .failed(EIO) }
    return .failed(number)
  }

  /// The file that the kernel knows by a name, if the error of a lookup does not mean that the name is gone.
  private func lastKnownEntry(_ request: FUSERequest, _ number: Int32) -> FUSEEntry? {
    // After EINTR, the kernel keeps the name anyway.
    guard case .lookup(let name) = request.operation, ![ENOENT, ENOTDIR, ESTALE, EINTR].contains(number),
      let place = try? self.entryName(name, in: request.node)
    else { return nil }
    return self.state.withLock { state in
      guard let (node, mode, byteCount) = state.nodes.registerRepeatedLookup(at: place) else { return nil }
      state.deferredLookupErrors.recordFailure(node, number, by: request.callingThreadID, at: .now)
      let size = state.files.latestInfo(node)?.size ?? byteCount
      state.nodes[kernelSizeOf: node].recordAnswer(size)
      let inode: UInt64 = state.nodes.file(node).map { state.nodes.inodeNumber(of: $0) } ?? 0
      let time = FUSETime(seconds: 0, nanoseconds: 0)
      return FUSEEntry(
        node: node,
        attributes: FUSEAttributes(
          inode: inode, mode: mode, linkCount: 1, uid: self.options.ownership.uid,
          gid: self.options.ownership.gid, size: size, accessed: time, modified: time, changed: time))
    }
  }
}

extension FUSEOperation {
  fileprivate var removesName: Bool {
    switch self {
    case .unlink, .rmdir, .rename: true
    default: false
    }
  }
}
