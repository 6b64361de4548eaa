// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Synchronization

extension CommandOutput {
  /// Warns on standard error that the output for a path may be stale.
  static func noteStale(_ path: String) {
    self.flushQuietly()
    self.printError(
      Terminal.escaped("btrpc: \(path): this may be stale, as the parent cluster cannot be reached"))
  }
}

/// A flag that any thread can set, and that is never reset.
final class LatchingFlag: Sendable {
  private let value = Atomic(false)

  var isSet: Bool { self.value.load(ordering: .acquiring) }

  func set() { self.value.store(true, ordering: .releasing) }
}
