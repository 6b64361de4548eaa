// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import ServiceLifecycle
internal import Support
internal import Trust

/// Ends a process without a store once the ``DuplicateProcessWatch`` of its copy has found it.
struct DuplicateProcessStop: ServiceLifecycle.Service {
  let own: TreePath
  let run: ProcessRun

  func run() async throws {
    await cancelWhenGracefulShutdown {
      await Worker("waiting for a duplicate", every: .seconds(1)).run { $0.isLast = self.run.mustStopAsDuplicate }
    }
    if self.run.mustStopAsDuplicate { throw NodeError.runsTwice(self.own, at: nil) }
  }
}
