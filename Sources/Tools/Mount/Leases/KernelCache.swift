// SPDX-License-Identifier: Apache-2.0

package import FUSE
private import Glibc

/// The kernel's cache of names and attributes, from which a mount must take recalled data back.
package protocol KernelCache: Sendable {
  /// Whether a name can expire without being removed. Removing a name unmounts the disks that are mounted there.
  var canExpireNames: Bool { get }
  /// Makes the kernel ask for the attributes again. Does not block. Returns false if it does not know the node.
  func expireAttributes(of node: FUSENode) -> Bool
  /// Makes the kernel look names up again. Waits while a request of a program uses the directory.
  ///
  /// - Parameter removes: whether the kernel forgets the names, instead of checking them at their next use.
  func expireNames(_ names: [[UInt8]], in directory: FUSENode, removes: Bool) async
}

extension FUSEDevice: KernelCache {
  package func expireAttributes(of node: FUSENode) -> Bool { self.notify(.attributes(node)) != ENOENT }

  package func expireNames(_ names: [[UInt8]], in directory: FUSENode, removes: Bool) async {
    await self.notifyOfNames(names.map { removes ? .name($0, in: directory) : .expiredName($0, in: directory) })
  }
}
