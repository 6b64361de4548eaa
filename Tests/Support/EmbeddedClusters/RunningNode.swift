// SPDX-License-Identifier: Apache-2.0

import Node

/// One run of a member of an ``EmbeddedCluster``.
protocol RunningNode: Sendable {
  var directory: NodeDirectory { get }
  var logText: String { get }

  /// Waits until the node serves. Call this only once.
  func waitUntilReady() async throws
  /// Stops the node as SIGTERM does. Throws if it ends with an error.
  func stop() async throws
}
