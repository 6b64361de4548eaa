// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore
internal import NIOPosix
internal import Node
internal import Transport
internal import Trust

/// A new domain, served by several processes on this machine. It is created like a real one: the first process with
/// `btnode init`, each further one with `btnode request`, `btrpc node add` and `btnode join`.
struct BlocktreeCluster: MeasuredCluster {
  /// The directory for all test files.
  static let testDirectory = "/bench"

  let members: MemberProcesses
  private let programs: NodePrograms
  private let homeDirectory: String
  private let goLoadPath: String

  private static let processTimeout = Duration.seconds(30)
  private static let statusTimeout = Duration.seconds(2)

  /// - Parameters:
  ///   - directory: on the disk to be measured; must not exist.
  ///   - goLoad: the program that generates the loads from Go.
  init(_ count: Int, setup: BenchSetup, directory: String, goLoad: String = "blocktreeload") throws {
    self.goLoadPath = goLoad
    self.members = MemberProcesses(count)
    self.programs = try NodePrograms(setup, log: "\(directory)/log")
    self.homeDirectory = directory
  }

  var log: String { self.programs.log }

  private func nodeDirectory(_ member: Int) -> String { "\(self.homeDirectory)/node\(member + 1)" }
  private func processPath(_ member: Int) -> String { "/node\(member + 1)" }
  /// The owner's profile.
  var ownerProfile: String { "\(self.nodeDirectory(0))/profile" }

  // MARK: Starting

  func start() async throws {
    try FileManager.default.createDirectory(atPath: self.homeDirectory, withIntermediateDirectories: true)
    try await self.programs.makeDomain(in: self.nodeDirectory(0))
    try await self.launch(0)
    for member in self.members.indices.dropFirst() {
      try await self.programs.addProcess(
        self.nodeDirectory(member), as: self.processPath(member), services: "sector,filesystem",
        owner: self.ownerProfile)
      try await self.launch(member)
    }
    try await self.waitForLeader()
    try await withClient(Profile(contentsOf: self.ownerProfile)) { client in
      _ = try await client.makeDirectory(Self.testDirectory)
    }
  }

  private func launch(_ member: Int, options: [String] = []) async throws {
    let process = try self.members.start(
      member, self.programs.btnodePath, ["run", "--dir", self.nodeDirectory(member)] + options, log: self.log)
    guard let line = try await process.line(within: Self.processTimeout), line.hasPrefix("ready ") else {
      throw BenchFailure("member \(member) did not become ready\(ExternalProgram.tail(of: self.log))")
    }
  }

  func restartKilledMember(_ member: Int) async throws {
    try await self.launch(member)
    try await self.waitForLeader()
  }

  /// Stops all members and starts them again, so that their caches are empty. They then do not verify their stores in
  /// the background, and read only what clients request.
  ///
  /// - Returns: a client for the metrics of each member.
  func restartWithoutScrubbing() async throws -> [MetricsClient] {
    // Choose the ports before the members stop, so that none of them is a member's own port.
    var ports: Set<Int> = []
    while ports.count < self.members.indices.count { ports.insert(try await FreePort.find()) }
    try await self.stop()
    try await withThrowingTaskGroup(of: Void.self) { group in
      for (member, port) in zip(self.members.indices, ports) {
        let settings = "\(self.homeDirectory)/without-scrubbing-\(member + 1).json"
        try #"{"scrub": {"rateBytes": 0}, "metrics": {"listen": "127.0.0.1:\#(port)"}}"#
          .write(toFile: settings, atomically: true, encoding: .utf8)
        group.addTask { try await self.launch(member, options: ["--config", settings]) }
      }
      try await group.waitForAll()
    }
    try await self.waitForLeader()
    return ports.map { MetricsClient(metricsPort: $0) }
  }

  // MARK: Leader

  private func address(_ member: Int) throws -> String { try NodePrograms.address(of: self.nodeDirectory(member)) }

  /// The addresses of all members, beginning with that of `first`.
  func addresses(from first: Int) throws -> [String] {
    try self.members.indices.map { try self.address((first + $0) % self.members.indices.count) }
  }

