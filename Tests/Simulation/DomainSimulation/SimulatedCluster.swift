// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import CSimulatedSystem
import FoundationEssentials
import Glibc
import Synchronization

/// The three processes of a simulated domain. Each has a machine with an address of its own.
final class SimulatedCluster: Sendable {
  static let memberCount = 3
  static let addresses = (1...SimulatedCluster.memberCount).map { "10.0.0.\($0)" }
  /// The address of the director, and so of all people.
  static let directorAddress = "127.0.0.1"
  /// The owner's profile.
  static let profile = "owner"
  private static let memberServices = ["sector", "filesystem"]

  /// Serves a directory of its own as soon as it has started.
  let site = SpareProcess(
    "site", at: "\(SharedDirectory.site.rawValue)/site", services: SimulatedCluster.memberServices, address: "10.0.2.1")
  /// Has keys, but stores nothing.
  let gateway = SpareProcess("gateway", at: "/gateway", services: ["filesystem"], address: "10.0.3.1")

  private let program: String
  private let clientProgram: String
  private let environment: [String]
  private let processes: Mutex<[SimulatedProcess]>
  /// The members that listen at the second address of their machine.
  private let moved = Mutex<Set<Int>>([])
  /// The address with which each member was last started, by the path of its process.
  let listening: Mutex<[String: String]> = Mutex([:])

  /// Creates a domain in the current directory, and starts its processes.
  ///
  /// - Parameters:
  ///   - program: the path of `btnode`.
  ///   - clientProgram: the path of `btrpc`.
  ///   - defect: what is wrong with the processes on purpose, if `make simulate-defects` has built them.
  init(_ program: String, _ clientProgram: String, defect: String?) async throws {
    (self.program, self.clientProgram) = (program, clientProgram)
    self.environment = defect.map { ["\(DefectNames.variable)=\($0)"] } ?? []
    self.processes = Mutex([])
    // Work that needs a trash sets a rule for its own directory.
    try Self.run(
      [
        program, "init", "--trash-days", "0", "--dir", "node1", "--listen", "\(Self.addresses[0]):7777",
        "--root-key-to", "root-key.pem",
      ],
      at: Self.addresses[0])
    try Self.copyProfile(from: "node1/profile")
    try await self.start(0)
    for member in 1..<Self.memberCount {
      try await self.enroll(member)
      try await self.start(member)
    }
  }

  /// Puts the owner's profile on the disk of the people's machine, which never fails.
  private static func copyProfile(from source: String) throws {
    guard mkdir(Self.profile, 0o700) == 0 else { throw SimulationError("\(Self.profile) cannot be created") }
    for name in try FileManager.default.contentsOfDirectory(atPath: source) {
      try write(text(of: "\(source)/\(name)"), to: "\(Self.profile)/\(name)")
      chmod("\(Self.profile)/\(name)", 0o600)
    }
  }

  /// The addresses of a member's machine. The process listens at one of them.
  static func addresses(of member: Int) -> [String] { ["10.0.0.\(member + 1)", "10.0.1.\(member + 1)"] }

  /// Lets a member listen at the other address of its machine from its next start on.
  func move(_ member: Int) { self.moved.withLock { $0.formSymmetricDifference([member]) } }

  private static func run(_ command: [String], at address: String) throws {
    try SimulatedProcess(
      command, name: "setup", at: address,
      environment: ProcessLimits.initial.environment + ["BLOCKTREE_PROFILE=\(Self.profile)"]
    ).waitForSuccess(command.joined(separator: " "))
  }

  /// Creates the directory and the credential of another member.
  func enroll(_ member: Int) async throws {
    let name = Self.name(member)
    try await self.enroll(name, at: "/\(name)", Self.memberServices, address: Self.addresses(of: member)[0])
  }

  func enroll(_ spare: SpareProcess) async throws {
    try await self.enroll(spare.name, at: spare.path, spare.services, address: spare.address)
  }

  private func enroll(_ name: String, at path: String, _ services: [String], address: String) async throws {
    try SimulatedProcess(
      [self.program, "request", "--dir", name, "--listen", "\(address):7777"], name: "\(name).request", at: address
    ).waitForSuccess("request")
    let request = try text(of: "\(name).request.out")
    let package = try await withClient(Profile(contentsOf: Self.profile)) { client in
      try await client.issueCredential(.process(services: services), at: path, request: request)
    }
    try write(package.pemRepresentation, to: "\(name).join")
    try Self.run([self.program, "join", "--dir", name, "--credential", "\(name).join"], at: address)
  }

  /// Adds the other members to the owner's profile, as `btrpc node add` does. The owner's client is running by then.
  static func addMembersToProfile() throws {
    for member in 1..<Self.memberCount {
      let process = Profile.Process(path: "/\(Self.name(member))", addresses: ["\(Self.addresses[member]):7777"])
      try Profile.add(process, in: Self.profile)
    }
  }

