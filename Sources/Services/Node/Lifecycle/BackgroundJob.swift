// SPDX-License-Identifier: Apache-2.0

internal import ServiceLifecycle

/// A service that runs `body` until the shutdown cancels it, and then runs `end`.
struct BackgroundJob: ServiceLifecycle.Service {
  let name: String
  let body: @Sendable () async -> Void
  var end: @Sendable () async -> Void = {}

  func run() async throws {
    await cancelWhenGracefulShutdown { await self.body() }
    await self.end()
  }
}