  /// The owner's profile, for a client that knows all members and connects to `first` first.
  func profile(startingAt first: Int) throws -> Profile {
    try Profile(contentsOf: self.ownerProfile).starting(from: self.addresses(from: first))
  }

  /// Connects to exactly this member. A normal client could be answered by another one.
  func withConnection<Result: Sendable>(
    to member: Int, _ body: (NodeConnection) async throws -> Result
  ) async throws -> Result {
    let profile = try Profile(contentsOf: self.ownerProfile)
    let identity = profile.caller.map {
      TransportSecurity.Identity(chain: $0.credential.chain, key: $0.keys.signing)
    }
    let security = try TransportSecurity(root: profile.root, identity: identity)
    let address = try NetworkAddress(parsing: self.address(member))
    let path = try TreePath(parsing: self.processPath(member))
    return try await Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
      .withConnection(to: address, expecting: path, body)
  }

  private func status(of member: Int) async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    try await self.withConnection(to: member) { connection in
      var options = CallOptions.defaults
      options.timeout = Self.statusTimeout
      return try await Blocktree_V1_ClusterService.Client(wrapping: connection.client)
        .getStatus(.init(), options: options)
    }
  }

  func leader() async throws -> Int? {
    var leaders: Set<String> = []
    for member in self.members.indices {
      guard let status = try? await self.status(of: member), status.members.count == self.members.indices.count,
        status.members.allSatisfy({ $0.vote == .voter })
      else { return nil }
      leaders.insert(status.leader.process)
    }
    return leaders.count == 1 ? self.members.indices.first { leaders.contains(self.processPath($0)) } : nil
  }

  func describeLeaderSeenByEachMember() async -> String {
    var views: [String] = []
    for member in self.members.indices {
      do {
        let status = try await self.status(of: member)
        let members = status.members.map { "\($0.process) \($0.vote)" }.joined(separator: ", ")
        views.append(
          "\(self.processPath(member)): \(status.role) in term \(status.term), leader \(status.leader.process), "
            + "applied \(status.appliedIndex) of \(status.lastLogIndex), \(members)")
      } catch {
        views.append("\(self.processPath(member)): \(error)")
      }
    }
    return views.joined(separator: "\n")
  }

  // MARK: Files

  /// Calls `body` with a client that connects to the leader first.
  func withFileLoads(_ leader: Int, _ scale: Scale, _ body: (FileLoads) async throws -> Void) async throws {
    let profile = try Profile(contentsOf: self.ownerProfile).starting(from: [self.address(leader)])
    try await withClient(profile) { client in
      try await body(FileLoads(client: client, directory: Self.testDirectory, scale: scale))
    }
  }

  /// Runs a command of `btrpc` as the owner, and returns the lines that it printed.
  @discardableResult
  func btrpc(_ arguments: String...) async throws -> [String] {
    try await ExternalProgram.run(self.programs.btrpcPath, ["--profile", self.ownerProfile] + arguments, log: self.log)
  }

  // MARK: Loads

  /// Does nothing: each load generator writes the data that it reads.
  func prepareReads() async throws {}

  func loadCommand(for specification: LoadSpecification, leader: Int, start: Int64) -> (
    executable: String, arguments: [String]
  ) {
    let first = specification.operation == .gap ? 0 : leader
    let addresses = (try? self.addresses(from: first)) ?? []
    if specification.operation.isFromGo {
      let own: [String] = [
        "-profile", self.ownerProfile, "-process", self.processPath(leader), "-endpoints", addresses.first ?? "",
        "-trash=\(specification.keepsTrash)",
      ]
      return (self.goLoadPath, specification.goArguments(start: start) + own)
    }
    return (
      "\(BTBench.programDirectory)/btbench",
      [
        "cluster-load", "--profile", self.ownerProfile, "--addresses", addresses.joined(separator: ","), "--operation",
        specification.operation.rawValue, "--in-flight", "\(specification.inFlight)", "--connections",
        "\(min(specification.layout.connectionsPerProcess, specification.inFlight))", "--milliseconds",
        "\(specification.loadMilliseconds)", "--at",
        "\(start)",
      ]
    )
  }
}
