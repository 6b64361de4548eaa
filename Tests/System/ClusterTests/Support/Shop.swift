// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import TestSupport
import Testing
import Trust

/// Runs the server and the client of `Tests/System/Shop` in a domain whose directory `/site` has three processes.
struct Shop {
  /// A server behind the router, and its `btrpc expose`.
  struct Host {
    let server: Program
    let exposer: Program

    /// The names of the calls for which the server has printed this event.
    func names(_ event: String) -> [String] {
      String(decoding: self.server.output, as: UTF8.self).split(separator: "\n")
        .filter { $0.hasPrefix("\(event) ") }.map { String($0.dropFirst(event.count + 1)) }
    }

    func wait(until event: String, _ name: String) async throws {
      try await eventually("the server has \(event) \(name)") { self.names(event).contains(name) }
    }

    func waitForOrders() async throws {
      let count = self.names("handled").count
      try await eventually("the server handles more calls") { self.names("handled").count > count + 20 }
    }
  }

  enum Server {
    /// `server.py`
    case full
    /// `orders/main.go`
    case orders
  }

  /// A `btrpc connect` with Ann's profile.
  struct Entrance {
    let program: Program
    let socket: String

    /// Starts a command of the Go client.
    func start(_ command: String, _ name: String) throws -> Program {
      try Program(Shop.client, ["unix://\(self.socket)", command, name])
    }
  }

  /// The user who may call.
  static let ann: String = "/sales/ann"
  /// A user who may not call.
  static let bob: String = "/salesman"
  static let service: [String] = ["--scope", "/site", "--service", "stock"]
  static let client: String = Installed.path(".build/go/shop-client")
  private static let orderServer: String = Installed.path(".build/go/shop-orders")
  /// A place in the network for callers.
  static let callerPlace: Int = 5
  private static let serverPlace: Int = 4

  let cluster: DaemonCluster
  let scratch: Scratch

  var members: [Int] { self.cluster.site("/site") }

  static func with(_ body: (Shop) async throws -> Void) async throws {
    try await Program.succeed(Installed.path("Tests/System/Shop/generate"), [])
    for (program, source) in [(self.client, "client.go"), (self.orderServer, "orders/main.go")] {
      try await Program.succeed(
        Installed.path("scripts/go"), ["build", "-o", program, Installed.path("Tests/System/Shop/\(source)")])
    }
    let placements: [Int: Namespaces.Placement] = [self.serverPlace: .translated(1)]
    try await DaemonCluster.with(1, on: .namespaces, spare: 5, placements, metrics: true) { cluster in
      let shop = Shop(cluster: cluster, scratch: try Scratch())
      for directory in ["/site", "/sales"] { try await cluster.btrpc("mkdir", directory) }
      for user in [self.ann, self.bob] {
        try await cluster.btrpc("user", "add", user, "--create-profile", shop.profile(of: user))
      }
      try await cluster.add(3, to: "/site")
      try await body(shop)
    }
  }

  func profile(of user: String) -> String { "\(self.scratch.path)/profile\(user.replacing("/", with: "-"))" }

  func address(of member: Int) throws -> String { try #require(self.cluster.knownAddress(of: member)) }

  func tlsName(of member: Int) throws -> String {
    try DomainPath(domain: self.cluster.profile.root.domain, path: TreePath(parsing: self.cluster.path(of: member)))
      .dnsName
  }

  /// Starts a server behind the router.
  func start(_ kind: Server, at address: String) async throws -> Program {
    let words = kind == .full ? [Installed.python, Installed.path("Tests/System/Shop/server.py")] : [Self.orderServer]
    let (program, arguments) = try self.cluster.command(at: Self.serverPlace, words[0], words.dropFirst() + [address])
    let server = try Program(program, arguments)
    try #require(await server.line() == "ready", "\(server.errors)")
    return server
  }

  /// Starts a server, and exposes it to the users in `/sales`.
  func host(_ kind: Server = .full, at address: String) async throws -> Host {
    let server = try await self.start(kind, at: address)
    let exposer = try self.cluster.startBtrpc(
      at: Self.serverPlace, ["expose", "--allow", "/sales", address] + Self.service)
    try #require(await exposer.line()?.hasPrefix("exposing stock in /site at ") == true, "\(exposer.errors)")
    return Host(server: server, exposer: exposer)
  }

  /// Starts `btrpc connect` at a place, or else in the test's own network.
  func connect(at place: Int? = nil) async throws -> Entrance {
    let socket = "\(self.scratch.path)/\(place ?? 0).sock"
    let words = ["--profile", self.profile(of: Self.ann), "connect", "unix:\(socket)"] + Self.service
    let (name, arguments) = try place.map { try self.cluster.command(at: $0, "btrpc", words) } ?? ("btrpc", words)
    let program = try Program(name, arguments)
    try #require(await program.line() == "listening at unix:\(socket) for stock in /site", "\(program.errors)")
    return Entrance(program: program, socket: socket)
  }

  /// Starts a command of the Go client, connected to one process.
  func start(_ command: String, _ name: String, at member: Int, as user: String = Shop.ann) throws -> Program {
    try Program(
      Self.client, [self.address(of: member), self.tlsName(of: member), self.profile(of: user), command, name])
  }

  /// Runs a command of the Go client, and returns its outcome or its complaint.
  func run(_ command: String, _ name: String, at member: Int, as user: String = Shop.ann) async throws -> String {
    let end = try await self.start(command, name, at: member, as: user).end()
    return end.lines.joined() + end.errors
  }

  /// Waits until a process passes calls on.
  func waitForService(at member: Int) async throws {
    try await eventually("member \(member) reaches a server") {
      try await self.run("order", UUID().uuidString, at: member) == "OK"
    }
  }
}
