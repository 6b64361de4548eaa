// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import ServiceLifecycle
internal import Transport
internal import Trust

/// Checks once, after the start, whether the process can be reached at the addresses that it advertises.
///
/// It dials itself there. Some routers refuse such connections from inside, though they accept them from outside. So a
/// failure is only a reason to check the network.
struct AdvertisedAddressCheck: ServiceLifecycle.Service {
  let own: VerifiedCredential
  let pool: ConnectionPool
  let listeningTransport: NodeServerTransport
  /// The advertised addresses; nil when they will never be known.
  let advertisedAddresses: @Sendable () async -> [NetworkAddress]?
  let logger: Logger

  func run() async throws {
    await cancelWhenGracefulShutdown { await self.check() }
    try? await gracefulShutdown()
  }

  private func check() async {
    guard let listening = try? await self.listeningTransport.listeningAddresses,
      let advertised = await self.advertisedAddresses(),
      // If the process itself listens at one of these addresses, no check is needed.
      !advertised.isEmpty, Set(advertised).isDisjoint(with: listening)
    else { return }
    var reasons: [String] = []
    for address in advertised {
      do {
        let connection = try await self.pool.connection(to: address)
        connection.close()
        if connection.peer.path == self.own.path { return }
        reasons.append("\(connection.peer.path) answers at \(address)")
      } catch {
        if Task.isCancelled { return }
        reasons.append(ReadableErrorText.of(error))
      }
    }
    self.logger.warning(
      """
      this node cannot reach itself at its published address; if other machines cannot either, set 'advertise' to \
      an address that leads here
      """,
      metadata: [
        "advertise": "\(advertised.map(\.description).joined(separator: " "))",
        "listen": "\(listening.map(\.description).joined(separator: " "))", "why": "\(reasons.joined(separator: "; "))",
      ])
  }
}
