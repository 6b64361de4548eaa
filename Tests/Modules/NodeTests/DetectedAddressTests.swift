// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import Trust

@testable import Node
@testable import Transport

@Suite("A detected address follows the machine")
struct DetectedAddressTests {
  /// Takes words `interface=host`. `eth0` and `wlan0` have default routes, and hosts that end in `bad` are temporary.
  private func network(_ text: String) -> MachineNetwork {
    MachineNetwork(
      addresses: text.split(separator: " ").map { word in
        let parts = word.split(separator: "=").map(String.init)
        return .init(
          host: parts[1], interface: parts[0], defaultRouteMetric: ["eth0": 100, "wlan0": 600][parts[0]],
          isLasting: !word.hasSuffix("bad"))
      })
  }

  @Test(
    "Only a lost address is replaced, by the most similar one",
    arguments: [
      ("wlan0=10.0.0.2", "eth0=10.0.0.3 wlan0=10.0.0.4 wlan0=10.0.0.2", "10.0.0.2"),
      ("wlan0=10.0.0.2", "eth0=10.0.0.3 wlan0=10.0.0.4", "10.0.0.4"),
      ("eth0=10.0.0.2", "docker0=10.0.0.1 wlan0=192.168.1.4", "192.168.1.4"),
      ("eth0=10.0.0.2", "lo=127.0.0.1 eth0=fd00::2", "10.0.0.2"),
      ("wg0=10.9.0.2", "eth0=10.0.0.3", "10.9.0.2"),
      ("wg0=10.9.0.2", "eth0=10.0.0.3 wg0=10.8.0.2", "10.8.0.2"),
      ("eth0=2001:db8:1::2", "eth0=10.0.0.3 eth0=fd00::2 eth0=2001:db8:1::bad eth0=2001:db8:2::2", "2001:db8:2::2"),
      ("eth0=fd00::bad eth0=fd00::2", "", "fd00::2"),
    ])
  func following(before: String, after: String, expected: String) {
    let former = self.network(before)
    let detected = DetectedAddress(connectedFrom: former.addresses[0].host, in: former, allowsIPv6: true)
    #expect(detected.following(self.network(after), allowsIPv6: true).host == expected)
  }

  @Test(
    "A gap does not leave the process at a lesser address",
    arguments: [
      ("eth0=2001:db8:1::2", "eth0=fd00::2", "2001:db8:2::2"), ("eth0=10.0.0.2", "wlan0=10.8.0.2", "10.0.0.2"),
    ])
  func gap(before: String, during: String, returning: String) {
    let detected = DetectedAddress(connectedFrom: nil, in: self.network(before), allowsIPv6: true)
      .following(self.network(during), allowsIPv6: true)
    #expect(detected.following(self.network("\(during) eth0=\(returning)"), allowsIPv6: true).host == returning)
  }

  @Test("Setup listens for the IP version that it publishes")
  func versions() throws {
    let both = self.network("wlan0=10.0.0.3 eth0=fd00::2 eth0=10.0.0.2")
    #expect(NodeSetup().wildcard(connectedFrom: nil, in: both) == "0.0.0.0")
    #expect(NodeSetup().wildcard(connectedFrom: "fd00::2", in: both) == "::")
    #expect(NodeSetup().wildcard(connectedFrom: nil, in: self.network("eth0=fd00::2")) == "::")
    let named = NodeSetup(advertise: try NetworkAddress(parsing: "example.org:7777"))
    #expect(named.wildcard(connectedFrom: nil, in: both) == "::")
    #expect(named.wildcard(connectedFrom: nil, in: self.network("eth0=10.0.0.2")) == "0.0.0.0")
    let own = try ProcessAddresses(
      listen: ListenAddress(parsing: "0.0.0.0:7001"), chosen: nil, connectedFrom: "fd00::2", in: both)
    #expect(own.forLocalProfile == ["10.0.0.2:7001", "127.0.0.1:7001"])
  }

  @Test("The kernel's tables give default routes, and the addresses that do not last")
  func tables() {
    let tables = [
      "route": "a\t00000000\t0100000A\t0003\t0\t0\t100\t00000000\nb\t00000000\t00000000\t0001\t0\t0\t0\t00000080\n",
      "ipv6_route": "0 00 0 00 0 00000400 1 0 3     b\n0 00 0 00 0 ffffffff 1 0 00200200    lo\n",
      "if_inet6": "fd000000000000000000000000000002 02 40 00 80  b\nfd000000000000000000000000000003 02 40 00 01  b\n",
    ]
    let plain = self.network("a=10.0.0.2 b=169.254.0.2 b=fd00::2 b=fd00::3 lo=::1").addresses
    let read = MachineNetwork(plain) { tables[$0] ?? "" }.addresses
    #expect(read.map(\.defaultRouteMetric) == [100, nil, 1_024, 1_024, nil])
    #expect(read.map(\.isLasting) == [true, false, true, false, true])
    #expect(MachineNetwork.current().addresses.contains { $0.host == "127.0.0.1" })
  }

  @Test("The address in the router's subnet is preferred, also if it is an alias")
  func routerSubnet() {
    let route = "eth0\t00000000\t0101A8C0\t0003\t0\t0\t100\t00000000\n"
    for label in ["eth0", "eth0:1"] {
      let network = MachineNetwork([
        .init(host: "10.9.9.9", interface: "eth0", mask: 0x00FF_FFFF),
        .init(host: "192.168.1.20", interface: label, mask: 0x00FF_FFFF),
      ]) { $0 == "route" ? route : "" }
      #expect(DetectedAddress(connectedFrom: nil, in: network, allowsIPv6: false).host == "192.168.1.20")
      #expect(DetectedAddress(connectedFrom: "10.9.9.9", in: network, allowsIPv6: false).host == "10.9.9.9")
    }
  }

  @Test("An address stays if it was chosen in setup, in node.json or in the environment")
  func chosen() async throws {
    func detects(chosen: String? = nil, edit: String? = nil, variable: String? = nil) async throws -> Bool {
      let scratch = try Scratch()
      let directory = NodeDirectory(scratch.path)
      var state = try ProcessAddresses(
        listen: ListenAddress(parsing: "0.0.0.0:7001"), chosen: chosen.map { try NetworkAddress(parsing: $0) },
        in: self.network("eth0=10.0.0.2")
      ).storedState
      if let edit { state.advertise = [edit] }
      try state.write(to: directory.stateFile)
      let detects = try NodeConfiguration(
        flags: [:], environment: variable.map { ["BLOCKTREE_ADVERTISE": $0] } ?? [:], file: nil, directory: directory
      ).detectsAddress
      for host in ["10.0.0.8", "10.0.0.9"] { state.follow(DetectedAddress(host: host)) }
      if variable == nil { #expect((state.advertise == ["10.0.0.9:7001"]) == detects) }
      return detects
    }
    #expect(try await detects())
    #expect(try await !detects(chosen: "10.0.0.2:7001"))
    #expect(try await !detects(edit: "10.0.0.2:7002"))
    #expect(try await !detects(variable: "10.0.0.2:7001"))
    #expect(try await detects(chosen: "10.0.0.2:7001", edit: "auto"))
    #expect(try await detects(chosen: "10.0.0.2:7001", variable: "auto"))
  }
}
