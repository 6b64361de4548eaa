// SPDX-License-Identifier: Apache-2.0

internal import struct Synchronization.Atomic

/// Admits one call at a time. Further calls are refused instead of waiting.
final class OneAtATime: Sendable {
  private let isEntered: Atomic<Bool> = Atomic(false)

  func tryEnter() -> Bool { !self.isEntered.exchange(true, ordering: .acquiring) }

  func leave() { self.isEntered.store(false, ordering: .releasing) }
}
