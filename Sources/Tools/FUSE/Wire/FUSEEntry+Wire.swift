// SPDX-License-Identifier: Apache-2.0

extension FUSEEntry {
  /// Size of `struct fuse_entry_out`.
  static let byteCount = 40 + FUSEAttributes.byteCount

  func encode(into bytes: inout [UInt8]) {
    let (name, attributes) = (CacheDuration(self.nameValidFor), CacheDuration(self.attributesValidFor))
    bytes.append(native: self.node.rawValue)
    bytes.append(native: self.nodeReuseGeneration)
    bytes.append(native: name.seconds)
    bytes.append(native: attributes.seconds)
    bytes.append(native: name.nanoseconds)
    bytes.append(native: attributes.nanoseconds)
    self.attributes.encode(into: &bytes)
  }
}

extension FUSEAttributes {
  /// Size of `struct fuse_attr`.
  static let byteCount = 88
  /// The best size for reads and writes of programs. The kernel asks for the attributes before each read, so programs
  /// such as `cmp` are slow if they read only a few pages at once.
  private static let preferredIOSize: UInt32 = 64 << 10

  func encode(into bytes: inout [UInt8]) {
    bytes.append(native: self.inode)
    bytes.append(native: self.size)
    bytes.append(native: self.blockCount)
    for time in [self.accessed, self.modified, self.changed] { bytes.append(native: time.seconds) }
    for time in [self.accessed, self.modified, self.changed] { bytes.append(native: time.nanoseconds) }
    bytes.append(native: self.mode)
    bytes.append(native: self.linkCount)
    bytes.append(native: self.uid)
    bytes.append(native: self.gid)
    bytes.append(native: self.rdev)
    bytes.append(native: Self.preferredIOSize)
    bytes.append(native: UInt32(0))
  }
}

/// A cache time in the form of the kernel.
struct CacheDuration {
  let seconds: UInt64
  let nanoseconds: UInt32

  init(_ duration: Duration) {
    let (seconds, attoseconds) = Swift.max(duration, .zero).components
    self.seconds = UInt64(seconds)
    self.nanoseconds = UInt32(attoseconds / 1_000_000_000)
  }
}
