// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Discovery
import GRPCCore
import NIOPosix
import Relay
import Routes
import Sectors
import SwiftProtobuf
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem
@testable import Node
@testable import Transport

@Suite("The services' tables of calls", .timeLimit(.minutes(5)))
struct CallTableTests {
  private func withTables(_ body: ([String: any CallTable]) async throws -> Void) async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let parts = try await FilesystemParts(
          sectors: group, identity: domain.process.credential, keys: domain.process.keys, pool: domain.pool, now: { 1 })
        let hub = MessageHub(process: domain.process.credential.path)
        let security = try TransportSecurity(root: domain.root, identity: nil)
        let pool = ConnectionPool(Dialer(security, group: .singletonMultiThreadedEventLoopGroup))
        let routes = ProcessFinder(
          cluster: MemberCluster(group),
          caller: PooledDiscoveryClient(pool, FindDisclosure(directory: .root, isGateway: false)) { _, _ in },
          now: { RouteTime(nanoseconds: 1) })
        let files = FilesystemServiceHandler(
          parts, OpenFiles(parts, in: hub.runtime), introduction: .init(rootCertificate: [], startFrom: { [] }))
        try await body([
          "FilesystemService": OperationTable.files(files), "WebLinkService": OperationTable.webLinks(files),
          "SectorService": SectorServiceHandler(group),
          "DiscoveryService": DiscoveryServiceHandler(
            DiscoveryResponder(cluster: MemberCluster(group), filesystem: parts, routes: routes), routes: routes),
          "RelayService": MessageRelayServiceHandler(hub, .init(confirms: { _ in true }, mayHost: { _, _ in true })),
        ])
        await hub.end()
      }
    }
  }

  private func methods(of service: String) throws -> [Google_Protobuf_MethodDescriptorProto] {
    try #require(SchemaDescriptors.fileSet.file.flatMap(\.service).first { $0.name == service }).method
  }

  @Test("A table has each call that takes one request, with the handler for its messages")
  func complete() async throws {
    try await self.withTables { tables in
      for (service, table) in tables {
        let methods = try self.methods(of: service).filter { !$0.clientStreaming }
        let listed = table.singleRequestMethods.map(\.descriptor.fullyQualifiedMethod)
        #expect(listed.sorted() == methods.map { "blocktree.v1.\(service)/\($0.name)" }.sorted())
        let unary = methods.filter { !$0.serverStreaming }
        for method in unary {
          let call = try #require(table.unaryCalls.first { $0.method.descriptor.method == method.name })
          #expect(".\(call.requestType.protoMessageName)" == method.inputType)
          #expect(".\(call.answerType.protoMessageName)" == method.outputType)
        }
        // A message names only the type of its request.
        #expect(Set(unary.map(\.inputType)).count == unary.count)
      }
    }
  }

  @Test("Each operation of a session counts as the call with the same request")
  func operations() async throws {
    let messages = SchemaDescriptors.fileSet.file.flatMap(\.messageType)
    let fields = try #require(messages.first { $0.name == "FilesystemOperation" }).field.filter(\.hasOneofIndex)
    try await self.withTables { tables in
      let files = try #require(tables["FilesystemService"] as? OperationTable)
      for field in fields {
        let call = try #require(try self.methods(of: "FilesystemService").first { $0.inputType == field.typeName })
        let operation = try Blocktree_V1_FilesystemOperation(textFormatString: "\(field.name) {}").operation
        let rows = files.sessionOperations.filter { row in operation.map(row.matches) == true }
        #expect(rows.map(\.method.method) == [call.name])
      }
      let streams = try self.methods(of: "FilesystemService").filter(\.clientStreaming).map(\.name)
      #expect(files.clientStreamingCalls.map(\.descriptor.method).sorted() == streams.sorted())
    }
  }

  @Test("Only streams that can last as long as their connection get no spans")
  func endless() {
    let names = Set(CallSpans.endlessMethods.compactMap { $0.split(separator: "/").last })
    #expect(names == ["Attach", "Deliver", "Expose", "HoldLeases", "HoldLock", "Invite", "Session", "Watch"])
  }
}
