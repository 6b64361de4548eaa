// SPDX-License-Identifier: Apache-2.0

import Actors
import Testing

@Suite("Actor groups")
struct BalancedActorGroupTests {
  let world = World()

  func members(_ count: Int, _ log: Log<Int>) throws -> [ActorRef<Int>] {
    try (0..<count).map { index in
      try self.world.runtime.spawn { Script<Int> { _, _ in log.add(index) } }
    }
  }

  @Test("Of two members, the one with fewer waiting messages gets the next one")
  func fewestWaiting() throws {
    let log = Log<Int>()
    let group = BalancedActorGroup<Int>(in: self.world.runtime)
    let members = try self.members(2, log)
    for member in members { try group.join(member) }
    for _ in 0..<10 { members[0].tell(0) }
    for _ in 0..<9 { #expect(group.membersInOfferOrder.first?.offer(0) == .accepted) }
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
    for _ in 0..<800 { #expect(group.membersInOfferOrder.first?.offer(0) == .accepted) }
    // Choosing the better of two random members keeps the fullest one close to the mean. A single random choice would
    // leave it about twenty above.
    #expect(members.allSatisfy { (90...110).contains($0.pendingMessageCount) })
    self.world.settle()
    #expect(self.world.shutdown())
  }

  @Test("Members that end or leave are dropped, and no member is added twice")
  func leaving() throws {
    let log = Log<Int>()
    let group = BalancedActorGroup<Int>(in: self.world.runtime)
    let members = try self.members(3, log)
    for member in members + members { try group.join(member) }
    #expect(group.members == members)
    members[0].stop()
    self.world.settle()
    group.leave(members[1])
    #expect(group.members == [members[2]])
    #expect(group.membersInOfferOrder.first?.offer(0) == .accepted)
    self.world.settle()
    #expect(log.entries == [2])
    try group.join(members[0])
    #expect(group.members == [members[2]], "it has ended")
    members[2].stop()
    self.world.settle()
    #expect(group.membersInOfferOrder.isEmpty)
    #expect(self.world.shutdown())
  }

  @Test("The order of offers has each member once")
  func order() throws {
    let group = BalancedActorGroup<Int>(in: self.world.runtime)
    let members = try self.members(3, Log())
    for member in members { try group.join(member) }
    for _ in 0..<20 {
      let order = group.membersInOfferOrder
      #expect(order.count == 3 && Set(order) == Set(members))
    }
    #expect(self.world.shutdown())
  }

  @Test("The number of members is limited")
  func bound() throws {
    var limits = ActorLimits()
    limits.groupMemberCountMax = 1
    let world = World(limits: limits)
    let group = BalancedActorGroup<Int>(in: world.runtime)
    let members = try (0..<2).map { _ in try world.runtime.spawn { Script<Int> { _, _ in } } }
    try group.join(members[0])
    #expect(throws: GroupError.tooManyMembers) { try group.join(members[1]) }
    #expect(world.shutdown())
  }
}
