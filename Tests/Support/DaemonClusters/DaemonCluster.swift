// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
import BlocktreeSchema
import Foundation
import Glibc
import Synchronization
package import TestSupport
import Testing

/// A domain for one test, served by real `btnode` processes, with functions that disturb processes, disks and networks.
///
/// Releasing this object kills all processes.
package final class DaemonCluster: LiveCluster {
  /// How the members are connected.
  package enum Network: Sendable {
    /// Each member has a loopback address of its own. Connections cannot be cut.
    case loopback
    /// Each member has a network namespace.
    case namespaces
  }

  private let scratch: Scratch
  private let namespaces: Namespaces?
  private let disks: [Int: TestDisk]
  private let state: Mutex<State> = Mutex(State())

  private struct State {
    /// The members of the root directory's cluster.
    var members: [Int] = []
    /// The number of all processes that were ever made.
    var madeCount = 0
    var processes: [Int: Program] = [:]
    /// `host:port` of each member, once known.
    var addresses: [Int: String] = [:]
    var paused: Set<Int> = []
    /// The members in other directories, by directory.
    var sites: [String: [Int]] = [:]
    /// The paths of processes that ``DaemonCluster/path(_:)`` does not give.
    var paths: [Int: String] = [:]
  }

  /// Whether the members report metrics: see ``metric(_:of:_:)``.
  private let hasMetrics: Bool
  /// Further environment variables of the members.
  private let settings: [String: String]

  private init(
    scratch: Scratch, namespaces: Namespaces?, disks: [Int: TestDisk], hasMetrics: Bool, settings: [String: String]
  ) {
    self.scratch = scratch
    self.namespaces = namespaces
    self.disks = disks
    self.hasMetrics = hasMetrics
    self.settings = settings
  }

  // MARK: Start and end

  /// Creates a cluster, waits until all members serve, and calls `body`. Then stops all processes, each of which must
  /// end with status 0, and removes everything. Also fails if a member has logged an internal fault.
  ///
  /// - Parameters:
  ///   - network: with namespaces, at most `spare` processes can be added later.
  ///   - placements: with namespaces, the firewall or routers in front of members.
  ///   - disks: the sizes in bytes of members' own disks.
  ///   - metrics: whether the members report metrics.
  ///   - settings: further environment variables of the members.
  package static func with<Result>(
    _ count: Int = 1, on network: Network = .loopback, spare: Int = 0,
    _ placements: [Int: Namespaces.Placement] = [:], disks: [Int: Int] = [:], metrics: Bool = false,
    settings: [String: String] = [:], _ body: (DaemonCluster) async throws -> Result
  ) async throws -> Result {
    let scratch = try Scratch()
    let made = try await TestDisk.make(disks, in: scratch.path)
    do {
      let namespaces: Namespaces? =
        switch network {
        case .loopback: nil
        case .namespaces: try await Namespaces.make(count + spare, placements)
        }
      let cluster = DaemonCluster(
        scratch: scratch, namespaces: namespaces, disks: made, hasMetrics: metrics, settings: settings)
      let result = await cluster.run(count, body)
      await namespaces?.remove()
      for disk in made.values { await disk.remove() }
      return try result.get()
    } catch {
      for disk in made.values { await disk.remove() }
      throw error
    }
  }

  private func run<Success>(
    _ count: Int, _ body: (DaemonCluster) async throws -> Success
  ) async -> Result<Success, any Error> {
    do {
      try await self.make(count)
      let result = try await body(self)
      try await self.end()
      return .success(result)
    } catch {
      // A task of its own is not cancelled when the test times out.
      await Task {
        // A process that waits for a frozen disk cannot be killed.
        for disk in self.disks.values { await disk.thaw() }
        for member in 0..<self.state.withLock({ $0.madeCount }) {
          print("The log of member \(member) ends with:\n\(self.logText(member).suffix(4_000))")
          await self.kill(member)
        }
      }.value
      return .failure(error)
    }
  }

  /// The path of a member in the root directory.
  package static func path(_ member: Int) -> String { "/node\(member + 1)" }

  package func path(of member: Int) -> String { self.state.withLock { $0.paths[member] } ?? Self.path(member) }

  package func directory(_ member: Int) -> String {
    self.disks[member].map { "\($0.path)/node" } ?? "\(self.scratch.path)/node\(member + 1)"
  }

  private func log(_ member: Int) -> String { "\(self.scratch.path)/node\(member + 1).log" }
  package func logText(_ member: Int) -> String {
    (try? String(contentsOfFile: self.log(member), encoding: .utf8)) ?? ""
  }
  /// The owner's profile, for programs on the command line. They update the list of processes in it.
  package var profileDirectory: String { "\(self.directory(0))/profile" }

  /// Runs `btrpc` with the owner's profile, as a user does. Fails unless it succeeds.
  ///
  /// - Returns: the lines that it printed.
  @discardableResult
  package func btrpc(_ arguments: String...) async throws -> [String] { try await self.btrpc(arguments) }

  @discardableResult
  private func btrpc(_ arguments: [String]) async throws -> [String] {
    let all = arguments + ["--profile", self.profileDirectory]
    var end: Program.End?
    // On a busy machine, connecting may time out. Nothing was requested yet, so try again.
    try await eventually("btrpc reaches a process") {
      end = try await Program.run("btrpc", all)
      return end.map { $0.status == 0 || !$0.errors.contains("no answer in time") } ?? false
    }
    let last = try #require(end)
    guard last.status == 0 else { throw TestError("btrpc \(all.joined(separator: " ")): \(last)") }
    return last.lines
  }

  /// Runs `btrpc` at the address of a member, which need not run.
  @discardableResult
  package func btrpc(at member: Int, _ arguments: String...) async throws -> [String] {
    let (program, all) = try self.network.command(
      of: member, "btrpc", arguments + ["--profile", self.profileDirectory])
    return try await Program.succeed(program, all).lines
  }

  /// Starts `btrpc` with the owner's profile at the address of a member.
  package func startBtrpc(at member: Int, _ arguments: String...) throws -> Program {
    try self.startBtrpc(at: member, arguments)
  }

  package func startBtrpc(at member: Int, _ arguments: [String]) throws -> Program {
    let arguments = ["--profile", self.profileDirectory] + arguments
    guard let namespaces else { return try Program("btrpc", arguments) }
    let (program, all) = try namespaces.command(of: member, "btrpc", arguments)
    return try Program(program, all)
  }

  /// The command that starts a program at the address of a member.
  package func command(at member: Int, _ program: String, _ arguments: [String]) throws -> (String, [String]) {
    try self.network.command(of: member, program, arguments)
  }

  /// Gives a member's outermost router another address. The router forgets its translations.
  package func renumber(_ member: Int) async throws { try await self.network.renumber(member) }

  /// Renumbers a member's router, so that neither end of its connections notices that they are dead.
  package func silence(_ member: Int) async throws { try await self.network.silence(member) }

  /// Reserves the address of a member for programs, without a `btnode` there.
  package func reservePlace() -> Int { self.nextMember() }

  /// Runs `btnode` to its end. Fails unless it succeeds.
  @discardableResult
  package func btnode(_ arguments: String...) async throws -> Program.End {
    try await Program.succeed("btnode", arguments)
  }

  private func make(_ count: Int) async throws {
    let first = self.nextMember()
    try await NodeUnderTest.makePublicDomain(["--dir", self.directory(first), "--listen", self.listenAddress(first)])
    try self.learnAddress(first)
    self.state.withLock { $0.members.append(first) }
    try await self.start(first)
    for _ in 1..<max(count, 1) { try await self.add() }
    try await self.settle()
  }

  private func nextMember() -> Int {
    self.state.withLock { state in
      defer { state.madeCount += 1 }
      return state.madeCount
    }
  }

  /// Adds a process as a user does, and waits until it serves. It becomes a voter some time later: see ``settle()``.
  ///
  /// - Parameters:
  ///   - moves: whether it listens at another address than its credential says.
  ///   - services: the marks in its credential.
  @discardableResult
  package func add(moves: Bool = false, services: String = "sector,filesystem") async throws -> Int {
    let member = try await self.enroll(services: services)
    self.state.withLock { $0.members.append(member) }
    try await self.start(member, listeningOn: moves ? self.newAddress(member) : nil)
    return member
  }

  /// Starts a stopped member at an address that no other process knows, and waits until it serves.
  ///
  /// - Returns: the address.
  package func startElsewhere(_ member: Int) async throws -> String {
    let address = self.newAddress(member)
    try await self.start(member, listeningOn: address)
    return address
  }

  /// An address with a fixed port, so that it stays the same when the member restarts with another store. The port is
  /// free, because no other test uses the host's address.
  private func newAddress(_ member: Int) -> String {
    self.listenAddress(member).split(separator: ":")[0] + ":\(UInt16.random(in: 10_000...29_999))"
  }

  /// Copies the directory of a member, which may be running, as a careless user might do.
  ///
  /// - Returns: the copy's number. The copy does not run, and is not counted among the members.
  package func copyDirectory(of member: Int) async throws -> Int {
    let copy = self.nextMember()
    self.state.withLock { $0.paths[copy] = $0.paths[member] ?? Self.path(member) }
    // Copying fails if a file is replaced in the meantime.
    try await eventually("the directory is copied") {
      try? FileManager.default.removeItem(atPath: self.directory(copy))
      return try await Program.run("cp", ["--recursive", self.directory(member), self.directory(copy)]).status == 0
    }
    return copy
  }

  /// Creates another process with its keys and credential. It does not run, and is not counted among the members.
  ///
  /// - Parameters:
  ///   - directory: the directory of its credential, if not the root directory.
  ///   - services: the marks in its credential.
  package func enroll(in directory: String? = nil, services: String = "sector,filesystem") async throws -> Int {
    let member = self.nextMember()
    if let directory { self.state.withLock { $0.paths[member] = "\(directory)/nas\(member)" } }
    try await self.certify(member, services: services, "--listen", self.listenAddress(member))
    try self.learnAddress(member)
    return member
  }

  /// Adds a removed process again as a user does, with its old directory, and waits until it serves.
  package func addAgain(_ member: Int) async throws {
    try await self.certify(member, services: "sector,filesystem")
    try await self.start(member)
  }

  /// Replaces the credential of a process by one with other services. The process uses it after its next start.
  package func changeServices(of member: Int, to services: String) async throws {
    try await self.certify(member, services: services, replaces: true)
  }

  /// - Parameter options: further options of `btnode request`.
  private func certify(_ member: Int, services: String, replaces: Bool = false, _ options: String...) async throws {
    let (request, package) = ("\(self.scratch.path)/request-\(member)", "\(self.scratch.path)/package-\(member)")
    try await Program.succeed("btnode", ["request", "--dir", self.directory(member)] + options)
      .bytes.write(to: URL(filePath: request))
    try await self.btrpc(
      ["node", "add", self.path(of: member), "--services", services, "--request", request, "--output", package]
        + (replaces ? ["--replace"] : []))
    try await self.btnode("join", "--dir", self.directory(member), "--credential", package)
  }

  /// Adds processes to a directory as a user does, and waits until they serve it.
  ///
  /// - Parameter services: the marks in their credentials.
  /// - Returns: all members in that directory.
  @discardableResult
  package func add(_ count: Int, to directory: String, services: String = "sector,filesystem") async throws -> [Int] {
    for _ in 0..<count {
      let member = try await self.enroll(in: directory, services: services)
      self.state.withLock { $0.sites[directory, default: []].append(member) }
      try await self.start(member)
    }
    try await self.settle(directory)
    return self.site(directory)
  }

  /// Adds a process with the filesystem mark alone, which stores nothing, and waits until it serves.
  ///
  /// - Parameter directory: the directory of its credential, if not the root directory.
  package func addGateway(to directory: String? = nil) async throws -> Int {
    let member = try await self.enroll(in: directory, services: "filesystem")
    try await self.start(member)
    return member
  }

  /// Adds a user with `btrpc user add`.
  ///
  /// - Returns: the user's profile, with the addresses of all processes that were made so far.
  package func addUser(_ path: String) async throws -> Profile {
    let directory =
      "\(self.scratch.path)/profile-\(self.state.withLock { $0.madeCount })-\(UInt32.random(in: 0 ... .max))"
    try await self.btrpc("user", "add", path, "--create-profile", directory)
    let addresses = self.state.withLock { state in state.addresses.sorted { $0.key < $1.key }.map(\.value) }
    return try Profile(contentsOf: directory).starting(from: addresses)
  }

  /// The members in a directory, running or not.
  package func site(_ directory: String) -> [Int] { self.state.withLock { $0.sites[directory] ?? [] } }

  /// Stops counting a process among the members of any directory. It may go on running.
  package func forget(_ member: Int) {
    self.state.withLock { state in
      for directory in state.sites.keys { state.sites[directory]?.removeAll { $0 == member } }
    }
  }

  /// Removes a process as a user does: removes its credential, waits until the other members go on without it, and
  /// stops it if it runs.
  package func remove(_ member: Int) async throws {
    try await self.btrpc("node", "remove", Self.path(member))
    self.state.withLock { $0.members.removeAll { $0 == member } }
    try await self.settle()
    if self.isRunning(member) { try await self.stop(member) }
  }

  /// Restores the cluster from a backup at a process that has nothing but its credential: see ``enroll(in:services:)``.
  /// No member may run. The process is then the only member.
  package func restore(_ backup: String, at member: Int) async throws {
    guard self.members.allSatisfy({ !self.isRunning($0) }) else { throw TestError("a member runs") }
    try await self.btnode(
      "restore", "--dir", self.directory(member), "--backup", backup, "--root-key", "\(self.directory(0))/root-key.pem")
    self.state.withLock { $0.members = [member] }
    try await self.start(member)
  }

  /// Restores the cluster of a directory from a backup. The process joins the members in that directory.
  package func restore(_ backup: String, at member: Int, serving directory: String, rootKey: String) async throws {
    guard self.site(directory).allSatisfy({ !self.isRunning($0) }) else { throw TestError("a member runs") }
    try await self.btnode("restore", "--dir", self.directory(member), "--backup", backup, "--root-key", rootKey)
    self.state.withLock { $0.sites[directory, default: []].append(member) }
    try await self.start(member)
  }

  private func end() async throws {
    let made = 0..<self.state.withLock { $0.madeCount }
    for member in made where self.isRunning(member) {
      self.resume(member)
      try await self.stop(member)
    }
    for member in made {
      let faults = self.logText(member).split(separator: "\n").filter { $0.contains("fault in a call") }
      #expect(faults.isEmpty, "member \(member): \(faults.joined(separator: "\n"))")
    }
  }

  /// Port 0 of a new loopback address: `btnode` chooses a port, which stays free because no other test uses the
  /// address.
  private func listenAddress(_ member: Int) -> String {
    if let namespaces { return "\(namespaces.address(of: member)):7777" }
    return "\(NodeUnderTest.newHost()):0"
  }

  /// Reads the chosen port from the member's `node.json`.
  private func learnAddress(_ member: Int) throws {
    struct Description: Decodable { let listen: String }
    let file = URL(filePath: "\(self.directory(member))/node.json")
    let description = try JSONDecoder().decode(Description.self, from: Data(contentsOf: file))
    self.state.withLock { $0.addresses[member] = description.listen }
  }

  // MARK: Processes

  /// The members of the root directory's cluster, running or not.
  package var members: [Int] { self.state.withLock { $0.members } }

  package func isRunning(_ member: Int) -> Bool { self.process(member)?.isRunning ?? false }

  package func canAnswer(_ member: Int) -> Bool {
    self.isRunning(member) && !self.state.withLock { $0.paused.contains(member) }
  }

  package func knownAddress(of member: Int) -> String? { self.state.withLock { $0.addresses[member] } }

  private func process(_ member: Int) -> Program? { self.state.withLock { $0.processes[member] } }

  package func pid(of member: Int) -> Int32? { self.process(member)?.id }

  /// Starts a stopped member, and waits until it serves.
  ///
  /// - Parameter address: the address to listen at, if not the one in its `node.json`.
  package func start(_ member: Int, listeningOn address: String? = nil) async throws {
    guard !self.isRunning(member) else { throw TestError("member \(member) runs already") }
    let arguments = ["run", "--dir", self.directory(member)] + (address.map { ["--listen", $0] } ?? [])
    let (program, all) = try self.namespaces?.command(of: member, "btnode", arguments) ?? ("btnode", arguments)
    let settings = try self.environment(of: member, adding: self.settings, metrics: self.hasMetrics)
    let process = try Program(program, all, environment: settings, log: self.log(member), isStoppable: true)
    self.state.withLock { $0.processes[member] = process }
    try await process.ready()
    if let address { self.state.withLock { $0.addresses[member] = address } }
  }

  /// Sends SIGTERM: the member finishes its pending work. Fails unless it ends with status 0.
  package func stop(_ member: Int) async throws {
    guard let process = self.process(member) else { throw TestError("member \(member) never ran") }
    try await process.stop()
  }

  /// Sends SIGKILL, in any state of the member; returns when it is gone.
  package func kill(_ member: Int) async {
    guard let process = self.process(member) else { return }
    process.signal(SIGKILL)
    _ = try? await process.end()
    _ = self.state.withLock { $0.paused.remove(member) }
  }

  /// Sends SIGSTOP: connections stay open, and the member answers nothing.
  package func pause(_ member: Int) {
    self.process(member)?.pause()
    _ = self.state.withLock { $0.paused.insert(member) }
  }

  package func resume(_ member: Int) {
    guard self.state.withLock({ $0.paused.remove(member) }) != nil else { return }
    self.process(member)?.signal(SIGCONT)
  }

  // MARK: Disks

  /// The disk that this member alone uses.
  package func disk(of member: Int) throws -> TestDisk {
    guard let disk = self.disks[member] else { throw TestError("member \(member) has no disk of its own") }
    return disk
  }

  // MARK: Network

  /// Cuts a member off from the other members, in both directions.
  ///
  /// - Parameter clients: whether to cut it off from the clients, too.
  package func isolate(_ member: Int, fromClients clients: Bool) async throws {
    var others = self.members.filter { $0 != member }.map { Namespaces.Party.member($0) }
    if clients { others.append(.clients) }
    try await self.cut(Set(others.flatMap { Self.bothWays(.member(member), $0) }))
  }

  /// Cuts two members off from each other; both still reach the other members.
  package func separate(_ one: Int, _ other: Int) async throws {
    try await self.cut(Set(Self.bothWays(.member(one), .member(other))))
  }

  /// Drops all that a member sends to the other members. It still receives what they send.
  package func mute(_ member: Int) async throws {
    let others = self.members.filter { $0 != member }
    try await self.cut(Set(others.map { Namespaces.Cut(sender: .member(member), receiver: .member($0)) }))
  }

  /// Drops all that the other members send to a member. They still receive what it sends.
  package func deafen(_ member: Int) async throws {
    let others = self.members.filter { $0 != member }
    try await self.cut(Set(others.map { Namespaces.Cut(sender: .member($0), receiver: .member(member)) }))
  }

  /// Prevents new connections from these members to another one. Open connections go on.
  package func keepNewConnections(from others: [Int], to member: Int) async throws {
    try await self.cut(
      Set(
        others.map {
          Namespaces.Cut(sender: .member($0), receiver: .member(member), sparesOpenConnections: true)
        }))
  }

  /// Cuts the members in a directory off from those of the root directory, in both directions. Clients still reach all.
  package func cutOff(_ directory: String) async throws {
    let site = self.site(directory)
    let cuts = site.flatMap { one in self.members.flatMap { Self.bothWays(.member(one), .member($0)) } }
    try await self.cut(Set(cuts))
  }

  /// Drops all that is sent from the address of `place` to these members.
  package func hide(_ members: [Int], from place: Int) async throws {
    try await self.cut(Set(members.map { Namespaces.Cut(sender: .member(place), receiver: .member($0)) }))
  }

  package func heal() async throws { try await self.network.heal() }

  private func cut(_ cuts: Set<Namespaces.Cut>) async throws { try await self.network.cut(cuts) }

  private var network: Namespaces {
    get throws {
      guard let namespaces else { throw TestError("the loopback interface cannot be cut") }
      return namespaces
    }
  }

  private static func bothWays(_ one: Namespaces.Party, _ other: Namespaces.Party) -> [Namespaces.Cut] {
    [Namespaces.Cut(sender: one, receiver: other), Namespaces.Cut(sender: other, receiver: one)]
  }

  // MARK: Leaders

  /// Kills all members but the leader, which has all acknowledged changes.
  ///
  /// - Parameter directory: the directory of the members, if not the root directory.
  package func killFollowers(of directory: String? = nil) async throws -> (survivor: Int, lost: [Int]) {
    var (survivor, lost) = (0, [Int]())
    try await eventually("the one that leads is alone") {
      survivor = try await self.leader(of: directory)
      lost = (directory.map(self.site) ?? self.members).filter { $0 != survivor }
      for member in lost { self.pause(member) }
      // Another member may have taken over just before the pause.
      if await self.role(of: survivor) == .leader { return true }
      for member in lost { self.resume(member) }
      return false
    }
    for member in lost { await self.kill(member) }
    return (survivor, lost)
  }
}
