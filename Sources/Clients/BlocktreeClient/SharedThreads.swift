// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// The event loops and the threads for blocking calls that all clients in a process share.
package enum SharedThreads {
  /// The size limit of each pool. NIO's default is a thread for each processor, and each event loop takes three file
  /// descriptors, so a large machine would exceed the usual limit of 1,024.
  private static let countMax: Int = 8

  /// Limits both pools. A program calls this once, before it uses NIO. The library must not, because the pools belong
  /// to the application.
  package static func limit() {
    let count: Int = min(max(System.coreCount, 1), Self.countMax)
    NIOSingletons.groupLoopCountSuggestion = count
    NIOSingletons.blockingPoolThreadCountSuggestion = count
  }
}
