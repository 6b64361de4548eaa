// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Discovery
internal import Relay
internal import Routes
internal import Sectors
internal import Trust

/// The directory of this process, as its discovery knows it.
struct NodeMessageScope: MessageScope {
  let discovery: NodeDiscovery

  private var query: FindQuery { FindQuery(kind: .contained, service: nil, scope: self.cluster.home) }
  private var cluster: any AnsweringCluster { self.discovery.cluster }

  var isMember: Bool { self.discovery.roles != nil }

  func processes() async throws -> [KnownProcess] {
    guard case .found(let found) = try await self.cluster.answer(to: self.query) else {
      throw DiscoveryError.notServing
    }
    return found.processes
  }

  func mayForward(_ caller: VerifiedCredential) -> Bool {
    guard let roles = self.discovery.roles else { return false }
    return roles.isMember(caller) && roles.isClusterWideFilesystemService(caller)
  }

  func requireListPermission(_ caller: VerifiedCredential) async throws {
    // A process that cannot read directories still knows its operators.
    if (try? await self.discovery.operators.contains(caller)) == true { return }
    _ = try await self.discovery.responder.find(self.query, by: .credential(caller))
  }
}

extension HostedServiceSearch {
  init(_ cluster: any OwnCluster, _ directory: HostDirectory) {
    self.init(cluster) { service, processes in
      let list = await directory.hosts(of: service, at: processes)
      return (Set(list.hosts.compactMap { try? TreePath(parsing: $0.process) }), list.unlistedProcesses.isEmpty)
    }
  }
}
