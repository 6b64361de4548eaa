// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Trust

/// A stored address of a process on this machine. The machine does not have it, and it does not lead to the process.
package struct StaleAddress: Sendable {
  package enum Source: Sendable {
    /// The process publishes the address.
    case process
    /// The profile has the address, and none that works.
    case profile
  }

  let process: String
  let address: String
  let source: Source
  /// Where the process answers.
  let loopback: String
  /// Whether a machine has refused the connection to `address`.
  var isRefused: Bool = false

  package init(process: String, address: String, source: Source, loopback: String) {
    self.process = process
    self.address = address
    self.source = source
    self.loopback = loopback
  }

  private static let probedPortsMax: Int = 16

  /// A process runs on this machine if it proves its path on the loopback interface.
  static func find(in facts: DomainFacts, _ client: Client, within limit: Duration) async -> [StaleAddress] {
    let foreign: [NetworkAddress] = facts.processes.flatMap { Self.foreign($0.addresses) }
    guard !foreign.isEmpty else { return [] }
    let known: [NetworkAddress] = client.profile.startingPoints.map(\.address).filter(\.isLoopback)
    return await withTaskGroup(of: [StaleAddress].self) { tasks in
      for loopback in Set((known + foreign).map(\.onLoopback)).sorted().prefix(Self.probedPortsMax) {
        tasks.addTask { await Self.find(at: loopback, facts, client, limit) }
      }
      return await tasks.reduce(into: [], +=).sorted { $0.process < $1.process }
    }
  }

  private static func find(
    at loopback: String, _ facts: DomainFacts, _ client: Client, _ limit: Duration
  ) async -> [StaleAddress] {
    guard let local = try? await client.examineProcess(nil, at: [loopback], within: limit).get(),
      let process = facts.processes.first(where: { $0.path == local.process })
    else { return [] }
    var found: [StaleAddress] = []
    if process.examination == nil, let address = Self.foreign(process.addresses).first {
      found.append(StaleAddress(process: local.process, address: "\(address)", source: .profile, loopback: loopback))
    }
    let published: [String] =
      (try? local.status.get())?.members.first { $0.process == local.process }?.addresses ?? process.addresses
    guard let address = Self.foreign(published).first else { return found }
    var stale: StaleAddress = StaleAddress(
      process: local.process, address: "\(address)", source: .process, loopback: loopback)
    switch await client.examineProcess(nil, at: published, within: limit) {
    case .success(let other): if other.process == local.process { return found }
    case .failure(let fault): stale.isRefused = fault == .refused
    }
    return found + [stale]
  }

  /// The IP addresses that this machine does not have.
  private static func foreign(_ addresses: [String]) -> [NetworkAddress] {
    addresses.compactMap { try? NetworkAddress(parsing: $0) }.filter { !$0.isLoopback && $0.isOnThisMachine == false }
  }

  /// Many routers forward a port only from outside. Such a router refuses the connection, or has a public IPv4 address.
  private var mayBeForwarded: Bool {
    let prefixes: [String] = ["[", "10.", "192.168.", "169.254."] + (16...31).map { "172.\($0)." }
    return self.isRefused || !prefixes.contains { self.address.hasPrefix($0) }
  }

  func finding(profileDirectory: String) -> Finding {
    switch self.source {
    case .profile:
      Finding(
        .critical, [self.process],
        "\(self.process) runs on this machine, which no longer has the address \(self.address) in your profile",
        "save its local address",
        "btrpc --profile \(ShellWord.quoted(profileDirectory)) profile address \(ShellWord.quoted(self.loopback))")
    case .process:
      Finding(
        self.mayBeForwarded ? .info : .warning, [self.process],
        "\(self.process) publishes \(self.address), but this machine does not have that address, "
          + "and the node does not answer there",
        "unless a router forwards it, set \"advertise\": [\"auto\"] in its node.json, and restart it; "
          + "otherwise add this machine's own address there, for callers in this home")
    }
  }
}
