// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Filesystem
import Foundation
import GRPCCore
import GRPCProtobuf
import Inodes
import Logging
import SectorStore
import Sectors
import Support
import SwiftProtobuf
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import Node

@Suite("Publishing the addresses of a member", .timeLimit(.minutes(15)))
struct AddressPublisherTests {
  /// The only call of the discovery service that the publisher needs.
  private struct CredentialReader: RegistrableRPCService {
    let cluster: SectorCluster

    func registerMethods<Transport: ServerTransport>(with router: inout RPCRouter<Transport>) {
      typealias Method = Blocktree_V1_DiscoveryService.Method.ReadCredential
      router.registerHandler(
        forMethod: Method.descriptor, deserializer: ProtobufDeserializer<Method.Input>(),
        serializer: ProtobufSerializer<Method.Output>()
      ) { stream, _ in
        let request = try await ServerRequest(stream: stream)
        let entry = try #require(self.cluster.credentials.entry(try TreePath(parsing: request.message.path)))
        var response = Method.Output()
        response.credential.credential = .init(entry.credential.bytes)
        response.credential.fileID = entry.fileID.message
        return StreamingServerResponse(single: ServerResponse(message: response))
      }
    }
  }

  /// By default, the publisher cannot reach other members.
  private func publisher(
    _ process: TestPrincipal, memberOf cluster: SectorCluster,
    others: @escaping AddressPublisher.Remote = { () async throws(SectorError) -> RemoteVolume in
      throw .unreachable(.root)
    }
  ) -> AddressPublisher {
    AddressPublisher(
      identity: process.credential, key: process.key, storingCluster: .own(cluster, others: others),
      addresses: { nil }, jobs: JobMonitor(), logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
  }

  /// A cluster in which the calling process has published an address.
  private func cluster(withPublished address: NetworkAddress) async throws -> VolumeCluster {
    let cluster = try await VolumeCluster()
    try await self.publisher(cluster.caller, memberOf: cluster.group).publish([address])
    try #require(try cluster.group.members.addresses(of: cluster.caller.path) == [address])
    return cluster
  }

  @Test("A member that returns to its first address publishes it, although its stale copy still has that address")
  func staleCopy() async throws {
    let (first, second) = (try NetworkAddress(parsing: "127.0.0.1:7001"), try NetworkAddress(parsing: "127.0.0.1:7002"))
    let stale = try await self.cluster(withPublished: first)
    let current = try await self.cluster(withPublished: second)
    // Like a member that its leader cannot reach, this one cannot confirm reads any more.
    try await stale.group.store.close()
    try await current.serve(alongside: [CredentialReader(cluster: try current.group)]) { process in
      try await current.withVolumes { _ in
        [process]
      } _: { volumes, pool in
        // Connect in advance, because that can take long on a busy machine.
        _ = try await pool.connection(to: #require(process.addresses.first), expecting: process.path)
        let volume = try await volumes.volume(.root, serving: .root, .rootDirectory)
        let remote = try #require(volume as? RemoteVolume)
        let publisher = self.publisher(current.caller, memberOf: try stale.group, others: { remote })
        try await publisher.publish([first])
      }
    }
    #expect(try current.group.members.addresses(of: current.caller.path) == [first])
  }

  @Test("A member trusts its own copy only while it can confirm that the copy is current")
  func confirmation() async throws {
    let address = try NetworkAddress(parsing: "127.0.0.1:7001")
    let cluster = try await self.cluster(withPublished: address)
    let publisher = self.publisher(cluster.caller, memberOf: try cluster.group)
    try await publisher.publish([address])
    try await cluster.group.store.close()
    await #expect(throws: SectorError.unreachable(.root)) { try await publisher.publish([address]) }
  }
}
