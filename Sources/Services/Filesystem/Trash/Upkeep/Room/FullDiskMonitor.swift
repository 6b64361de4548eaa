// SPDX-License-Identifier: Apache-2.0

internal import SectorStore
internal import Sectors
internal import Support

internal import struct Synchronization.Atomic

/// Tracks the changes that the leader's disk has refused, and whether deleting files frees space on it.
final class FullDiskMonitor: Sendable {
  private let handledRefusalCount: Atomic<Int> = Atomic(0)
  /// Set when deleting has freed nothing. Applies until less space is in use, or until the expiry.
  private let pause: Mutex<(usedByteCount: UInt64, expiry: ContinuousClock.Instant)?> = Mutex(nil)

  private static let pauseDuration: Duration = .seconds(600)
  private static let pollInterval: Duration = .milliseconds(20)

  /// Whether the disk has refused changes that did not come from this filesystem service.
  func hasUnhandledRefusals(of member: SectorCluster) -> Bool {
    member.store.spaceRefusalCount != self.handledRefusalCount.load(ordering: .relaxed)
  }

  func noteRefusalsHandled(of member: SectorCluster) {
    self.handledRefusalCount.store(member.store.spaceRefusalCount, ordering: .relaxed)
  }

  /// Whether deleting files can be expected to free space. A snapshot holds the files that existed when it began.
  func canFreeSpace(of member: SectorCluster) -> Bool {
    if member.store.hasOpenSnapshot { return false }
    guard let pause = self.pause.withLock({ $0 }) else { return true }
    guard pause.expiry <= .now || member.status().usedBytes < pause.usedByteCount else { return false }
    self.pause.withLock { $0 = nil }
    return true
  }

  /// Waits until less space is in use than before some deletions. Pauses further deletions if that does not happen.
  ///
  /// - Parameter timeout: how long to wait for the store, which frees a large file in the background.
  func confirmFreedSpace(of member: SectorCluster, usedBefore: UInt64, timeout: Duration = .seconds(3)) async {
    let deadline: ContinuousClock.Instant = .now + timeout
    while case let used = member.status().usedBytes, used >= usedBefore {
      // Other changes may have taken the space. If so, the next removal of a file ends the pause.
      if .now >= deadline { return self.pause.withLock { $0 = (used, .now + Self.pauseDuration) } }
      guard (try? await Task.sleep(for: Self.pollInterval)) != nil else { return }
    }
  }
}
