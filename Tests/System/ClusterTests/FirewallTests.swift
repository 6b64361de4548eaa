// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Foundation
import Glibc
import TestSupport
import Testing

/// Tests real processes behind real firewalls: in network namespaces, with the kernel's packet filter and address
/// translation.
@Suite(
  "Processes behind firewalls", .needsMake, .needs("network-namespaces", "dnsmasq"), .serialized,
  .timeLimit(.minutes(15)), .timed)
struct FirewallTests {
  struct Case: Sendable, CustomTestStringConvertible {
    let target: Namespaces.Placement
    let caller: Namespaces.Placement
    /// The kind of connection by which the caller reaches the target.
    let way: String

    var testDescription: String { "target \(self.target), caller \(self.caller): \(self.way)" }
  }

  private struct Report: Decodable {
    struct Connection: Decodable {
      let peer: String?
      let kind: String
      let isServing: Bool
    }

    struct Tunnel: Decodable {
      let caller: String
      let target: String
    }

    let process: String
    let connections: [Connection]
    let tunnels: [Tunnel]
    let relayedBytes: UInt64
  }

  private static func links(of member: Int, at place: Int, _ cluster: DaemonCluster) async throws -> Report {
    let lines = try await cluster.btrpc(at: place, "links", "--json", cluster.path(of: member))
    return try JSONDecoder().decode(Report.self, from: Data(lines.joined(separator: "\n").utf8))
  }

  /// Adds a site of one process. The placements say what stands between it and the network.
  private static func addSite(_ cluster: DaemonCluster) async throws -> Int {
    try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
    let site = try await cluster.enroll(in: "/site")
    try await cluster.start(site)
    return site
  }

  @Test(
    "files and messages reach a site through firewalls and routers on either side",
    arguments: [
      Case(target: .firewalled, caller: .open, way: "relayed"),
      Case(target: .open, caller: .translated(1), way: "accepted"),
      Case(target: .translated(2), caller: .translated(2), way: "relayed"),
      Case(target: .translated(1), caller: .open, way: "relayed"),
      Case(target: .translated(1), caller: .translated(1), way: "relayed"),
    ].prefix(usually(3, soak: .max)))
  func reaches(_ placement: Case) async throws {
    try await DaemonCluster.with(1, on: .namespaces, spare: 2, [1: placement.target, 2: placement.caller]) { cluster in
      let site = try await Self.addSite(cluster)
      let place = cluster.reservePlace()
      let scratch = try Scratch()
      let file = "\(scratch.path)/file"
      let bytes = makeBytes(3 << 20) { UInt8(truncatingIfNeeded: $0 &* 31 &+ $0 >> 9) }
      try Data(bytes).write(to: URL(filePath: file))
      try await eventually("a file is stored by the site") {
        (try? await cluster.btrpc(at: place, "put", file, "/site/file")) != nil
      }
      try await cluster.btrpc(at: place, "get", "/site/file", "\(file).back")
      #expect(try Data(contentsOf: URL(filePath: "\(file).back")) == Data(bytes))

      // Host a program at the site's address, and call it from another place.
      let program = try cluster.startBtrpc(
        at: site, "message", "serve", "--scope", "/site", "--service", "count", "--", "wc", "-c")
      try await eventually("a message is answered") {
        let answer = try? await cluster.btrpc(
          at: place, "message", "call", "--scope", "/site", "--service", "count", "twelve bytes")
        return answer?.first?.contains("12") ?? false
      }
      let links = try await Self.links(of: site, at: place, cluster)
      #expect(links.process == cluster.path(of: site))
      let own = links.connections.filter { $0.peer == "/owner" && $0.isServing }
      #expect(own.contains { $0.kind == placement.way }, "\(links.connections)")
      // A connection that breaks is soon replaced.
      try await eventually("one connection is kept") {
        try await Self.links(of: site, at: place, cluster).connections
          .count { $0.kind == "kept" && $0.peer == "/node1" } == 1
      }
      program.killAll()
    }
  }

