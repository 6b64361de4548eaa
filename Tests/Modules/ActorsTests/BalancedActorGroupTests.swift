// SPDX-License-Identifier: Apache-2.0

import Actors
import Testing

@Suite("Actor groups")
struct BalancedActorGroupTests {
  let world = World()

  func members(_ count: Int, _ log: Log<Int>, _ options: ActorOptions = .standard) throws -> [ActorRef<Int>] {
    try (0..<count).map { index in
      try self.world.runtime.spawn(options) { _ in Script<Int> { _, _ in log.add(index) } }
    }
  }

  @Test("A group sends to its members in turn")
  func roundRobin() throws {
    let log = Log<Int>()
    let group = BalancedActorGroup<Int>(in: self.world.runtime, balance: .roundRobin)
    for member in try self.members(3, log) { try group.join(member) }
    for _ in 0..<7 {
      #expect(group.offer(0) == .accepted)
      self.world.settle()
    }
    #expect(log.entries == [0, 1, 2, 0, 1, 2, 0])
    #expect(self.world.shutdown())
  }

  @Test("Of two members, the one with fewer waiting messages gets the next one")
  func fewestWaiting() throws {
    let log = Log<Int>()
    let group = BalancedActorGroup<Int>(in: self.world.runtime)
    let members = try self.members(2, log)
    for member in members { try group.join(member) }
    for _ in 0..<10 { members[0].tell(0) }
    for _ in 0..<9 { #expect(group.offer(0) == .accepted) }
    // With two members, both are always compared.
    #expect(members.map(\.pendingMessageCount) == [11, 10])
    self.world.settle()
    #expect(self.world.shutdown())
  }

  @Test("A large group spreads messages evenly")
  func spreads() throws {
    let log = Log<Int>()
    let group = BalancedActorGroup<Int>(in: self.world.runtime)
    let members = try self.members(8, log)
    for member in members { try group.join(member) }
    for _ in 0..<800 { #expect(group.offer(0) == .accepted) }
    // Choosing the better of two random members keeps the fullest one close to the mean. A single random choice would
    // leave it about twenty above.
    #expect(members.allSatisfy { (90...110).contains($0.pendingMessageCount) })
    self.world.settle()
    #expect(self.world.shutdown())
  }

  @Test("Members that end or leave are dropped, and no member is added twice")
  func leaving() throws {
    let log = Log<Int>()
    let group = BalancedActorGroup<Int>(in: self.world.runtime, balance: .roundRobin)
    let members = try self.members(3, log)
    for member in members + members { try group.join(member) }
    #expect(group.members == members)
    members[0].stop()
    self.world.settle()
    group.leave(members[1])
    #expect(group.members == [members[2]])
    #expect(group.offer(0) == .accepted)
    self.world.settle()
    #expect(log.entries == [2])
    try group.join(members[0])
    #expect(group.members == [members[2]], "it has ended")
    members[2].stop()
    self.world.settle()
    #expect(group.offer(0) == .stopped)
    #expect(self.world.start { try await group.sendToOneMember(0) }.error as? SendError == .noMember)
    #expect(self.world.shutdown())
  }

  @Test("Full members are skipped, and the group is full when all members are")
  func full() throws {
    let log = Log<Int>()
    let group = BalancedActorGroup<Int>(in: self.world.runtime)
    for member in try self.members(3, log, ActorOptions(mailboxCountMax: 2)) { try group.join(member) }
    for _ in 0..<6 { #expect(group.offer(0) == .accepted) }
    #expect(group.offer(0) == .full)
    // A sender may wait for space.
    let sender = self.world.start { try await group.sendToOneMember(0) }
    #expect(sender.value != nil)
    #expect(log.entries.count == 7)
    #expect(self.world.shutdown())
  }

  @Test("The number of members is limited")
  func bound() throws {
    var limits = ActorLimits()
    limits.groupMemberCountMax = 1
    let world = World(limits: limits)
    let group = BalancedActorGroup<Int>(in: world.runtime)
    let members = try (0..<2).map { _ in try world.runtime.spawn { _ in Script<Int> { _, _ in } } }
    try group.join(members[0])
    #expect(throws: GroupError.tooManyMembers) { try group.join(members[1]) }
    #expect(world.shutdown())
  }
}
