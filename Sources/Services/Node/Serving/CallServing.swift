// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Logging
internal import ServiceLifecycle
internal import Transport
internal import Trust

/// Answers calls until it is told to stop. Then it refuses new ones, and lets running ones finish.
struct CallServing: ServiceLifecycle.Service {
  let server: GRPCServer<NodeServerTransport>
  let transport: NodeServerTransport
  let health: HealthState
  let listen: ListenAddress
  /// The path of this process.
  let process: DomainPath
  let logger: Logger
  let whenReady: @Sendable ([NetworkAddress]) -> Void

  func run() async throws {
    try await withGracefulShutdownHandler {
      try await self.serveUntilStopped()
    } onGracefulShutdown: {
      self.stop()
    }
    self.logger.info("stopped")
  }

  /// Refuses new calls from now on. May be called at any time, even before ``serveUntilStopped()``.
  func stop() {
    self.logger.info("stopping")
    self.health.end()
    self.server.beginGracefulShutdown()
    // A server that has not started does not stop its transport.
    self.transport.beginGracefulShutdown()
  }

  func serveUntilStopped() async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { try await self.serve() }
      group.addTask {
        // The addresses stay unknown if the server was stopped, or could not start. The other task reports that
        // failure.
        guard let addresses = try? await self.transport.listeningAddresses else { return }
        self.health.set(isServing: true)
        self.logger.info(
          "serving",
          metadata: [
            "address": "\(addresses.map(\.description).joined(separator: " "))", "process": "\(self.process.path)",
            "tls.name": "\(self.process.dnsName)",
          ])
        self.whenReady(addresses)
      }
      try await group.waitForAll()
    }
  }

  private func serve() async throws {
    do {
      try await self.server.serve()
    } catch let error as RuntimeError {
      // A server that was stopped before it had started has not failed.
      if error.code == .serverIsStopped { return }
      throw NodeError.cannotListen("\(self.listen)", why: ReadableErrorText.of(error))
    }
  }
}
