// SPDX-License-Identifier: Apache-2.0

internal import ServiceLifecycle

/// Makes a service of a function that runs until it is cancelled, such as one with a `Worker`.
struct UntilShutdown: ServiceLifecycle.Service {
  private let body: @Sendable () async -> Void
  private let end: @Sendable () async -> Void

  /// - Parameter end: runs after `body`, and is not cancelled by the shutdown.
  init(_ body: @escaping @Sendable () async -> Void, end: @escaping @Sendable () async -> Void = {}) {
    (self.body, self.end) = (body, end)
  }

  func run() async throws {
    await cancelWhenGracefulShutdown { await self.body() }
    await self.end()
  }
}
