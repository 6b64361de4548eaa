// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Asks a cluster's leader about its store, before this process gives up its own.
struct LeaderInspection: Sendable {
  typealias Status = Blocktree_V1_ClusterServiceGetStatusResponse

  let leader: KnownProcess
  /// The leader's status when it was found.
  let status: Status
  private let address: NetworkAddress
  private let dialer: Dialer

  /// Bytes per second. A person waits for this pass, but the leader must continue to serve.
  private static let scrubRate: UInt64 = 128 << 20
  private static let pollInterval: Duration = .milliseconds(250)
  private static let askedAddressesMax: Int = 64

  /// Nil if no leader answers.
  static func find(among members: [KnownProcess], _ dialer: Dialer) async -> LeaderInspection? {
    var queue: [KnownProcess] = members
    var asked: Set<String> = []
    while let member = queue.popLast(), asked.count < self.askedAddressesMax {
      for address in member.addresses where asked.insert("\(member.path) \(address)").inserted {
        guard let status = try? await dialer.withConnection(to: address, expecting: member.path, self.status) else {
          continue
        }
        if status.role == .leader { return Self(leader: member, status: status, address: address, dialer: dialer) }
        if let path = try? TreePath(parsing: status.leader.process) {
          queue.append(
            KnownProcess(path: path, addresses: status.leader.addresses.compactMap { try? NetworkAddress(parsing: $0) })
          )
        }
        break
      }
    }
    return nil
  }

  /// Lets the leader read its whole store, and returns its status afterwards.
  func scrub() async throws -> Status {
    try await self.dialer.withConnection(to: self.address, expecting: self.leader.path) { connection in
      let pass: UInt64 = try await Blocktree_V1_ClusterService.Client(wrapping: connection.client)
        .scrub(.with { $0.rate = Self.scrubRate }, options: Self.options).pass
      while true {
        let status: Status = try await Self.status(over: connection)
        if status.scrub.last.number >= pass { return status }
        try await Task.sleep(for: Self.pollInterval)
      }
    }
  }

  private static func status(over connection: NodeConnection) async throws -> Status {
    try await Blocktree_V1_ClusterService.Client(wrapping: connection.client).getStatus(.init(), options: self.options)
  }

  private static var options: CallOptions {
    var options: CallOptions = .defaults
    options.timeout = .seconds(30)
    return options
  }
}
