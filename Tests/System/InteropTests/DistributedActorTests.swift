// SPDX-License-Identifier: Apache-2.0

import BlocktreeActors
import BlocktreeClient
import DaemonClusters
import Distributed
import EmbeddedClusters
import Foundation
import TestSupport
import Testing

/// An actor that records all texts that it gets.
distributed actor Listener {
  typealias ActorSystem = BlocktreeActorSystem

  private(set) var heard: [String] = []

  distributed func hear(_ text: String) { self.heard.append(text) }
  distributed func all() -> [String] { self.heard }
}

distributed actor Desk {
  typealias ActorSystem = BlocktreeActorSystem

  /// Another type of actor, whose methods a desk does not have.
  distributed actor Drawer {
    typealias ActorSystem = BlocktreeActorSystem
    distributed func open() -> Int { 1 }
  }

  struct Form: Codable, Hashable, Sendable {
    var name: String
    var numbers: [Int]?
    var bytes: Data
  }

  enum Refusal: Error, Codable, Hashable {
    case tooMany(Int)
  }

  struct Silent: Error {}

  distributed func stamp(_ form: Form, _ count: Int) -> Form {
    Form(name: "\(form.name)!", numbers: (form.numbers ?? []) + [count], bytes: form.bytes)
  }

  distributed func refuse(_ count: Int) throws { throw Refusal.tooMany(count) }
  distributed func visitor() -> String? { BlocktreeActorSystem.caller }
  distributed func fail() throws { throw Silent() }
  distributed func tell(_ listener: Listener, _ text: String) async throws { try await listener.hear(text) }
  distributed func wait() async throws { try await Task.sleep(for: .seconds(30)) }
}

