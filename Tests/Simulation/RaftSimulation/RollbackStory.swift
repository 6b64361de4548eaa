// SPDX-License-Identifier: Apache-2.0

import Raft

/// Crashes members, replaces a store, and rolls back one disk once every other voter has a newer position of it.
package struct RollbackStory {
  package enum Failure: Hashable, Sendable {
    case lostWrite
    case secondLeader
    /// A member abstains although its disk was not rolled back.
    case falseAccusation
    case commitsWhileIdle
    case stuck(String)
  }

  package struct Outcome: Sendable {
    package var failure: Failure?
    /// Refusals of members whose logs had the entry by then.
    package var staleHeaderCount: Int = 0
    package var hasAbstained: Bool = false
  }

  private var world: RollbackWorld
  private let numbers: Range<Int>

  /// The same arguments give the same outcome.
  ///
  /// - Parameter checksConnections: false to accept every connection.
  package static func run(voters: Int, seed: UInt64, checksConnections: Bool = true) -> Outcome {
    guard let membership = Membership(voters: (0..<voters).map { MemberID(UInt64($0) + 1) }) else {
      return Outcome(failure: .stuck("there are no voters"))
    }
    var story: RollbackStory = RollbackStory(
      world: RollbackWorld(membership, seed: seed, checksConnections: checksConnections), numbers: 0..<voters)
    story.run()
    return story.world.outcome
  }

  private mutating func run() {
    self.crashAndStartAtRandom()
    if self.numbers.count > 2, self.flipCoin() {
      self.settle()
      self.world.replaceStore(self.anyNumber())
    }
    self.settle()
    self.crashAndStartAtRandom()
    let victim: Int = self.anyNumber()
    let copy: RollbackWorld.Machine = self.copyDisk(of: victim)
    self.missWrites(besides: victim)
    self.world.crash(victim)
    (self.world.machines[victim].disk, self.world.machines[victim].table) = (copy.disk, copy.table)
    self.world.machines[victim].wasRolledBack = true
    // Usually the members with the writes are gone. Otherwise their leader may stay in office.
    let running: [Int] = self.numbers.filter { self.world.machines[$0].replica != nil }
    let stopsOthers: Bool = self.flipCoin() || self.flipCoin()
    for number in self.numbers {
      if !running.contains(number) { self.world.start(number) } else if stopsOthers { self.world.crash(number) }
    }
    self.world.wait(500...1_200)
    if self.flipCoin() { self.crashAndStartAtRandom() }
    self.settle()
    if self.numbers.count > 2, self.world.checksConnections { self.replaceStore(of: victim) }
    self.expectIdleness()
  }

  private mutating func flipCoin() -> Bool { Bool.random(using: &self.world.random) }
  private mutating func anyNumber() -> Int { Int.random(in: self.numbers, using: &self.world.random) }

  private mutating func startAll() { for number in self.numbers { self.world.start(number) } }

  private mutating func crashAndStartAtRandom() {
    self.startAll()
    for _ in 0..<4 {
      self.world.wait(1...400)
      let number: Int = self.anyNumber()
      self.world.crash(number)
      if self.flipCoin() { self.world.start(number) }
    }
  }

  private mutating func wait(until what: String, _ condition: (RollbackWorld) -> Bool) {
    for _ in 0..<1_000 where self.world.outcome.failure == nil {
      if condition(self.world) { return }
      self.world.wait(20...40)
    }
    self.world.fail(.stuck(what))
  }

  /// Starts all members, and waits until each votes, and new writes are committed.
  private mutating func settle() {
    self.startAll()
    let count: Int = self.world.committed.count
    self.wait(until: "the cluster serves") { world in
      guard let leader = world.leader, let status = world.machines[leader].replica?.status else { return false }
      return world.committed.count > count + 2 && !status.membershipIsPending
        && status.membership.voters == world.machines.map(\.id).sorted()
    }
  }

  /// Copies a disk, and returns when all other members have a later position of it. The cluster may be idle meanwhile,
  /// if the member was stopped for the copy.
  private mutating func copyDisk(of victim: Int) -> RollbackWorld.Machine {
    var copy: RollbackWorld.Machine = self.world.machines[victim]
    if self.flipCoin() {
      self.settle()
      self.world.isWriting = false
      self.world.wait(0...1_200)
      self.world.crash(victim)
      copy = self.world.machines[victim]
    }
    copy.disk.crash(using: &self.world.random)
    let last: LogPosition = LogPosition(index: copy.disk.lastIndex, term: copy.disk.entries.last?.header.term ?? .zero)
    self.startAll()
    if self.numbers.count > 2 {
      self.wait(until: "the copy is outdated") { world in
        world.machines.allSatisfy { $0.id == copy.id || $0.table.positions.byMember[copy.id] ?? .zero > last }
      }
    }
    self.world.isWriting = true
    return copy
  }

  /// Stops as many other members as possible, and commits writes without them.
  private mutating func missWrites(besides victim: Int) {
    let others: [Int] = self.numbers.filter { $0 != victim }.shuffled(using: &self.world.random)
    for number in others.prefix((self.numbers.count - 1) / 2) { self.world.crash(number) }
    let count: Int = self.world.committed.count
    self.wait(until: "a majority commits") { $0.committed.count > count + 2 }
  }

  private mutating func replaceStore(of victim: Int) {
    self.wait(until: "the rolled-back member abstains") { $0.machines[victim].replica?.isRolledBack == true }
    self.world.outcome.hasAbstained = self.world.outcome.failure == nil
    self.world.replaceStore(victim)
    self.settle()
  }

  private mutating func expectIdleness() {
    self.world.isWriting = false
    self.world.wait(2_000...2_000)
    self.wait(until: "all members have applied everything") { world in
      world.machines.allSatisfy { $0.applied.rawValue == world.committed.count }
    }
    let count: Int = self.world.committed.count
    self.world.wait(1_000...1_000)
    if self.world.committed.count > count { self.world.fail(.commitsWhileIdle) }
  }
}
