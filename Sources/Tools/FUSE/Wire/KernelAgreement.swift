// SPDX-License-Identifier: Apache-2.0

/// The kernel's first message, `struct fuse_init_in`.
struct KernelOffer: Equatable {
  var major: UInt32
  var minor: UInt32
  var features: KernelFeatures
}

extension KernelOffer {
  init(_ reader: inout WireReader) throws(WireReader.Malformed) {
    let (major, minor): (UInt32, UInt32) = (try reader.number(), try reader.number())
    // Skip the kernel's read-ahead size: it uses the smaller of this and the one in the answer.
    try reader.skip(4)
    let features: UInt32 = try reader.number()
    self.init(major: major, minor: minor, features: KernelFeatures(rawValue: UInt64(features)))
    // From version 7.36 on, the message is longer.
    if self.features.contains(.extendedInitMessage) {
      self.features.formUnion(KernelFeatures(rawValue: UInt64(try reader.number(UInt32.self)) << 32))
    }
  }
}

/// Features of kernel and filesystem: the flags of FUSE_INIT.
struct KernelFeatures: OptionSet, Hashable {
  let rawValue: UInt64

  static let asynchronousReads = KernelFeatures(rawValue: 1 << 0)
  static let posixLocks = KernelFeatures(rawValue: 1 << 1)
  static let truncatesAtOpen = KernelFeatures(rawValue: 1 << 3)
  static let bigWrites = KernelFeatures(rawValue: 1 << 5)
  static let flockLocks = KernelFeatures(rawValue: 1 << 10)
  /// The kernel drops cached pages if size or modification time have changed.
  static let invalidatesStalePages = KernelFeatures(rawValue: 1 << 12)
  static let readdirPlus = KernelFeatures(rawValue: 1 << 13)
  /// The kernel asks for entries only if a program seems to need them.
  static let automaticReaddirPlus = KernelFeatures(rawValue: 1 << 14)
  static let parallelDirectoryOperations = KernelFeatures(rawValue: 1 << 18)
  static let requestPageLimit = KernelFeatures(rawValue: 1 << 22)
  /// The filesystem clears set-id bits. Otherwise, the kernel would ask for capabilities before each write.
  static let filesystemClearsSetID = KernelFeatures(rawValue: 1 << 28)
  static let extendedInitMessage = KernelFeatures(rawValue: 1 << 30)
  /// The kernel can expire a name without forgetting it. The filesystem need not ask for this.
  static let expiresNames = KernelFeatures(rawValue: 1 << 35)
  /// Files that bypass the page cache can still be mapped into memory.
  static let mmapWithDirectIO = KernelFeatures(rawValue: 1 << 36)
}

/// The answer to the kernel's first message, `struct fuse_init_out`.
struct KernelAgreement: Equatable {
  /// Maximum size of a single read or write, which also limits the messages.
  static let transferByteCountMax = 1 << 20
  /// Maximum size of a message: the part before the contents has less than 4,096 bytes.
  static let messageByteCountMax = transferByteCountMax + 4096

  /// Does not include write-back caching. With it, a program would not get the errors of its writes, and the kernel
  /// would decide the sizes of files.
  static let wantedFeatures: KernelFeatures = [
    .asynchronousReads, .posixLocks, .truncatesAtOpen, .bigWrites, .flockLocks, .invalidatesStalePages,
    .readdirPlus, .automaticReaddirPlus, .parallelDirectoryOperations, .requestPageLimit, .filesystemClearsSetID,
    .extendedInitMessage,
    .mmapWithDirectIO,
  ]

  let minor: UInt32
  let features: KernelFeatures
  let pageCountMax: UInt16

  /// Nil if the kernel is too old: before version 7.31, of Linux 5.4.
  init?(_ offer: KernelOffer, pageByteCount: Int) {
    guard offer.major > 7 || offer.major == 7 && offer.minor >= 31 else { return nil }
    // A kernel with a newer major version then sends its first message again, with major version 7.
    self.minor = offer.major == 7 ? Swift.min(offer.minor, 44) : 44
    self.features = offer.features.intersection(Self.wantedFeatures)
    self.pageCountMax = UInt16(clamping: Self.transferByteCountMax / Swift.max(pageByteCount, 1))
  }

  func encode(into bytes: inout [UInt8]) {
    bytes.append(native: UInt32(7))
    bytes.append(native: self.minor)
    bytes.append(native: UInt32(Self.transferByteCountMax))
    bytes.append(native: UInt32(truncatingIfNeeded: self.features.rawValue))
    // The maximum number of background requests, such as read-ahead, and the number at which they are held back.
    bytes.append(native: UInt16(64))
    bytes.append(native: UInt16(48))
    bytes.append(native: UInt32(Self.transferByteCountMax))
    // The resolution of times: one nanosecond.
    bytes.append(native: UInt32(1))
    bytes.append(native: self.pageCountMax)
    bytes.appendZeros(2)
    bytes.append(native: UInt32(truncatingIfNeeded: self.features.rawValue >> 32))
    bytes.appendZeros(28)
  }
}