@Suite("Distributed actors", .needsMake, .timeLimit(.minutes(15)), .timed)
struct DistributedActorTests {
  /// Hosts a desk and a listener, and calls `body` with the host's actor system, another program's system, and the
  /// listener.
  private func hosting(
    _ body: (BlocktreeActorSystem, BlocktreeActorSystem, Listener) async throws -> Void
  ) async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { host in
        try await cluster.withClient { caller in
          let near = BlocktreeActorSystem(host, errors: [Desk.Refusal.self])
          let far = BlocktreeActorSystem(caller, patience: .seconds(60), errors: [Desk.Refusal.self])
          let listener = Listener(actorSystem: near)
          let (attached, attach) = AsyncStream.makeStream(of: String.self)
          try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
              try await near.host(Desk(actorSystem: near), as: "desk", in: "/") { attach.yield($0.process) }
            }
            group.addTask { try await near.host(listener, as: "listener", in: "/") { attach.yield($0.process) } }
            defer { group.cancelAll() }
            for await path in attached.prefix(2) { #expect(path == "/node1") }
            try await body(near, far, listener)
          }
        }
      }
    }
  }

  @Test("an actor is called by its path, with Swift values and errors")
  func calls() async throws {
    try await self.hosting { near, far, _ in
      let desk = try Desk.resolve(id: .service("desk", in: "/"), using: far)
      let form = Desk.Form(name: "one", numbers: [1], bytes: Data([0, 255, 7]))
      let stamped = try await desk.stamp(form, 2)
      #expect(stamped == Desk.Form(name: "one!", numbers: [1, 2], bytes: Data([0, 255, 7])))
      await #expect(throws: Desk.Refusal.tooMany(3)) { try await desk.refuse(3) }
      await #expect(throws: DistributedCallError.failed) { try await desk.fail() }
      // A system does not know error types that it was not given.
      let other = try Desk.resolve(id: .service("desk", in: "/"), using: BlocktreeActorSystem(far.client))
      await #expect(throws: DistributedCallError.failed) { try await other.refuse(3) }
      let impatient = BlocktreeActorSystem(far.client, patience: .seconds(1))
      let slow = try Desk.resolve(id: .service("desk", in: "/"), using: impatient)
      let late = await #expect(throws: BlocktreeError.self) { try await slow.wait() }
      #expect(late?.reason == .messageExpired)
      let nearest = try Desk.resolve(id: .nearest("desk", to: "/no/such/place"), using: far)
      #expect(try await nearest.stamp(form, 4).name == "one!")
      // In its own program, the reference is the actor itself.
      let own = try Desk.resolve(id: .service("desk", in: "/"), using: near)
      #expect(__isLocalActor(own) && !__isRemoteActor(own))
    }
  }

  @Test("a method sees the verified path of its caller, and none in a local call")
  func caller() async throws {
    try await EmbeddedCluster.with { cluster in
      let ann = try await cluster.addUser("/ann")
      try await cluster.withClient { owner in
        let system = BlocktreeActorSystem(owner)
        let desk = Desk(actorSystem: system)
        let (attached, attach) = AsyncStream.makeStream(of: Void.self)
        async let _ = system.host(desk, as: "desk", in: "/") { _ in attach.yield() }
        _ = await attached.first { _ in true }
        let visitor = try await withClient(ann) {
          let far = BlocktreeActorSystem($0, patience: .seconds(60))
          return try await Desk.resolve(id: .service("desk", in: "/"), using: far).visitor()
        }
        #expect(visitor == "/ann")
        #expect(try await desk.visitor() == nil)
      }
    }
  }

  @Test("references to hosted actors can be passed as arguments")
  func references() async throws {
    try await self.hosting { _, far, listener in
      let desk = try Desk.resolve(id: .service("desk", in: "/"), using: far)
      let remote = try Listener.resolve(id: .service("listener", in: "/"), using: far)
      try await desk.tell(remote, "hello")
      #expect(try await remote.all() == ["hello"])
      #expect(await listener.whenLocal { $0.heard } == ["hello"])
      // An actor that is not hosted could not be called, so it cannot be passed.
      let homeless = Listener(actorSystem: far)
      await #expect(throws: EncodingError.self) { try await desk.tell(homeless, "nobody") }
    }
  }

  @Test("a call to a missing actor, to another type of actor or of an unknown method fails with the reason")
  func strangers() async throws {
    try await self.hosting { _, far, _ in
      let gone = try Desk.resolve(id: .service("nobody", in: "/"), using: far)
      let error = await #expect(throws: BlocktreeError.self) { try await gone.fail() }
      #expect(error?.reason == .noSuchService)
      let other = try Listener.resolve(id: .service("desk", in: "/"), using: far)
      let refused = await #expect(throws: BlocktreeError.self) { try await other.hear("x") }
      #expect(refused?.reason == .messageRefused)
      let nested = try Desk.Drawer.resolve(id: .service("desk", in: "/"), using: far)
      let inner = await #expect(throws: BlocktreeError.self) { try await nested.open() }
      #expect(inner?.reason == .messageRefused)
      for text in ["", "{}", #"{"target": "no such method", "arguments": []}"#, #"{"target": 1}"#] {
        let error = await #expect(throws: BlocktreeError.self) {
          try await far.client.call(
            "desk", scope: "/",
            MessagePayload(typeName: "blocktree.swift-call.v1+json", bytes: Array(text.utf8)))
        }
        #expect(error?.reason == .messageRefused, "\(text)")
      }
    }
  }

  @Test("the example of a small program with distributed actors works")
  func example() async throws {
    try await EmbeddedCluster.with { cluster in
      let greeter = try Program.path(of: "greeter")
      let scratch = try Scratch()
      let shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      try await shell.succeed(
        """
        btrpc user add /alice --create-profile alice
        '\(greeter)' '\(cluster.profileDirectory)' serve / > log 2>&1 &
        until grep -qs 'hosting at /node1' log; do sleep 0.1; done
        test "$('\(greeter)' '\(cluster.profileDirectory)' greet / Ann)" = 'Hello, Ann! You are number 1.'
        test "$('\(greeter)' alice greet / Ben)" = 'Hello, Ben! You are number 2.'
        """)
      withExtendedLifetime(scratch) {}
    }
  }
}
