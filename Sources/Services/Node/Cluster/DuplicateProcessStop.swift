// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import ServiceLifecycle
internal import Trust

/// Ends a process without a store once the ``DuplicateProcessWatch`` of its copy has found it.
struct DuplicateProcessStop: ServiceLifecycle.Service {
  let own: TreePath
  let run: ProcessRun

  private static let checkInterval = Duration.seconds(1)

  func run() async throws {
    try? await cancelWhenGracefulShutdown {
      while !self.run.mustStopAsDuplicate { try await Task.sleep(for: Self.checkInterval) }
    }
    if self.run.mustStopAsDuplicate { throw NodeError.runsTwice(self.own, at: nil) }
  }
}