  @Test(
    "a cluster adds a member that no process can dial, and goes on with it",
    arguments: usually([.translated(1)], soak: [Namespaces.Placement.firewalled, .translated(1)]))
  func member(_ placement: Namespaces.Placement) async throws {
    try await DaemonCluster.with(2, on: .namespaces, spare: 2, [2: placement]) { cluster in
      let hidden = try await cluster.add()
      try await eventually("it votes") {
        let status = try? await cluster.statusNow(of: 0)
        return status?.members.count { $0.vote == .voter } == 3
      }
      // From here on, the cluster needs the hidden member for a majority.
      await cluster.kill(1)
      try await withClient(cluster.profile(startingFrom: 0)) { client in
        try await eventually("a majority is there") { (try? await client.makeDirectory("/with")) != nil }
        try await client.write(Array("one".utf8), to: "/with/file")
        #expect(try await client.readAll("/with/file").bytes == Array("one".utf8))
      }
      try await eventually("it has dialled the other one, which could not") {
        try await Self.links(of: hidden, at: 0, cluster).connections
          .contains { $0.kind == "reversed" && $0.peer == "/node1" }
      }
      // The killed member comes back, and the hidden one restarts. No process can dial it, and the cluster still goes
      // on.
      try await cluster.start(1)
      try await cluster.stop(hidden)
      try await cluster.start(hidden)
      await cluster.kill(1)
      try await withClient(cluster.profile(startingFrom: 0)) { client in
        try await eventually("a majority is there again") {
          (try? await client.write(Array("two".utf8), to: "/with/other")) != nil
        }
      }
      try await cluster.start(1)
    }
  }

