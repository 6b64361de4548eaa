// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Transport

/// A local address at which unchanged gRPC clients reach an exposed server, as the client's principal.
package struct ServicePort: Sendable {
  package enum Event: Hashable, Sendable {
    /// A process of the scope has answered for the first time.
    case listening(address: String)
    /// No process takes calls. Comes again if the cause changes.
    case waiting(BlocktreeError)
    /// Calls pass again.
    case available
  }

  /// How long running calls may continue after the request to stop.
  package var gracePeriod: Duration = .seconds(5)

  private let address: LocalAddress

  /// Nil unless the address is that of a Unix socket or a loopback port.
  package init?(at address: String) {
    guard let parsed = LocalAddress(parsing: address) else { return nil }
    self.address = parsed
  }

  package var isOpenToAllUsers: Bool { if case .loopback = self.address { true } else { false } }

  /// Passes calls on until `stop` returns, and then lets the running ones finish. Cancellation ends them at once.
  ///
  /// - Throws: ``PortForwarder/CannotListen``; ``BlocktreeError`` if the domain's first answer refuses the caller or
  ///   the scope; the errors of `report`.
  package func run(
    to service: String, scope: String, _ client: Client, until stop: @escaping @Sendable () async -> Void,
    report: @escaping @Sendable (Event) throws -> Void
  ) async throws {
    let route: ServiceRoute = try ServiceRoute(to: service, in: scope, client)
    try await route.run { outcomes in
      let listener: LocalListener
      do { listener = try await LocalListener(self.address, on: client.eventLoop, serve: route.entrance.serve) } catch {
        throw PortForwarder.CannotListen(reason: ReadableErrorText.of(error))
      }
      do {
        try await race({ await stop() }, against: { try await Self.follow(outcomes, at: listener.address, report) })
        try Task.checkCancellation()
      } catch {
        await listener.close(within: .zero)
        throw error
      }
      await listener.close(within: self.gracePeriod)
    }
  }

  private static func follow(
    _ outcomes: AsyncStream<BlocktreeError?>, at address: LocalAddress, _ report: (Event) throws -> Void
  ) async throws {
    var hasAnswer: Bool = false
    var reported: ServiceOutage.Cause?
    for await failure in outcomes {
      let cause: ServiceOutage.Cause? = failure.map(ServiceOutage.Cause.init)
      if !hasAnswer, cause?.isAnswer ?? true {
        if let failure, cause == .refused { throw failure }
        hasAnswer = true
        try report(.listening(address: address.description))
      }
      // A busy service can be full many times a second.
      guard cause != .full, cause != reported else { continue }
      reported = cause
      try report(failure.map(Event.waiting) ?? .available)
    }
  }
}
