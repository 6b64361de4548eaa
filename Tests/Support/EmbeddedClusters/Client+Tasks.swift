// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
import DaemonClusters
import TestSupport
import Testing

extension Client {
  /// Waits until a background task has finished.
  package func waitForEnd(of task: BackgroundTask) async throws {
    try await eventually("the \(task.kind) of \(task.path) finishes") {
      try await retryingOutages("the task is listed") { try await self.task(task) }?.state == .finished
    }
  }
}
