// SPDX-License-Identifier: Apache-2.0

import EmbeddedClusters
import TestSupport
import Testing
import Transport
import Trust

@testable import Node

@Suite("The address that a process publishes")
struct PublishedAddressTests {
  private func published(
    described: String, advertised: [String], listen: String? = nil, advertise: [String]? = nil,
    listening: [String], edit: (inout StoredNodeState) -> Void = { _ in }
  ) throws -> [String] {
    let scratch = try Scratch()
    let directory = NodeDirectory(scratch.path)
    var storedState = StoredNodeState(listen: described, advertise: advertised)
    edit(&storedState)
    storedState.pairAddresses()
    try storedState.write(to: directory.stateFile)
    var flags: NodeConfiguration.Flags = [:]
    if let listen { flags["listen"] = listen }
    if let advertise { flags["advertise"] = advertise.joined(separator: ",") }
    let configuration = try NodeConfiguration(flags: flags, environment: [:], file: nil, directory: directory)
    return try AddressPublisher.addressesToPublish(
      configuration, storedState, listening: listening.map { try NetworkAddress(parsing: $0) }
    ).map(\.description)
  }

  @Test("By default, the description's address is published")
  func described() throws {
    let addresses = try self.published(
      described: "0.0.0.0:7001", advertised: ["a.example.org:7001", "b.example.org:7001"],
      listening: ["0.0.0.0:7001"])
    #expect(addresses == ["a.example.org:7001", "b.example.org:7001"])
  }

  @Test("If only the listening address is set, that one is published")
  func moved() throws {
    let addresses = try self.published(
      described: "127.0.0.1:7001", advertised: ["127.0.0.1:7001"], listen: "127.0.0.2:0", listening: ["127.0.0.2:7002"])
    #expect(addresses == ["127.0.0.2:7002"])
  }

  @Test(
    "After an edit of 'listen' in node.json, the published address follows if it named the former socket",
    arguments: [
      ("127.0.0.1:7001", "127.0.0.1:7001", "127.0.0.2:7002", "127.0.0.2:7002"),
      ("0.0.0.0:7001", "127.0.0.5:7001", "0.0.0.0:7002", "127.0.0.5:7002"),
      ("127.0.0.1:7001", "127.0.0.1:7009", "127.0.0.1:7002", "127.0.0.1:7009"),
      ("0.0.0.0:7001", "router.example.org:7001", "0.0.0.0:7002", "router.example.org:7001"),
    ])
  func edited(former: String, advertised: String, listen: String, expected: String) throws {
    let addresses = try self.published(described: former, advertised: [advertised], listening: [listen]) {
      $0.listen = listen
    }
    #expect(addresses == [expected])
  }

  @Test("An address that was edited together with 'listen' is published as it is")
  func bothEdited() throws {
    let addresses = try self.published(
      described: "0.0.0.0:7001", advertised: ["127.0.0.1:7001"], listening: ["0.0.0.0:7002"]
    ) { ($0.listen, $0.advertise) = ("0.0.0.0:7002", ["127.0.0.5:7001"]) }
    #expect(addresses == ["127.0.0.5:7001"])
  }

  @Test("The setting for the published address has priority")
  func setting() throws {
    let addresses = try self.published(
      described: "127.0.0.1:7001", advertised: ["127.0.0.1:7001"], listen: "127.0.0.2:0",
      advertise: ["nas.example.org:443"], listening: ["127.0.0.2:7002"])
    #expect(addresses == ["nas.example.org:443"])
  }

  @Test("An explicitly described address stays, even if the process listens elsewhere")
  func namedForOthers() throws {
    let addresses = try self.published(
      described: "127.0.0.1:7001", advertised: ["nas.example.org:443"], listen: "127.0.0.2:7002",
      listening: ["127.0.0.2:7002"])
    #expect(addresses == ["nas.example.org:443"])
  }

  @Test("A process that listens on all addresses publishes the machine's name")
  func anyAddress() throws {
    let addresses = try self.published(
      described: "127.0.0.1:7001", advertised: ["127.0.0.1:7001"], listen: "0.0.0.0:0", listening: ["0.0.0.0:7002"])
    #expect(addresses.count == 1)
    #expect(addresses.first?.hasSuffix(":7002") == true)
    #expect(addresses.first != "0.0.0.0:7002")
  }
}

@Suite("A process that publishes another address than it listens on", .timeLimit(.minutes(15)), .timed)
struct AdvertisedAddressCheckTests {
  @Test("The log warns if the published address does not reach the process")
  func unreachable() async throws {
    // Nothing listens on the first port of this machine's loopback interface.
    try await EmbeddedCluster.with(settings: ["BLOCKTREE_ADVERTISE": "127.0.0.1:1"]) { cluster in
      try await eventually { cluster.logText(of: 0).contains("cannot reach itself at its published address") }
    }
  }
}
