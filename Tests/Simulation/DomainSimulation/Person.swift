// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import GRPCCore
import SwiftProtobuf

/// A caller of the simulated domain, with a client that stays connected.
struct Person: Sendable {
  let role: Role
  let client: Client
  /// A mount of the domain, which this person uses for files where possible; nil for none.
  var folder: MountedFolder?
  /// Whether the client knows only a gateway, and what that tells it.
  var usesGateway = false
  /// The path of the member that gets this person's plain calls, even if it does not lead.
  var node: String?

  var name: String {
    if let node { return "\(self.role) at \(node)" }
    if self.usesGateway { return "\(self.role) through a gateway" }
    return self.folder == nil ? "\(self.role)" : "\(self.role) in a folder"
  }

  /// Makes a call with one request and one answer.
  func send<Answer: Message>(_ request: some Message, to method: MethodDescriptor) async throws -> Answer {
    try await self.client.send(request, to: method, at: self.node)
  }

  static func first(_ role: Role, among people: [Person]) -> Person {
    guard let person = people.first(where: { $0.role == role }) else { preconditionFailure("\(role) is missing.") }
    return person
  }

  /// How long an operation may take, including all retries.
  static let timeout = Duration.seconds(30)

  static var configuration: ClientConfiguration {
    ClientConfiguration(timeout: self.timeout, connectionPatience: self.timeout, reconnectionPatience: self.timeout)
  }

  /// Creates the people's credentials and directories, and runs `body` with a client for each person.
  static func withAll<Result>(
    ownerProfile: String, _ body: ([Person]) async throws -> Result
  ) async throws -> Result {
    let profile = try Profile(contentsOf: ownerProfile)
    return try await withClient(profile, configuration: self.configuration) { owner in
      try await owner.setAttributes("/", AttributeChanges(mode: 0o755))
      let resident = try await self.profile(of: .resident, issuedBy: owner)
      let guest = try await self.profile(of: .guest, issuedBy: owner)
      for directory in SharedDirectory.allCases {
        try await owner.makeDirectory(directory.rawValue, mode: directory.mode)
        guard let path = directory.owner.path, directory.owner != .owner else { continue }
        try await owner.setAttributes(directory.rawValue, AttributeChanges(owner: path))
      }
      return try await withClient(resident, configuration: self.configuration) { resident in
        try await withClient(guest, configuration: self.configuration) { guest in
          // Processes do not name each other to anonymous callers, so give them all addresses.
          let anonymous = try profile.anonymous.starting(from: SimulatedCluster.addresses.map { "\($0):7777" })
          return try await withClient(anonymous, configuration: self.configuration) { anonymous in
            try await MountedFolder.with(owner) { ownerFolder in
              try await MountedFolder.with(resident, fetchesAhead: true) { residentFolder in
                try await body([
                  Person(role: .owner, client: owner), Person(role: .resident, client: resident),
                  Person(role: .guest, client: guest), Person(role: .anonymous, client: anonymous),
                  Person(role: .owner, client: owner, folder: ownerFolder),
                  Person(role: .resident, client: resident, folder: residentFolder),
                ])
              }
            }
          }
        }
      }
    }
  }

  /// Runs `body` with clients of the owner and the guest that use a gateway.
  static func withGatewayUsers(
    _ gateway: SpareProcess, among people: [Person], _ body: ([Person]) async throws -> Void
  ) async throws {
    let addresses = ["\(gateway.address):7777"]
    let owner = try self.first(.owner, among: people).client.profile.starting(from: addresses)
    let guest = try self.first(.guest, among: people).client.profile.starting(from: addresses)
    try await withClient(owner, configuration: self.configuration) { owner in
      try await withClient(guest, configuration: self.configuration) { guest in
        try await body([
          Person(role: .owner, client: owner, usesGateway: true),
          Person(role: .guest, client: guest, usesGateway: true),
        ])
      }
    }
  }

  /// Runs `body` with the client of a person who does not belong to the others.
  static func withVisitor(_ path: String, invitedBy owner: Client, _ body: (Client) async throws -> Void) async throws {
    var configuration = self.configuration
    configuration.timeout = .seconds(5)
    try await withClient(self.profile(at: path, issuedBy: owner), configuration: configuration, body)
  }

  /// Runs `body` with another client of the same person, which knows all members.
  static func withNewClient(of person: Person, _ body: (Person) async throws -> Void) async throws {
    let addresses = (0..<SimulatedCluster.memberCount).flatMap(SimulatedCluster.addresses(of:)).map { "\($0):7777" }
    try await withClient(person.client.profile.starting(from: addresses), configuration: self.configuration) { client in
      try await body(Person(role: person.role, client: client))
    }
  }

  private static func profile(of role: Role, issuedBy owner: Client) async throws -> Profile {
    guard let path = role.path else { preconditionFailure("Anonymous callers have no credential.") }
    return try await self.profile(at: path, issuedBy: owner)
  }

  /// Adds a person to the domain.
  private static func profile(at path: String, issuedBy owner: Client) async throws -> Profile {
    let directory = String(path.dropFirst())
    let request = try Profile.makeKeysAndRequest(at: directory)
    // Visitors come back with new keys.
    let package = try await owner.issueCredential(.user, at: path, request: request, refusesFormerPath: false)
    try Profile.join(package, in: directory)
    return try Profile(contentsOf: directory)
  }
}
