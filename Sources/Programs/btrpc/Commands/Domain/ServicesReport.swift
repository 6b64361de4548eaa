// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Trees

/// The output of `btrpc services`.
struct ServicesReport: Encodable {
  struct Host: Encodable {
    let service: String
    let kind: String
    let process: String
    let actor: String?
  }

  /// An exposed server at one node. Its health is nil if it is unknown.
  struct Server: Encodable {
    let service: String
    let process: String
    let principal: String
    let health: String?
  }

  let hosts: [Host]
  let servers: [Server]
  let unlistedProcesses: [String]

  init(_ list: Blocktree_V1_ListHostsResponse) {
    self.hosts = list.hosts.map(ServiceHost.init).map {
      Host(service: $0.service, kind: $0.kind.rawValue, process: $0.process, actor: $0.actor.isEmpty ? nil : $0.actor)
    }
    self.servers = list.exposedServers.map {
      Server(
        service: $0.service, process: $0.process, principal: $0.principal, health: $0.health.isEmpty ? nil : $0.health)
    }
    self.unlistedProcesses = list.unlistedProcesses
  }

  /// The table. Only exposed servers have a health.
  var lines: [String] {
    let grpc: String = ServiceHost.Kind.grpc.rawValue
    var rows: [[String]] = self.servers.map { [$0.service, grpc, $0.process, $0.principal, $0.health ?? "?"] }
    rows += self.hosts.filter { $0.kind != grpc }.map { [$0.service, $0.kind, $0.process, $0.actor ?? "-"] }
    guard !rows.isEmpty else { return [] }
    rows.sort { ($0[0], $0[2]) < ($1[0], $1[2]) }
    let header: [String] = ["Service", "Kind", "Node", "Program"] + (self.servers.isEmpty ? [] : ["Health"])
    return Format.table([header] + rows.map { $0.map(Terminal.escaped) })
  }
}
