// SPDX-License-Identifier: Apache-2.0

internal import Actors
package import BlocktreeSchema
internal import Foundation
internal import Support
internal import SwiftProtobuf
internal import Transport
package import Trust

/// Finds the programs that host services, by asking the processes that they may be attached to. Caches nothing.
package struct HostDirectory: Sendable {
  let process: TreePath
  let hub: MessageHub
  private let exposed: @Sendable () -> [ExposedServers.Entry]
  let peers: any RelayPeers

  /// - Parameters:
  ///   - process: the path of this process.
  ///   - exposed: returns the gRPC servers that programs expose at this process.
  package init(
    process: TreePath, hub: MessageHub, exposed: @escaping @Sendable () -> [ExposedServers.Entry], peers: any RelayPeers
  ) {
    self.process = process
    self.hub = hub
    self.exposed = exposed
    self.peers = peers
  }

  /// Lists the programs at this process.
  ///
  /// - Parameter service: nil for all services.
  func localHosts(of service: Service?, withServers: Bool) -> Blocktree_V1_ListHostsResponse {
    func host(_ service: Service, _ actor: ActorAddress?) -> Blocktree_V1_ServiceHost {
      .with {
        $0.service = service.name
        $0.kind = actor == nil ? .grpc : .messages
        $0.process = self.process.description
        $0.actor = actor?.description ?? ""
      }
    }
    let names = service.map { [$0] } ?? self.hub.services
    let programs = names.flatMap { name in self.hub.programs(hosting: name).map { host(name, $0.address) } }
    let servers: [ExposedServers.Entry] = self.exposed().filter { service == nil || $0.service == service }
    var answer: Blocktree_V1_ListHostsResponse = .init()
    answer.hosts = programs + Set(servers.filter(\.takesCalls).map(\.service)).map { host($0, nil) }
    if withServers { answer.exposedServers = servers.map(self.message) }
    var list = HostList()
    list.add(answer, of: self.process)
    return list.response
  }

  private func message(_ server: ExposedServers.Entry) -> Blocktree_V1_ExposedServer {
    .with {
      $0.service = server.service.name
      $0.process = self.process.description
      $0.principal = server.host.description
      $0.health = server.health?.rawValue ?? ""
    }
  }

  /// Lists the programs at some processes, which are all asked at once.
  ///
  /// - Parameter isEnough: whether the other answers are not needed once this host is found.
  package func hosts(
    of service: Service?, at processes: [KnownProcess], withServers: Bool = false,
    within timeout: Duration = MessageLimits.peerTimeout,
    until isEnough: (Blocktree_V1_ServiceHost) -> Bool = { _ in false }
  ) async -> Blocktree_V1_ListHostsResponse {
    await withTaskGroup(of: (TreePath, Blocktree_V1_ListHostsResponse?).self) { group in
      // Programs attach only to nodes with keys.
      for process in processes where process.hosts(.filesystem) {
        group.addTask {
          (process.path, await self.ask(process, for: service, withServers: withServers, within: timeout))
        }
      }
      defer { group.cancelAll() }
      var list = HostList()
      for await (process, answer) in group {
        list.add(answer, of: process)
        if answer?.hosts.contains(where: isEnough) ?? false { break }
      }
      return list.response
    }
  }

  /// Nil if the process does not answer, or names hosts that cannot be its own.
  private func ask(
    _ process: KnownProcess, for service: Service?, withServers: Bool, within timeout: Duration
  ) async -> Blocktree_V1_ListHostsResponse? {
    if process.path == self.process { return self.localHosts(of: service, withServers: withServers) }
    let request = Blocktree_V1_ListHostsRequest.with {
      $0.scope = (process.path.parent ?? .root).description
      $0.service = service?.name ?? ""
      $0.isLocal = true
      $0.withExposedServers = withServers
    }
    let answer = try? await withTimeout(timeout) { try await self.peers.listHosts(request, at: process) }
    func isCredible(_ serviceName: String, at path: String) -> Bool {
      guard let name = try? Service(serviceName), !Service.all.contains(name) else { return false }
      return (service == nil || name == service) && (try? TreePath(parsing: path)) == process.path
    }
    guard let answer, answer.exposedServers.allSatisfy({ isCredible($0.service, at: $0.process) }) else { return nil }
    let hasCredibleHosts: Bool = answer.hosts.allSatisfy { host in
      isCredible(host.service, at: host.process)
        && (host.kind != .messages || (try? ActorAddress(parsing: host.actor))?.processPath == host.process)
    }
    return hasCredibleHosts ? answer : nil
  }
}

/// Joins the answers of processes, up to the size limit of a list.
private struct HostList {
  /// At least the bytes of an entry's tags and lengths.
  private static let entryOverheadByteCount: Int = 24

  private var hosts: [Blocktree_V1_ServiceHost] = []
  private var servers: [Blocktree_V1_ExposedServer] = []
  private var unlisted: Set<TreePath> = []
  private var byteCount: Int = 0

  mutating func add(_ answer: Blocktree_V1_ListHostsResponse?, of process: TreePath) {
    if answer?.unlistedProcesses.isEmpty != true { self.unlisted.insert(process) }
    for host in answer?.hosts ?? [] {
      guard self.reserve([host.service, host.process, host.actor], host.unknownFields, of: process) else { return }
      self.hosts.append(host)
    }
    for server in answer?.exposedServers ?? [] {
      let texts: [String] = [server.service, server.process, server.principal, server.health]
      guard self.reserve(texts, server.unknownFields, of: process) else { return }
      self.servers.append(server)
    }
  }

  /// Counts the bytes of an entry. If they do not fit, marks the process as unlisted and returns false.
  private mutating func reserve(_ texts: [String], _ unknown: UnknownStorage, of process: TreePath) -> Bool {
    self.byteCount += texts.reduce(unknown.data.count + Self.entryOverheadByteCount) { $0 + $1.utf8.count }
    if self.byteCount <= MessageLimits.hostListByteCountMax { return true }
    self.unlisted.insert(process)
    return false
  }

  var response: Blocktree_V1_ListHostsResponse {
    .with {
      $0.hosts = self.hosts.sorted { ($0.service, $0.process, $0.actor) < ($1.service, $1.process, $1.actor) }
      $0.exposedServers = self.servers.sorted {
        ($0.service, $0.process, $0.principal, $0.health) < ($1.service, $1.process, $1.principal, $1.health)
      }
      $0.unlistedProcesses = self.unlisted.sorted().map(\.description)
    }
  }
}
