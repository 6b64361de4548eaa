// SPDX-License-Identifier: Apache-2.0

internal import FUSE
private import Glibc

/// The threads whose `open` the kernel may be repeating.
///
/// After ESTALE, the kernel looks up the whole path again and repeats the call. The program gets a second ESTALE.
struct OpenRetries: Sendable {
  private static let countMax: Int = 1_024

  /// Oldest first.
  private var threads: [UInt32] = []

  /// Whether the kernel would repeat the call after ESTALE. False for thread 0, which stands for all unknown threads.
  func canRetry(_ thread: UInt32) -> Bool { thread != 0 && !self.threads.contains(thread) }

  mutating func record(_ reply: FUSEReply, to thread: UInt32) {
    switch reply {
    case .failed(ESTALE) where self.canRetry(thread):
      self.threads = self.threads.suffix(Self.countMax - 1) + [thread]
    case .opened, .created, .failed(ENOENT), .failed(EACCES): self.threads.removeAll { $0 == thread }
    default: break
    }
  }
}
