// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// Why mounting or unmounting failed.
package enum FUSEMountError: Error, Hashable, Sendable {
  /// The kernel does not support a known version of the protocol.
  case oldKernel
  /// Another, working filesystem is mounted here.
  case occupied(path: String, source: String)
  /// A filesystem is mounted here that does not answer in time.
  case notResponding(path: String, source: String)
  /// Nothing is mounted here.
  case notMounted(path: String)
  /// `fusermount3` is not installed, without which only root can mount.
  case noHelper
  /// The error message of `fusermount3`.
  case refused(String)
  /// A system call failed.
  case system(doing: String, errno: Int32)
}

extension FUSEMountError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .oldKernel: "Mounting needs Linux 5.4 or later."
    case .occupied(let path, let source): "\(path) is a mount of \(source) already."
    case .notResponding(let path, let source): "\(path) is a mount of \(source) that does not answer. Unmount it first."
    case .notMounted(let path): "\(path) is not a mount."
    case .noHelper: "fusermount3 is missing, which mounts for those who are not root. Install the package fuse3."
    case .refused(let words): words
    case .system(let action, let errno): "Cannot \(action): \(String(cString: strerror(errno)))."
    }
  }
}
