// SPDX-License-Identifier: Apache-2.0

/// Notifies the kernel of changes that it did not make itself.
///
/// ``names`` and ``attributes(_:)`` never block. The others wait for locks that a program holds until its request is
/// answered. So sending them from the thread that answers requests deadlocks the mount.
package enum FUSENotification: Hashable, Sendable {
  /// All names must be looked up again. Needs Linux 6.16; earlier versions return EINVAL.
  case names
  /// The attributes of a node must be requested again. Cached contents are dropped if these have changed.
  case attributes(FUSENode)
  /// The attributes of a node, and `byteCount` bytes of its contents from `offset` on, must be requested again. If
  /// `byteCount` is 0, the contents up to the end of the file.
  case contents(FUSENode, offset: UInt64, byteCount: UInt64)
  /// A file has at least this size, which must be above 0.
  ///
  /// The protocol has no such message. But when the kernel gets bytes for its cache, it first extends the file to their
  /// end. So it is given the last byte from an address that it cannot read, which leaves the cache unchanged.
  case size(FUSENode, UInt64)
  /// A name must be looked up again. The kernel forgets it, and unmounts disks that are mounted there.
  case name([UInt8], in: FUSENode)
  /// A name must be checked at its next use. Without ``FUSEDevice/canExpireNames``, this acts like ``name(_:in:)``.
  case expiredName([UInt8], in: FUSENode)

  /// The number in `enum fuse_notify_code`.
  var code: Int32 {
    switch self {
    case .attributes, .contents: 2
    case .name, .expiredName: 3
    case .size: 4
    case .names: 8
    }
  }

  func encode(into bytes: inout [UInt8]) {
    switch self {
    case .names: break
    case .attributes(let node):
      bytes.append(native: node.rawValue)
      bytes.append(native: Int64(-1))
      bytes.append(native: Int64(0))
    case .contents(let node, let offset, let byteCount):
      bytes.append(native: node.rawValue)
      bytes.append(native: Int64(clamping: offset))
      bytes.append(native: Int64(clamping: byteCount))
    case .size(let node, let byteCount):
      bytes.append(native: node.rawValue)
      bytes.append(native: max(byteCount, 1) - 1)
      bytes.append(native: UInt32(1))
      bytes.appendZeros(4)
    case .name(let name, let directory), .expiredName(let name, let directory):
      bytes.append(native: directory.rawValue)
      bytes.append(native: UInt32(clamping: name.count))
      // The flag FUSE_EXPIRE_ONLY.
      bytes.append(native: UInt32(self == .name(name, in: directory) ? 0 : 1))
      bytes += name
      bytes.append(0)
    }
  }
}
