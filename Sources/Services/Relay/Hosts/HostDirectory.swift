// SPDX-License-Identifier: Apache-2.0

internal import Actors
package import BlocktreeSchema
internal import Foundation
internal import Support
internal import SwiftProtobuf
package import Trust

/// Finds the programs that host services, by asking the processes that they may be attached to. Caches nothing.
package struct HostDirectory: Sendable {
  let process: TreePath
  let hub: MessageHub
  private let exposed: @Sendable () -> Set<Service>
  let peers: any RelayPeers

  /// - Parameters:
  ///   - process: the path of this process.
  ///   - exposed: returns the gRPC services that programs expose at this process.
  package init(
    process: TreePath, hub: MessageHub, exposed: @escaping @Sendable () -> Set<Service>, peers: any RelayPeers
  ) {
    self.process = process
    self.hub = hub
    self.exposed = exposed
    self.peers = peers
  }

  /// Lists the programs at this process.
  ///
  /// - Parameter service: nil for all services.
  func localHosts(of service: Service?) -> Blocktree_V1_ListHostsResponse {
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
    let servers = self.exposed().filter { service == nil || $0 == service }.map { host($0, nil) }
    var list = HostList()
    list.add(.with { $0.hosts = programs + servers }, of: self.process)
    return list.response
  }

  /// Lists the programs at some processes, which are all asked at once.
  ///
  /// - Parameter isEnough: whether the other answers are not needed once this host is found.
  package func hosts(
    of service: Service?, at processes: [KnownProcess], within timeout: Duration = MessageLimits.peerTimeout,
    until isEnough: (Blocktree_V1_ServiceHost) -> Bool = { _ in false }
  ) async -> Blocktree_V1_ListHostsResponse {
    await withTaskGroup(of: (TreePath, Blocktree_V1_ListHostsResponse?).self) { group in
      // Skip programs with credentials of their own: nothing attaches to them.
      for process in processes where process.hosts(.sector) || process.hosts(.filesystem) {
        group.addTask { (process.path, await self.ask(process, for: service, within: timeout)) }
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
    _ process: KnownProcess, for service: Service?, within timeout: Duration
  ) async -> Blocktree_V1_ListHostsResponse? {
    if process.path == self.process { return self.localHosts(of: service) }
    let request = Blocktree_V1_ListHostsRequest.with {
      $0.scope = (process.path.parent ?? .root).description
      $0.service = service?.name ?? ""
      $0.isLocal = true
    }
    let answer = try? await withTimeout(timeout) { try await self.peers.listHosts(request, at: process) }
    let isCredible = answer?.hosts.allSatisfy { host in
      guard let name = try? Service(host.service), !Service.all.contains(name) else { return false }
      return (service == nil || name == service) && (try? TreePath(parsing: host.process)) == process.path
        && (host.kind != .messages || (try? ActorAddress(parsing: host.actor))?.processPath == host.process)
    }
    return isCredible == true ? answer : nil
  }
}

/// Joins the answers of processes, up to the size limit of a list.
private struct HostList {
  /// At least the bytes of an entry's tags and lengths.
  private static let entryOverheadByteCount: Int = 24

  private var hosts: [Blocktree_V1_ServiceHost] = []
  private var unlisted: Set<TreePath> = []
  private var byteCount: Int = 0

  mutating func add(_ answer: Blocktree_V1_ListHostsResponse?, of process: TreePath) {
    if answer?.unlistedProcesses.isEmpty != true { self.unlisted.insert(process) }
    for host in answer?.hosts ?? [] {
      self.byteCount += host.service.utf8.count + host.process.utf8.count + host.actor.utf8.count
      self.byteCount += host.unknownFields.data.count + Self.entryOverheadByteCount
      guard self.byteCount <= MessageLimits.hostListByteCountMax else {
        self.unlisted.insert(process)
        return
      }
      self.hosts.append(host)
    }
  }

  var response: Blocktree_V1_ListHostsResponse {
    .with {
      $0.hosts = self.hosts.sorted { ($0.service, $0.process, $0.actor) < ($1.service, $1.process, $1.actor) }
      $0.unlistedProcesses = self.unlisted.sorted().map(\.description)
    }
  }
}
