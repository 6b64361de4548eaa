// SPDX-License-Identifier: Apache-2.0

/// The size that the kernel has for a file.
///
/// `sendfile`, `splice`, `copy_file_range`, page faults and `FIONREAD` use this size even if the attributes have
/// expired.
struct KernelFileSize: Sendable {
  /// The kernel has at least this size, even if it has ignored answers; see ``KernelAttributes``.
  private(set) var minimum: UInt64
  /// The kernel has at most this size, unless it has ignored the last answer.
  private(set) var expected: UInt64
  var shortReads: ShortReadGuard

  init(_ size: UInt64) {
    (self.minimum, self.expected) = (size, size)
    self.shortReads = ShortReadGuard(kernelSize: size)
  }

  mutating func recordAnswer(_ size: UInt64) {
    (self.minimum, self.expected) = (min(self.minimum, size), size)
    self.shortReads.recordAnswer(size: size)
  }

  /// Notes a read from a version of this size. The kernel may shorten the file if the read ends early.
  mutating func recordRead(ofSize size: UInt64) { self.minimum = min(self.minimum, size) }

  /// Notes a write or a notification, which the kernel never ignores.
  mutating func recordGrowth(to size: UInt64) {
    (self.minimum, self.expected) = (max(self.minimum, size), max(self.expected, size))
    self.shortReads.recordGrowth(to: size)
  }
}
