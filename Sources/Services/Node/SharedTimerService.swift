// SPDX-License-Identifier: Apache-2.0

internal import ServiceLifecycle
internal import Transport

/// Runs the shared timer of all services that check something periodically.
struct SharedTimerService: ServiceLifecycle.Service {
  func run() async throws { await cancelWhenGracefulShutdown { await ProcessWideTimer.run() } }
}
