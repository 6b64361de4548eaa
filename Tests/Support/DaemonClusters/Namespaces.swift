// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import Synchronization
import TestSupport

/// Gives each member a network namespace with an address of its own. One bridge connects all namespaces, and the tests,
/// which are the clients, are at the bridge. Packets are dropped by nftables inside the members' namespaces only, so
/// other programs of this machine are not affected.
///
/// As on the internet, packets to addresses behind a router are lost without an error: their route leads to an
/// interface that drops everything.
///
/// Names contain the id of this process, so that several may run at once. A process removes the networks of processes
/// that were killed.
package final class Namespaces: Sendable {
  /// A sender or receiver: a member by its index, or all clients together.
  package enum Party: Hashable, Sendable {
    case member(Int)
    case clients
  }

  /// Drops all packets from one party to the other. The opposite direction needs another cut.
  package struct Cut: Hashable, Sendable {
    package let sender: Party
    package let receiver: Party
    /// Whether open connections go on, and only new ones fail.
    package let sparesOpenConnections: Bool

    package init(sender: Party, receiver: Party, sparesOpenConnections: Bool = false) {
      (self.sender, self.receiver, self.sparesOpenConnections) = (sender, receiver, sparesOpenConnections)
    }
  }

  /// The firewall or routers between a member and the network.
  package enum Placement: Hashable, Sendable {
    case open
    /// A stateful firewall: it drops incoming packets, unless they belong to a connection that the member has opened.
    case firewalled
    /// A chain of routers. Each translates addresses, and lets in only answers to what was sent from inside.
    case translated(Int)
    /// Behind the same single router as another member with a lower index.
    case beside(Int)

    package var routerCount: Int { if case .translated(let count) = self { count } else { 0 } }
  }

  package static let membersMax = 12

  /// Distinguishes the networks of this process.
  private let number: Int
  /// Selects a network in 198.18.0.0/15, which RFC 2544 reserves for tests: the last bit of the second byte, and the
  /// third byte.
  private let block: Int
  private let count: Int
  private let placements: [Int: Placement]
  /// How often the address of a member's outermost router has changed.
  private let routerHosts: Mutex<[Int: Int]>
  private let cuts = Mutex<Set<Cut>>([])

  private static let made = Atomic(0)
  /// Short, because names of interfaces have at most 15 bytes.
  private static let prefix = "bt"

  private var stem: String { "\(Self.prefix)\(getpid())x\(self.number)" }
  private var bridge: String { "\(self.stem)b" }
  /// The interface that drops everything.
  private var void: String { "\(self.stem)v" }
  private func name(_ member: Int) -> String { "\(self.stem)m\(member)" }
  /// Router 0 is the outermost one.
  private func router(_ number: Int, of member: Int) -> String { "\(self.stem)r\(member)\(number)" }
  private func placement(of member: Int) -> Placement { self.placements[member] ?? .open }

  /// The address of the clients, and of the bridge.
  package var clientAddress: String { self.address(1) }
  /// The member's own address. Behind routers, it cannot be reached from outside.
  package func address(of member: Int) -> String {
    if case .beside = self.placement(of: member) { return "\(Self.inside(member, 0)).2" }
    let count = self.placement(of: member).routerCount
    return count == 0 ? self.address(11 + member) : "\(Self.inside(member, count - 1)).2"
  }

  /// The network behind a router.
  private static func inside(_ member: Int, _ router: Int) -> String { "10.99.\(member * 4 + router)" }
  private static let insides = "10.99.0.0/16"

  private func address(_ host: Int) -> String { "\(self.network).\(host)" }
  private var network: String { "198.\(18 + self.block / 256).\(self.block % 256)" }

  private init(_ count: Int, block: Int, placements: [Int: Placement]) {
    self.count = count
    self.placements = placements
    self.routerHosts = Mutex(placements.filter { $0.value.routerCount > 0 }.mapValues { _ in 0 })
    self.number = Self.made.add(1, ordering: .relaxed).oldValue % 36
    self.block = block
  }

  // MARK: Support

  // MARK: Creating and removing

  /// - Parameter placements: the members behind firewalls or routers.
  package static func make(_ count: Int, _ placements: [Int: Placement] = [:]) async throws -> Namespaces {
    guard geteuid() == 0 else { throw TestError("only root may") }
    await self.removeStale()
    let network = try await self.reserve(count, placements)
    do {
      try await network.build()
    } catch {
      await network.remove()
      throw error
    }
    return network
  }

  /// Reserves an unused network by a route. The route stays until the end: a client that still calls a removed member
  /// gets an error at once, and its packets do not leave this machine.
  private static func reserve(_ count: Int, _ placements: [Int: Placement]) async throws -> Namespaces {
    var failure: any Error = TestError("no route can be made")
    for _ in 0..<16 {
      let network = Namespaces(count, block: Int.random(in: 0..<512), placements: placements)
      do {
        // Fails if the route exists already.
        try await self.ip("route add unreachable \(network.network).0/24 metric 4096")
        return network
      } catch {
        failure = error
      }
    }
    throw failure
  }

  private func build() async throws {
    try await self.ip("link add \(self.bridge) type bridge")
    try await self.ip("address add \(self.clientAddress)/24 dev \(self.bridge)")
    try await self.ip("link set \(self.bridge) up")
    // The other end answers nothing. Without ARP, senders do not notice that.
    try await self.ip("link add \(self.void) arp off type veth peer name \(self.void)2")
    for link in [self.void, "\(self.void)2"] { try await self.ip("link set \(link) up") }
    try await self.ip("route add \(Self.insides) dev \(self.void) metric \(5_000 + self.block)")
    for member in 0..<self.count {
      let name = self.name(member)
      try await self.ip("netns add \(name)")
      try await self.ip("-n \(name) link set lo up")
      let routerCount = self.placement(of: member).routerCount
      for number in 0..<routerCount { try await self.buildRouter(number, of: member) }
      if case .beside(let other) = self.placement(of: member) {
        let (router, gateway) = (self.router(0, of: other), "\(Self.inside(member, 0)).1")
        try await self.ip("-n \(router) link add inside\(member) type veth peer name eth0 netns \(name)")
        try await self.ip("-n \(router) address add \(gateway)/24 dev inside\(member)")
        try await self.ip("-n \(router) link set inside\(member) up")
      } else if routerCount == 0 {
        try await self.ip("link add \(name) type veth peer name eth0 netns \(name)")
        try await self.ip("link set \(name) master \(self.bridge) up")
      } else {
        try await self.ip(
          "-n \(self.router(routerCount - 1, of: member)) link add inside type veth peer name eth0 netns \(name)")
        try await self.bringUpInside(of: member, routerCount - 1)
      }
      try await self.ip("-n \(name) address add \(self.address(of: member))/24 dev eth0")
      try await self.ip("-n \(name) link set eth0 up")
      if case .beside = self.placement(of: member) {
        try await self.ip("-n \(name) route add default via \(Self.inside(member, 0)).1")
      } else if routerCount > 0 {
        try await self.ip("-n \(name) route add default via \(Self.inside(member, routerCount - 1)).1")
      } else {
        try await self.losePackets(in: name)
      }
    }
    try await self.apply([])
  }

  /// Drops everything that is sent to unknown networks.
  private func losePackets(in namespace: String) async throws {
    try await self.ip("-n \(namespace) link add void arp off type veth peer name void2")
    for link in ["void", "void2"] { try await self.ip("-n \(namespace) link set \(link) up") }
    try await self.ip("-n \(namespace) route add default dev void")
  }

  private func bringUpInside(of member: Int, _ number: Int) async throws {
    let router = self.router(number, of: member)
    try await self.ip("-n \(router) address add \(Self.inside(member, number)).1/24 dev inside")
    try await self.ip("-n \(router) link set inside up")
  }

  private func buildRouter(_ number: Int, of member: Int) async throws {
    let router = self.router(number, of: member)
    try await self.ip("netns add \(router)")
    if number == 0 {
      // Outside, the router has the member's name: the member itself has no interface there.
      try await self.ip("link add \(self.name(member)) type veth peer name eth0 netns \(router)")
      try await self.ip("link set \(self.name(member)) master \(self.bridge) up")
      try await self.ip("-n \(router) address add \(self.address(11 + member))/24 dev eth0")
    } else {
      let outer = self.router(number - 1, of: member)
      try await self.ip("-n \(outer) link add inside type veth peer name eth0 netns \(router)")
      try await self.bringUpInside(of: member, number - 1)
      try await self.ip("-n \(router) address add \(Self.inside(member, number - 1)).2/24 dev eth0")
    }
    try await self.ip("-n \(router) link set eth0 up")
    try await self.ip("-n \(router) link set lo up")
    if number > 0 {
      try await self.ip("-n \(router) route add default via \(Self.inside(member, number - 1)).1")
    } else {
      try await self.losePackets(in: router)
    }
    let rules = """
      table ip translation {
        chain postrouting {
          type nat hook postrouting priority 100
          oifname "eth0" masquerade
        }
      }
      table inet firewall {
        chain forward {
          type filter hook forward priority 0; policy drop
          iifname "inside*" accept
          ct state established,related accept
        }
        chain input {
          type filter hook input priority 0; policy drop
          ct state established,related accept
        }
      }

      """
    for (tool, arguments) in [("sh", ["-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"]), ("nft", [rules])] {
      try await Program.succeed(
        "nsenter", ["--net=/run/netns/\(router)", try Program.path(of: tool)] + arguments)
    }
  }

  /// Gives a member's outermost router another address. The router forgets its translations, so all connections through
  /// it are dead, and neither end is told.
  package func renumber(_ member: Int) async throws {
    let router = self.router(0, of: member)
    let number = self.routerHosts.withLock { hosts in
      hosts[member, default: 0] += 1
      return hosts[member, default: 0]
    }
    let former = number == 1 ? 11 + member : 100 + member * 8 + (number - 1) % 8
    try await self.ip("-n \(router) address delete \(self.address(former))/24 dev eth0")
    try await self.ip("-n \(router) address add \(self.address(100 + member * 8 + number % 8))/24 dev eth0")
  }

  /// Renumbers a member's router, which then also drops packets of forgotten connections instead of rejecting them.
  package func silence(_ member: Int) async throws {
    let rule = "insert rule inet firewall forward ct state new tcp flags & (syn | ack) != syn drop"
    try await Program.succeed(
      "nsenter", ["--net=/run/netns/\(self.router(0, of: member))", try Program.path(of: "nft"), rule])
    try await self.renumber(member)
  }

  /// Removes everything. All processes in the namespaces must have ended.
  package func remove() async {
    // A task of its own is not cancelled when the test times out.
    await Task {
      for member in 0..<self.count {
        try? await self.ip("netns delete \(self.name(member))")
        for number in 0..<self.placement(of: member).routerCount {
          try? await self.ip("netns delete \(self.router(number, of: member))")
        }
        // Deleting the namespace deletes its interfaces, but not one that was not moved there yet.
        try? await self.ip("link delete \(self.name(member))")
      }
      for link in [self.bridge, self.void] { try? await self.ip("link delete \(link)") }
      try? await self.ip("route delete unreachable \(self.network).0/24 metric 4096")
    }.value
  }

  /// Removes the networks of processes that have ended without doing so. Their routes stay, and do no harm.
  private static func removeStale() async {
    func owner(_ name: Substring) -> Int32? {
      guard name.hasPrefix(self.prefix), let end = name.firstIndex(of: "x") else { return nil }
      return Int32(name.dropFirst(self.prefix.count)[..<end])
    }
    func isStale(_ name: Substring) -> Bool { owner(name).map { kill($0, 0) != 0 && errno == ESRCH } ?? false }
    let spaces = (try? await self.ip("netns list")) ?? []
    for space in spaces.compactMap({ $0.split(separator: " ").first }) where isStale(space) {
      let name = String(space)
      for line in (try? await self.ip("netns pids \(name)")) ?? [] {
        if let process = Int32(line) { kill(process, SIGKILL) }
      }
      _ = try? await self.ip("netns delete \(name)")
    }
    for type in ["bridge", "veth"] {
      for line in (try? await self.ip("-o link show type \(type)")) ?? [] {
        guard
          let link = line.split(separator: ":").dropFirst().first?.split(separator: "@").first?
            .drop(while: { $0 == " " }), isStale(link)
        else { continue }
        _ = try? await self.ip("link delete \(link)")
      }
    }
  }

  @discardableResult
  private static func ip(_ line: String) async throws -> [String] {
    try await Program.succeed("ip", line.split(separator: " ").map(String.init)).lines
  }

  private func ip(_ line: String) async throws { try await Self.ip(line) }

  // MARK: Using the network

  /// The command that starts a program at a member's address. It replaces itself with the program.
  package func command(of member: Int, _ program: String, _ arguments: [String]) throws -> (String, [String]) {
    ("nsenter", ["--net=/run/netns/\(self.name(member))", try Program.path(of: program)] + arguments)
  }

  /// Adds cuts to the present ones. Open connections are cut, too, unless a cut spares them.
  package func cut(_ more: Set<Cut>) async throws {
    try await self.apply(
      self.cuts.withLock { cuts in
        cuts.formUnion(more)
        return cuts
      })
  }

  /// Removes all cuts.
  package func heal() async throws {
    self.cuts.withLock { $0 = [] }
    try await self.apply([])
  }

  private func apply(_ cuts: Set<Cut>) async throws {
    for member in 0..<self.count {
      let received = cuts.filter { $0.receiver == .member(member) }.map { cut in
        "ip saddr \(self.address(of: cut.sender)) \(cut.sparesOpenConnections ? "tcp flags & (syn | ack) == syn " : "")drop"
      }
      // Clients have no namespace of their own, so packets to them are dropped at the sender.
      let isMute = cuts.contains(Cut(sender: .member(member), receiver: .clients))
      let rules = """
        flush ruleset
        table inet cuts {
          chain input {
            type filter hook input priority 0
            \(received.sorted().joined(separator: "\n    "))
            \(self.placement(of: member) == .firewalled ? Self.firewall : "")
          }
          chain output {
            type filter hook output priority 0
            \(isMute ? "ip daddr \(self.clientAddress) drop" : "")
          }
        }

        """
      let (program, arguments) = try self.command(of: member, "nft", [rules])
      try await Program.succeed(program, arguments)
    }
  }

  private static let firewall = """
    iifname "lo" accept
    ct state established,related accept
    drop
    """

  private func address(of party: Party) -> String {
    switch party {
    case .member(let member): self.address(of: member)
    case .clients: self.clientAddress
    }
  }
}