  @Test(
    "a site adds a second process that no process can dial, and stays reachable",
    arguments: [[1: Namespaces.Placement.firewalled, 2: .firewalled], [1: .translated(1), 2: .beside(1)]].suffix(
      usually(1, soak: .max)))
  func secondHiddenProcess(_ placements: [Int: Namespaces.Placement]) async throws {
    try await DaemonCluster.with(1, on: .namespaces, spare: 3, placements) { cluster in
      _ = try await Self.addSite(cluster)
      let second = try await cluster.enroll(in: "/site")
      // Returns when the process is a member.
      try await cluster.start(second)
      let place = cluster.reservePlace()
      for number in 0..<4 {
        let path = "/site/\(number)"
        try await cluster.btrpc(at: place, "mkdir", path)
        // Any gRPC call gets there, as commands do.
        let answer = try await cluster.btrpc(
          at: place, "rpc", "blocktree.v1.FilesystemService/Stat", #"{"path": "\#(path)"}"#)
        #expect(answer.contains { $0.contains("FILE_TYPE_DIRECTORY") }, "\(answer)")
      }
    }
  }

  @Test("a process that can dial only its parent starts, restarts, and serves a download whose caller moves")
  func onlyParent() async throws {
    try await DaemonCluster.with(1, on: .namespaces, spare: 3, [2: .firewalled]) { cluster in
      _ = try await Self.addSite(cluster)
      try await cluster.btrpc("mkdir", "/site/inner")
      let inner = try await cluster.enroll(in: "/site/inner")
      try await cluster.separate(inner, 0)
      try await cluster.start(inner)
      try await cluster.stop(inner)
      try await cluster.start(inner)
      let size = 8 << 20
      try await cluster.withClient { client in
        try await eventually("the process stores a file") {
          (try? await client.write([UInt8](repeating: 1, count: size), to: "/site/inner/file")) != nil
        }
      }
      // The pipe holds up the download until the caller has another address.
      let script = """
        set -- "$1" $(ip -4 -brief address show eth0)
        "$0" --profile "$1" cat /site/inner/file | {
          head -c 1; ip address delete $4 dev eth0 && ip address add ${4%.*}.99/24 dev eth0 && cat
        } | wc -c
        """
      let (program, arguments) = try cluster.command(
        at: cluster.reservePlace(), "sh", ["-c", script, Program.path(of: "btrpc"), cluster.profileDirectory])
      #expect(try await Program.succeed(program, arguments).lines == ["\(size)"])
    }
  }

  @Test("a site is reached again after its router has changed its address and forgotten all connections")
  func renumbered() async throws {
    try await DaemonCluster.with(1, on: .namespaces, spare: 2, [1: .translated(1), 2: .translated(1)]) { cluster in
      let site = try await Self.addSite(cluster)
      let place = cluster.reservePlace()
      try await eventually("a directory is made by the site") {
        (try? await cluster.btrpc(at: place, "mkdir", "/site/one")) != nil
      }
      try await cluster.renumber(site)
      try await eventually("and another one") { (try? await cluster.btrpc(at: place, "mkdir", "/site/two")) != nil }
      try await cluster.renumber(place)
      try await eventually("the caller has moved, too") {
        (try? await cluster.btrpc(at: place, "mkdir", "/site/three")) != nil
      }
      let names = try await cluster.btrpc(at: place, "ls", "/site")
      #expect(["one", "two", "three"].allSatisfy { name in names.contains { $0.contains(name) } }, "\(names)")
    }
  }

  @Test("a site that no process can dial finds the process above by DNS after that process has moved")
  func movedAbove() async throws {
    let settings = ["BLOCKTREE_DNS_NAME": "example.test", "BLOCKTREE_DNS_SERVERS": "127.0.0.1:5353"]
    try await DaemonCluster.with(1, on: .namespaces, spare: 1, [1: .firewalled], settings: settings) { cluster in
      let site = try await Self.addSite(cluster)
      try await cluster.stop(0)
      let address = try await cluster.startElsewhere(0)
      let port = address.split(separator: ":").last ?? ""
      let (program, arguments) = try cluster.command(
        at: site, "dnsmasq",
        [
          "--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--pid-file=", "--port=5353",
          "--listen-address=127.0.0.1", "--bind-interfaces", "--user=root", "--log-facility=/dev/null",
          "--host-record=root.example.test,\(address.dropLast(port.count + 1))",
          "--srv-host=_blocktree._tcp.example.test,root.example.test,\(port)",
        ])
      let dns = try Program(program, arguments)
      // The process above stores the names directly in `/site`, so this command needs it.
      try await eventually("the site reaches it") {
        (try? await cluster.btrpc(at: site, "mkdir", "/site/after", "--address", address)) != nil
      }
      dns.signal(SIGKILL)
    }
  }

  @Test("a download goes on, and each caller gets an answer or an error, when the relay between them is killed")
  func relayDies() async throws {
    try await DaemonCluster.with(3, on: .namespaces, spare: 2, [3: .translated(1), 4: .translated(1)]) { cluster in
      let site = try await Self.addSite(cluster)
      let place = cluster.reservePlace()
      let scratch = try Scratch()
      let file = "\(scratch.path)/file"
      var bytes = Data(count: 96 << 20)
      for index in stride(from: 0, to: bytes.count, by: 4_093) { bytes[index] = UInt8(truncatingIfNeeded: index >> 7) }
      try bytes.write(to: URL(filePath: file))
      try await eventually("a file is stored by the site") {
        (try? await cluster.btrpc(at: place, "put", file, "/site/file")) != nil
      }
      // Each call is answered, or its caller gets an error.
      let program = try cluster.startBtrpc(
        at: site, "message", "serve", "--scope", "/site", "--service", "slow", "--concurrency", "16", "--",
        "sh", "-c", "sleep 4; cat")
      try await eventually("the service is hosted") {
        (try? await cluster.btrpc(at: place, "message", "send", "--scope", "/site", "--service", "slow", "x")) != nil
      }
      let calls = Task {
        await withTaskGroup(of: String?.self) { group in
          for number in 0..<6 {
            group.addTask {
              do {
                return try await cluster.btrpc(
                  at: place, "message", "call", "--scope", "/site", "--service", "slow", "--patience", "20",
                  "call \(number)"
                ).first
              } catch {
                return nil
              }
            }
          }
          return await group.reduce(into: [String?]()) { $0.append($1) }
        }
      }
      var former: [Int: UInt64] = [:]
      for member in cluster.members { former[member] = try await Self.links(of: member, at: 0, cluster).relayedBytes }
      let download = Task { try await cluster.btrpc(at: place, "get", "/site/file", "\(file).back") }
      // Kill the member that relays the download. Its byte count shows which one that is: the calls are small.
      var relay: Int?
      try await eventually("a member relays the download") {
        for member in cluster.members {
          let links = try? await Self.links(of: member, at: 0, cluster)
          if let links, links.relayedBytes > (former[member] ?? 0) + (1 << 20) { relay = member }
        }
        return relay != nil
      }
      let killed = try #require(relay)
      await cluster.kill(killed)
      _ = try await download.value
      let answers = await calls.value
      #expect(answers.count == 6)
      for answer in answers { #expect(answer?.hasPrefix("call ") ?? true) }
      program.killAll()
      #expect(try Data(contentsOf: URL(filePath: "\(file).back")) == bytes)
      try await cluster.start(killed)
      try await cluster.settle()
    }
  }

  @Test("a relay never has the relayed text in its memory")
  func unseen() async throws {
    try await DaemonCluster.with(1, on: .namespaces, spare: 1, [1: .translated(1)]) { cluster in
      let site = try await Self.addSite(cluster)
      let marker = (0..<4).map { _ in String(UInt64.random(in: .min ... .max), radix: 36) }.joined()
      let place = 0
      let scratch = try Scratch()
      // End each line, so that a complete line can be recognized.
      try "\(marker)\n".write(toFile: "\(scratch.path)/file", atomically: true, encoding: .utf8)
      try await eventually("a file is stored by the site") {
        (try? await cluster.btrpc(at: place, "put", "\(scratch.path)/file", "/site/file")) != nil
      }
      let program = try cluster.startBtrpc(
        at: site, "message", "serve", "--scope", "/site", "--service", "echo", "--", "sh", "-c", "cat; echo")
      let (relay, target) = (try #require(cluster.pid(of: 0)), try #require(cluster.pid(of: site)))
      for _ in 0..<20 {
        #expect(try await cluster.btrpc(at: place, "cat", "/site/file").first == marker)
      }
      // Freed memory is soon overwritten. Some of the text is found in the process that answers messages, which shows
      // that the search works.
      try await eventually("a message is answered, and seen where it is") {
        let answer = try? await cluster.btrpc(
          at: place, "message", "call", "--scope", "/site", "--service", "echo", marker)
        #expect(try !ProcessMemory.contains(marker, pid: relay))
        return try answer?.first == marker && ProcessMemory.contains(marker, pid: target)
      }
      let relayed = try await Self.links(of: 0, at: place, cluster).relayedBytes
      #expect(relayed > 0)
      program.killAll()
    }
  }
}

/// Searches the writable memory of a process (proc_pid_mem(5)).
enum ProcessMemory {
  private static let pieceByteCount = 1 << 20

  static func contains(_ text: String, pid: Int32) throws -> Bool {
    let needle = Data(text.utf8)
    let maps = try String(contentsOfFile: "/proc/\(pid)/maps", encoding: .utf8)
    let memory = try FileHandle(forReadingFrom: URL(filePath: "/proc/\(pid)/mem"))
    defer { try? memory.close() }
    for line in maps.split(separator: "\n") {
      let fields = line.split(separator: " ", omittingEmptySubsequences: true)
      guard fields.count >= 2, fields[1].hasPrefix("rw") else { continue }
      let ends = fields[0].split(separator: "-").compactMap { UInt64($0, radix: 16) }
      guard ends.count == 2 else { continue }
      var rest = Data()
      var position = ends[0]
      while position < ends[1] {
        let count = Int(min(UInt64(Self.pieceByteCount), ends[1] - position))
        guard (try? memory.seek(toOffset: position)) != nil, let piece = try? memory.read(upToCount: count),
          !piece.isEmpty
        else { break }
        if (rest + piece).find(needle) != nil { return true }
        rest = Data(piece.suffix(needle.count))
        position += UInt64(piece.count)
      }
    }
    return false
  }
}