  /// Starts a member's process.
  func launch(_ member: Int, with limits: ProcessLimits = .random()) throws {
    let name = Self.name(member)
    // The process appends to this file.
    try write("", to: "\(name).out")
    let addresses = Self.addresses(of: member)
    let isMoved = self.moved.withLock { $0.contains(member) }
    let address: String = "\(addresses[isMoved ? 1 : 0]):7777"
    self.listening.withLock { $0["/\(name)"] = address }
    // The first address identifies the disk.
    let process = try SimulatedProcess(
      [self.program, "run", "--dir", name, "--listen", address], name: name,
      at: addresses.joined(separator: ","), environment: self.environment + limits.environment)
    self.processes.withLock { processes in
      if processes.count == member { processes.append(process) } else { processes[member] = process }
    }
  }

  func launch(_ spare: SpareProcess) throws {
    try write("", to: "\(spare.name).out")
    spare.running = try SimulatedProcess(
      [self.program, "run", "--dir", spare.name, "--listen", "\(spare.address):7777"], name: spare.name,
      at: spare.address, environment: self.environment + ProcessLimits.random().environment)
  }

  /// Starts `btrpc` for the owner, by default on the machine of all people.
  ///
  /// - Parameter name: its output replaces that of the last program with this name.
  func startClient(_ arguments: [String], name: String, at address: String = directorAddress) throws -> SimulatedProcess
  {
    for suffix in ["out", "err"] { try write("", to: "\(name).\(suffix)") }
    return try SimulatedProcess(
      [self.clientProgram] + arguments, name: name, at: address,
      environment: self.environment + ["BLOCKTREE_PROFILE=\(Self.profile)"])
  }

  /// Whether a member accepts connections.
  func isReady(_ member: Int) throws -> Bool {
    let name = Self.name(member)
    if self.process(member).hasEnded { throw SimulationError("\(name) has ended: \(try text(of: "\(name).err"))") }
    return try text(of: "\(name).out").hasPrefix("ready")
  }

  /// Kills all members, and starts them with other limits. No supervisor may be running.
  func restart(with limits: ProcessLimits) async throws {
    for member in 0..<Self.memberCount { self.process(member).kill() }
    for member in 0..<Self.memberCount { try await self.start(member, with: limits) }
  }

  private func start(_ member: Int, with limits: ProcessLimits = .initial) async throws {
    try self.launch(member, with: limits)
    let deadline: WorldTime = WorldTime.now + .seconds(120)
    while try !self.isReady(member) {
      guard WorldTime.now < deadline else { throw SimulationError("\(Self.name(member)) does not become ready") }
      try await Task.sleep(for: .milliseconds(5))
    }
  }

  /// The directory with all data of a member, but without its identity.
  static func store(of member: Int) -> String { "\(Self.name(member))/generation-1" }

  /// Whether a member is building a new store beside its present one.
  func isCatchingUp(_ member: Int) -> Bool {
    ["", ".incoming/index.sqlite"].allSatisfy { access(Self.store(of: member) + $0, F_OK) == 0 }
  }

  /// Replaces the disk of a member that does not run.
  func emptyStore(of member: Int) {
    let path = Self.store(of: member)
    guard access(path, F_OK) == 0 else { return }
    simulated_clear(path)
    rmdir(path)
  }

  /// Gives a member that has no store the data of a backup, and lets the others rejoin. No member may run.
  func restore(_ member: Int, from backup: String) throws {
    try Self.run(
      [self.program, "restore", "--dir", Self.name(member), "--backup", backup, "--root-key", "root-key.pem"],
      at: Self.addresses(of: member)[0])
    for other in 0..<Self.memberCount where other != member && access(Self.store(of: other), F_OK) == 0 {
      try Self.run([self.program, "rejoin", "--dir", Self.name(other), "--force"], at: Self.addresses(of: other)[0])
    }
  }

  /// Damages data of a member, unless it has none.
  func flipBit(of member: Int) -> Bool {
    let path = Self.store(of: member)
    return access(path, F_OK) == 0 && simulated_flip_bit(path)
  }

  static func name(_ member: Int) -> String { "node\(member + 1)" }

  /// Whether a member can be added. False after the first one, even if it was removed.
  var canGrow: Bool { self.processes.withLock { $0.count == Self.memberCount } }

  func process(_ member: Int) -> SimulatedProcess { self.processes.withLock { $0[member] } }
}

func text(of path: String) throws -> String { String(decoding: try contents(of: path), as: UTF8.self) }

func contents(of path: String) throws -> [UInt8] {
  guard let file = fopen(path, "r") else { throw SimulationError("\(path): \(String(cString: strerror(errno)))") }
  defer { fclose(file) }
  var bytes: [UInt8] = []
  while case let byte = fgetc(file), byte != EOF { bytes.append(UInt8(truncatingIfNeeded: byte)) }
  return bytes
}

/// Replaces or appends to a file.
func write(_ text: String, to path: String, appends: Bool = false) throws {
  guard let file = fopen(path, appends ? "a" : "w") else {
    throw SimulationError("\(path): \(String(cString: strerror(errno)))")
  }
  fputs(text, file)
  guard fclose(file) == 0 else { throw SimulationError("\(path): \(String(cString: strerror(errno)))") }
}
