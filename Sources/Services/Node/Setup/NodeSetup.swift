// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import FoundationEssentials
internal import Support
package import Transport
package import Trust

/// Sets a process up in one step, for `btnode setup`. It uses ``DomainCreation`` or ``Enrollment``, and chooses good
/// values for missing settings.
package struct NodeSetup: Sendable {
  /// Nil for a default location, with the name of the process.
  package var nodeDirectoryPath: String?
  /// Nil for all addresses of this machine, at the usual port or the next free one.
  package var listen: ListenAddress?
  /// Nil for an address by which this machine can be reached.
  package var advertise: NetworkAddress?

  private static let portAttemptsMax: UInt16 = 100

  package init(directory: String? = nil, listen: ListenAddress? = nil, advertise: NetworkAddress? = nil) {
    self.nodeDirectoryPath = directory
    self.listen = listen
    self.advertise = advertise
  }

  /// A process that can be started.
  package struct Outcome: Sendable {
    package let directory: NodeDirectory
    package let listen: ListenAddress
    /// The address that other processes dial.
    package let address: NetworkAddress
  }

  /// The nodes in the chosen directory, or else in the default location.
  package var existingNodes: [ExistingNode] {
    if let nodeDirectoryPath { return ExistingNode(in: NodeDirectory(nodeDirectoryPath)).map { [$0] } ?? [] }
    guard let parent: String = Self.defaultParent, let names: [String] = try? OwnerOnlyFiles.list(parent) else {
      return []
    }
    return names.sorted().compactMap { ExistingNode(in: NodeDirectory("\(parent)/\($0)")) }
  }

  // MARK: A new domain

  /// Makes a private domain with a trash.
  package func createDomain(
    _ processName: String, user: String, dns: String?, rootKey: DomainCreation.RootKeyDelivery
  ) async throws -> (Outcome, DomainCreation.Result) {
    let directory = try self.chooseDirectory(for: processName)
    // Check this before the port, which that node may be using.
    try ExistingNode.requireNone(in: directory)
    let own: ProcessAddresses = try self.chooseAddresses(connectedFrom: nil)
    var creation = DomainCreation(
      listen: own.listen, advertise: own.advertised, processName: processName, userName: user, dns: dns)
    creation.detected = own.detected
    let result = try await creation.run(at: directory, rootKey: rootKey)
    return (Outcome(directory: directory, listen: own.listen, address: own.advertised), result)
  }

  // MARK: Joining a domain

  /// Joins a domain with a code. After an interruption, repeating it with the same code continues.
  package func join(_ ticket: InvitationTicket) async throws -> (Outcome, JoinPackage) {
    let guest = InvitationJoiner(ticket)
    let introduction: InvitationJoiner.Introduction
    do { introduction = try await guest.introduction() } catch InvitationError.notOpen(let address) {
      // Only the inviter can tell a used code from one that completes or renews an existing node.
      if let node: ExistingNode = self.existingNodes.last { throw NodeError.codeUsed(node) }
      throw InvitationError.notOpen(address)
    }
    guard introduction.isProcess else { throw InvitationError.otherKind(isProcess: false) }
    let directory = try self.chooseDirectory(for: introduction.path.components.last.map { "\($0)" } ?? "")
    let joined = try Self.addressesOfJoinedProcess(in: directory, introduction)
    let own: ProcessAddresses = try joined ?? self.chooseAddresses(connectedFrom: introduction.localHostAddress)
    let enrollment = Enrollment(directory)
    let request = try await enrollment.makeCredentialRequest(
      listen: own.listen, advertise: own.advertised, detected: own.detected)
    let package = try await guest.join(introduction, request: request)
    _ = try enrollment.join(package)
    await guest.reportJoined(introduction)
    return (Outcome(directory: directory, listen: own.listen, address: own.advertised), package)
  }

  /// The addresses of the invited process, if an interrupted attempt has already stored its credential. The process can
  /// join again, which also completes the invitation.
  ///
  /// - Throws: `directoryInUse` if the directory belongs to another process.
  private static func addressesOfJoinedProcess(
    in directory: NodeDirectory, _ introduction: InvitationJoiner.Introduction
  ) throws -> ProcessAddresses? {
    guard OwnerOnlyFiles.exists(directory.credential) else { return nil }
    let present: DomainPath? = ExistingNode(in: directory)?.name
    let storedState = try StoredNodeState(readingFrom: directory.stateFile)
    guard let present, present.domain == introduction.root.domain, present.path == introduction.path
    else { throw NodeError.directoryInUse(directory.path) }
    return try ProcessAddresses(storedState)
  }

  // MARK: Defaults

  /// The folder for nodes' directories; nil without a home directory.
  private static var defaultParent: String? {
    if SystemdUnit.isAvailable { return SystemdUnit.dataDirectory }
    let environment: [String: String] = ProcessInfo.processInfo.environment
    if let data: String = environment["XDG_DATA_HOME"], data.hasPrefix("/") { return "\(data)/blocktree" }
    return environment["HOME"].flatMap { $0.hasPrefix("/") ? "\($0)/.local/share/blocktree" : nil }
  }

  func chooseDirectory(for name: String) throws -> NodeDirectory {
    if let nodeDirectoryPath { return NodeDirectory(nodeDirectoryPath) }
    let name = SystemdUnit.isValidName(name) ? name : "node"
    guard let parent: String = Self.defaultParent else {
      throw NodeError.setting("dir", expected: "set, as there is no home directory")
    }
    do {
      try FileManager.default.createDirectory(atPath: parent, withIntermediateDirectories: true)
    } catch {
      throw NodeError.system(call: "mkdir", path: parent, code: 0, text: "it cannot be created")
    }
    return NodeDirectory("\(parent)/\(name)")
  }

  /// Chooses the address to listen on, and the address that other processes dial.
  ///
  /// - Parameter host: this machine's end of a connection to the domain; nil to use the default route.
  func chooseAddresses(connectedFrom host: String?, in network: MachineNetwork = .current()) throws -> ProcessAddresses
  {
    // Check this first. Otherwise the machine would join, but its process could not start.
    if let wanted = self.listen, wanted.port != 0, try !LocalAddress.isFree(wanted) {
      throw NodeError.cannotListen(
        "\(wanted)",
        why: "another program uses it, or this user may not; choose another port with --listen, or leave it out")
    }
    let wildcard: String = self.wildcard(connectedFrom: host, in: network)
    let listen = try LocalAddress.withChosenPort(try self.listen ?? Self.defaultListenAddress(wildcard))
    return try ProcessAddresses(listen: listen, chosen: self.advertise, connectedFrom: host, in: network)
  }

  /// `::`, which includes IPv4, if other machines may dial the process over IPv6. Otherwise `0.0.0.0`.
  func wildcard(connectedFrom host: String?, in network: MachineNetwork) -> String {
    let dialled: String? =
      self.advertise?.host ?? DetectedAddress(connectedFrom: host, in: network, allowsIPv6: true).host
    let isIPv4: Bool = dialled?.allSatisfy { $0.isNumber || $0 == "." } ?? true
    return !isIPv4 && network.addresses.contains(where: \.isIPv6) ? "::" : "0.0.0.0"
  }

  private static func defaultListenAddress(_ host: String) throws(NodeError) -> ListenAddress {
    let first = InvitationTicket.defaultPort
    for port in first..<first + self.portAttemptsMax {
      let address = ListenAddress(host: host, port: port)
      if try LocalAddress.isFree(address) { return address }
    }
    throw .cannotListen(
      "\(ListenAddress(host: host, port: first))",
      why: "neither this port nor the next ones are free; choose another port with --listen")
  }
}

extension ListenAddress {
  /// Whether this stands for all addresses of the machine.
  var isWildcard: Bool { self.host == "0.0.0.0" || self.host == "::" }
  var isIPv6: Bool { self.host.contains(":") }
}
