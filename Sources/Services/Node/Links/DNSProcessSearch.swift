// SPDX-License-Identifier: Apache-2.0

internal import Links
internal import Logging
internal import Resolver
internal import Support
internal import Transport
internal import Trust

/// Finds processes of the root directory by the domain's name in DNS, while no process above can be reached. Their
/// known addresses may all be outdated.
///
/// DNS is not trusted: a process is used only if it proves that it is in the domain's root directory.
struct DNSProcessSearch: Sendable {
  let name: DNSName
  let resolver: Resolver
  let outboundLinks: OutboundLinks
  let knownProcesses: KnownProcesses
  let pool: ConnectionPool
  let logger: Logger

  private static let connectionCheckInterval = Duration.seconds(5)
  private static let failurePause = Duration.seconds(60)
  /// The maximum number of addresses that are dialled.
  private static let addressCountMax = 16

  /// Searches when necessary, until the task is cancelled.
  func run() async {
    var (wasConnected, hasLogged): (Bool, Bool) = (true, false)
    await Worker("finding nodes by DNS", every: Self.connectionCheckInterval).run { round in
      let isConnected: Bool = self.outboundLinks.isConnectedToAncestor
      if isConnected { hasLogged = false }
      // Wait for a second round, because a connection that has just closed is dialled again at once.
      guard !exchange(&wasConnected, with: isConnected), !isConnected else { return }
      wasConnected = true
      do { if try await self.search() { return } } catch {
        // A site may be offline for long, which is not a failure of this node.
        if !Task.isCancelled, !exchange(&hasLogged, with: true) {
          self.logger.info("no node above answers, and none was found by DNS", metadata: ["error": "\(error)"])
        }
      }
      round.interval = Self.failurePause
    }
  }

  /// Searches once, and returns whether a process was found.
  private func search() async throws -> Bool {
    var random = SystemRandomNumberGenerator()
    let found: [NetworkAddress] = try await self.resolver.processAddresses(of: self.name, using: &random)
      .compactMap { try? NetworkAddress(host: $0.ipAddress, port: $0.port) }
    return await withTaskGroup(of: Bool.self) { group in
      for address in found.prefix(Self.addressCountMax) { group.addTask { await self.checkProcess(at: address) } }
      return await group.reduce(false) { $0 || $1 }
    }
  }

  private func checkProcess(at address: NetworkAddress) async -> Bool {
    guard let peer = try? await self.pool.connection(to: address, expecting: nil).peer, peer.kind == .process,
      peer.directory.isRoot
    else { return false }
    self.knownProcesses.setProcess(peer.path, at: address)
    self.logger.notice("found by DNS", metadata: ["process": "\(peer.path)", "address": "\(address)"])
    return true
  }
}
