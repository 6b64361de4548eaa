// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import ServiceLifecycle

/// Runs the background tasks of the cluster, while this process leads it.
struct BackgroundTaskService: ServiceLifecycle.Service {
  let filesystem: FilesystemParts

  func run() async throws {
    await cancelWhenGracefulShutdown { await self.filesystem.taskRunner.runTasks() }
  }
}
