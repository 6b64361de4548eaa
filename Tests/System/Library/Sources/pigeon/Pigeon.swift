// SPDX-License-Identifier: Apache-2.0

import BlocktreeActors
import BlocktreeClient
import Distributed
import Raft

/// Uses each library of the project as an external package would. Its argument is the directory of a profile.
@main
enum Pigeon {
  static func main() async throws {
    try await withClient(Profile(contentsOf: CommandLine.arguments.last ?? "")) { client in
      try await client.write(Array("Meet at noon.\n".utf8), to: "/plan.txt")
      let plan = try await client.readAll("/plan.txt")
      print(String(decoding: plan.bytes, as: UTF8.self), terminator: "")
      try await self.callService(with: client)
      try await self.callActor(with: client)
    }
    print("committed through", try self.commitAlone())
  }

  /// Hosts a service and calls it.
  static func callService(with client: Client) async throws {
    let host = { @Sendable attached in
      try await client.host(["shout"], in: "/", attached: attached) { message in
        MessagePayload(bytes: Array(String(decoding: message.payload.bytes, as: UTF8.self).uppercased().utf8))
      }
    }
    try await self.whileHosting(host) {
      let answer = try await client.call("shout", scope: "/", MessagePayload(bytes: Array("is anybody there?".utf8)))
      print(String(decoding: answer.bytes, as: UTF8.self))
    }
  }

  /// Hosts a distributed actor and calls it.
  static func callActor(with client: Client) async throws {
    let system = BlocktreeActorSystem(client)
    let host = { @Sendable attached in
      try await system.host(Greeter(actorSystem: system), as: "greeter", in: "/", attached: attached)
    }
    try await self.whileHosting(host) {
      print(try await Greeter.resolve(id: .service("greeter", in: "/"), using: system).greet("Ann"))
    }
  }

  /// Runs `body` while a service or actor is hosted, then stops hosting.
  static func whileHosting(
    _ host: @escaping @Sendable (@escaping @Sendable (HostedService) -> Void) async throws -> Void,
    _ body: () async throws -> Void
  ) async throws {
    let (places, place) = AsyncStream.makeStream(of: HostedService.self)
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        defer { place.finish() }
        try await host { place.yield($0) }
      }
      var iterator = places.makeAsyncIterator()
      if await iterator.next() == nil { return try await group.waitForAll() }
      try await body()
      group.cancelAll()
    }
  }

  /// Commits a command in a Raft group of one member, whose disk finishes every write at once.
  static func commitAlone() throws -> UInt64 {
    let member = MemberID(1)
    guard let group = Membership(voters: [member]) else { return 0 }
    let configuration = ReplicaConfiguration(member: member, incarnation: GroupIncarnation(1), seed: .random(in: 0...9))
    var replica = try Replica(configuration, restoring: .initial(group), at: .zero)
    var committed = LogIndex.zero
    var events = [Event.wake]
    while !events.isEmpty {
      for effect in replica.step(events.removeFirst(), at: .zero) {
        switch effect {
        case .persist(let write): events.append(.persisted(write.id))
        case .leadershipChanged(let now) where now.role == .leader: events.append(.propose(ProposalID(1), byteCount: 5))
        case .apply(let index): committed = index
        default: break
        }
      }
    }
    return committed.rawValue
  }
}

distributed actor Greeter {
  typealias ActorSystem = BlocktreeActorSystem
  distributed func greet(_ name: String) -> String { "Hello, \(name)!" }
}
