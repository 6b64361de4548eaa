// SPDX-License-Identifier: Apache-2.0

private import struct Synchronization.Atomic

/// The peer's `SETTINGS_MAX_CONCURRENT_STREAMS`, for any thread.
final class PeerStreamLimit: Sendable {
  /// nghttp2 assumes the same until the peer's settings arrive.
  private let limit: Atomic<Int> = Atomic(100)

  var value: Int {
    get { self.limit.load(ordering: .relaxed) }
    set { self.limit.store(newValue, ordering: .relaxed) }
  }
}
