// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// A cluster of etcd with short timeouts, so that it replaces a failed leader quickly.
struct EtcdCluster: MeasuredCluster {
  let members: MemberProcesses
  let log: String
  /// The directory into which scripts/install-etcd installs `etcd` and `etcdload`.
  private let programDirectory: String
  private let directory: String
  /// Ports on the loopback interface.
  private let ports: [(clients: Int, peers: Int)]

  private static let heartbeatMilliseconds = 20
  private static let electionMilliseconds = 200

  /// - Parameters:
  ///   - count: the number of members.
  ///   - directory: on the disk to be measured; must not exist.
  init(_ count: Int, programs: String, directory: String) async throws {
    for name in ["etcd", "etcdload"] where !FileManager.default.isExecutableFile(atPath: "\(programs)/\(name)") {
      throw MissingProgram("\(programs)/\(name) is missing; run scripts/install-etcd")
    }
    self.members = MemberProcesses(count)
    self.programDirectory = programs
    self.directory = directory
    self.log = "\(directory)/log"
    var ports: [(clients: Int, peers: Int)] = []
    for _ in 0..<count { ports.append((try await FreePort.find(), try await FreePort.find())) }
    self.ports = ports
  }

  private var certificate: String { "\(self.directory)/certificate.pem" }
  private var key: String { "\(self.directory)/key.pem" }
  private var endpoints: String { self.ports.map { "127.0.0.1:\($0.clients)" }.joined(separator: ",") }

  func start() async throws {
    try FileManager.default.createDirectory(atPath: self.directory, withIntermediateDirectories: true)
    // One self-signed certificate for all members: the identities in the handshakes do not matter here.
    _ = try await ExternalProgram.run(
      "openssl",
      [
        "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-subj",
        "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost", "-keyout", self.key, "-out",
        self.certificate,
      ], log: self.log)
    for member in self.members.indices { try self.launch(member) }
    try await self.waitForLeader()
  }

  func restartKilledMember(_ member: Int) async throws {
    try self.launch(member)
    try await self.waitForLeader()
  }

  private func launch(_ member: Int) throws {
    let own = self.ports[member]
    let clients = "https://127.0.0.1:\(own.clients)"
    let peers = "https://127.0.0.1:\(own.peers)"
    let cluster = self.ports.enumerated().map { "member\($0.offset)=https://127.0.0.1:\($0.element.peers)" }
    _ = try self.members.start(
      member, "\(self.programDirectory)/etcd",
      [
        "--name", "member\(member)", "--data-dir", "\(self.directory)/member\(member)",
        "--listen-client-urls", clients, "--advertise-client-urls", clients,
        "--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers,
        "--initial-cluster", cluster.joined(separator: ","), "--initial-cluster-state", "new",
        "--cert-file", self.certificate, "--key-file", self.key, "--trusted-ca-file", self.certificate,
        "--client-cert-auth", "--peer-cert-file", self.certificate, "--peer-key-file", self.key,
        "--peer-trusted-ca-file", self.certificate, "--peer-client-cert-auth",
        "--heartbeat-interval", "\(Self.heartbeatMilliseconds)", "--election-timeout", "\(Self.electionMilliseconds)",
        "--logger", "zap", "--log-level", "warn", "--quota-backend-bytes", "6000000000",
        "--auto-compaction-mode", "revision", "--auto-compaction-retention", "10000",
      ], log: self.log)
  }

  private struct LeaderAnswer: Decodable {
    let leader: Int
  }

  func leader() async throws -> Int? {
    let lines = try await ExternalProgram.run(
      "\(self.programDirectory)/etcdload", ["-operation", "leader"] + self.commonArguments(self.endpoints),
      log: self.log)
    guard let line = lines.last else { return nil }
    let leader = try JSONDecoder().decode(LeaderAnswer.self, from: Data(line.utf8)).leader
    return self.members.indices.contains(leader) ? leader : nil
  }

  func describeLeaderSeenByEachMember() async -> String { "" }

  func prepareReads() async throws {
    _ = try await ExternalProgram.run(
      "\(self.programDirectory)/etcdload", ["-operation", "fill"] + self.commonArguments(self.endpoints), log: self.log)
  }

  func loadCommand(for specification: LoadSpecification, leader: Int, start: Int64) -> (
    executable: String, arguments: [String]
  ) {
    // Send directly to the leader, because other members would forward each operation.
    let endpoints = specification.operation == .gap ? self.endpoints : "127.0.0.1:\(self.ports[leader].clients)"
    return (
      "\(self.programDirectory)/etcdload", specification.goArguments(start: start) + self.commonArguments(endpoints)
    )
  }

  private func commonArguments(_ endpoints: String) -> [String] {
    ["-endpoints", endpoints, "-ca", self.certificate, "-certificate", self.certificate, "-key", self.key]
  }
}
