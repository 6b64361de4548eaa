// SPDX-License-Identifier: Apache-2.0

internal import Discovery
internal import Links
internal import Logging
internal import Support
internal import Transport
internal import Trust

/// Closes connections of principals whose credential file was removed or replaced for another key, or whose certificate
/// has expired. Their new connections are refused, at the handshake or with the first call.
///
/// For credential files that are stored here, the change is known at once. Those of other clusters are checked again
/// while their principal has a connection open, see `RevocationCheck`.
struct RevokedConnectionCleanup: Sendable {
  let connections: ServedConnections
  let reverseConnections: ReverseConnections
  let revocationCheck: RevocationCheck
  let logger: Logger

  func run() async {
    await Worker("closing revoked connections", every: .seconds(1)).run { _ in self.closeConnections() }
  }

  private func closeConnections() {
    let now = WallClock.date()
    let count =
      self.connections.closeConnections { identity in
        guard let credential = identity.caller.credential else { return false }
        return self.revocationCheck.isExpiredOrRevoked(credential, at: now)
      } + self.reverseConnections.closeConnections { self.revocationCheck.isExpiredOrRevoked($0, at: now) }
    if count > 0 { self.logger.info("closed connections of removed users and nodes", metadata: ["count": "\(count)"]) }
  }
}
