// SPDX-License-Identifier: Apache-2.0

import Raft

/// A Raft group in virtual time whose members connect with headers, as nodes do. A ``RollbackStory`` directs it.
///
/// `Raft` makes every decision: when positions are recorded, which connection is refused, and who abstains.
struct RollbackWorld {
  typealias Action = (inout RollbackWorld) -> Void

  struct Machine {
    var id: MemberID
    var disk: Disk
    var replica: Replica?
    /// Incremented at each start and crash. Actions of an earlier run are dropped.
    var run: UInt64 = 0
    var recorder: AcknowledgementRecorder = AcknowledgementRecorder()
    var applied: LogIndex = .zero
    /// The last applied table, which survives a crash, and the index of its entry.
    var table: (index: LogIndex, positions: AcknowledgedPositions) = (.zero, AcknowledgedPositions())
    var wasRolledBack: Bool = false
    var wakeAt: UInt64 = .max
    /// The run of each machine that has accepted a connection from this one.
    var connections: [Int: UInt64] = [:]
    var connecting: Set<Int> = []
  }

  static let millisecond: UInt64 = 1_000_000

  var machines: [Machine]
  var random: SeededGenerator
  var isWriting: Bool = true
  var outcome: RollbackStory.Outcome = RollbackStory.Outcome()
  /// The position of each entry that a healthy member has applied.
  private(set) var committed: [LogPosition] = []
  private(set) var time: UInt64 = 0
  let checksConnections: Bool
  private let initial: PersistentState
  private var queue: EventQueue<Action> = EventQueue()
  private var tables: [LogPosition: AcknowledgedPositions] = [:]
  private var leaders: [Term: MemberID] = [:]

  init(_ membership: Membership, seed: UInt64, checksConnections: Bool) {
    self.initial = .initial(membership)
    self.machines = membership.voters.map { Machine(id: $0, disk: Disk(.initial(membership))) }
    self.random = SeededGenerator(seed: seed)
    self.checksConnections = checksConnections
  }

  /// The leader of the highest term.
  var leader: Int? {
    self.machines.indices.filter { self.machines[$0].replica?.role == .leader }.max {
      self.machines[$0].disk.hardState.term < self.machines[$1].disk.hardState.term
    }
  }

  mutating func milliseconds(_ range: ClosedRange<UInt64>) -> UInt64 {
    UInt64.random(
      in: range.lowerBound * Self.millisecond...range.upperBound * Self.millisecond, using: &self.random)
  }

  mutating func wait(_ range: ClosedRange<UInt64>) {
    let end: UInt64 = self.time + self.milliseconds(range)
    while self.outcome.failure == nil, let next = self.queue.nextTime, next <= end, let item = self.queue.next() {
      self.time = item.time
      item.action(&self)
    }
    self.time = end
  }

  mutating func fail(_ failure: RollbackStory.Failure) { self.outcome.failure = self.outcome.failure ?? failure }

  /// Runs an action after some milliseconds, unless the machine crashes first.
  private mutating func after(_ range: ClosedRange<UInt64>, on number: Int, _ action: @escaping Action) {
    let run: UInt64 = self.machines[number].run
    let time: UInt64 = self.time + self.milliseconds(range)
    self.queue.schedule({ if $0.machines[number].run == run { action(&$0) } }, at: time)
  }

  // MARK: - Machines

  mutating func start(_ number: Int) {
    guard self.machines[number].replica == nil else { return }
    let machine: Machine = self.machines[number]
    let configuration: ReplicaConfiguration = ReplicaConfiguration(
      member: machine.id, incarnation: GroupIncarnation(1), seed: self.random.next())
    guard let replica = try? Replica(configuration, restoring: machine.disk.state, at: Instant(nanoseconds: self.time))
    else { return self.fail(.stuck("a member cannot start")) }
    self.machines[number] = Machine(
      id: machine.id, disk: machine.disk, replica: replica, run: machine.run + 1,
      recorder: AcknowledgementRecorder(interval: 400 * Self.millisecond), table: machine.table,
      wasRolledBack: machine.wasRolledBack)
    self.step(number, .wake)
    self.tick(number)
  }

  mutating func crash(_ number: Int) {
    self.machines[number].disk.crash(using: &self.random)
    self.machines[number].replica = nil
    self.machines[number].run += 1
  }

  /// Restarts a machine as a new member with an empty disk.
  mutating func replaceStore(_ number: Int) {
    let id: MemberID = MemberID((self.machines.map(\.id.rawValue).max() ?? 0) + 1)
    self.machines[number] = Machine(id: id, disk: Disk(self.initial), run: self.machines[number].run + 1)
    self.start(number)
  }

  /// The periodic work of a node.
  private mutating func tick(_ number: Int) {
    self.after(50...100, on: number) { $0.tick(number) }
    for other in self.machines.indices where other != number { self.connect(number, to: other) }
    guard let replica = self.machines[number].replica, let start = replica.leadershipStart,
      self.machines[number].applied >= start
    else { return }
    let stored: AcknowledgedPositions = self.machines[number].table.positions
    let now: Instant = Instant(nanoseconds: self.time)
    if let table = self.machines[number].recorder.nextRecord(for: replica, stored: stored, at: now) {
      self.tables[LogPosition(index: replica.last.index.next, term: replica.hardState.term)] = table
      self.step(number, .propose(ProposalID(rawValue: 0), byteCount: 1))
    }
    if self.isWriting { self.step(number, .propose(ProposalID(rawValue: 0), byteCount: 1)) }
    self.updateMembership(number, replica.status)
  }

  /// Replaces former stores with new ones, which vote once they have caught up.
  private mutating func updateMembership(_ number: Int, _ status: ReplicaStatus) {
    let ids: [MemberID] = self.machines.map(\.id)
    let voters: [MemberID] = ids.filter { id in
      status.membership.isVoter(id) || status.members.contains { $0.member == id && $0.match >= status.commit }
    }
    guard !status.membershipIsPending,
      let target = Membership(voters: voters, learners: ids.filter { !voters.contains($0) }),
      target != status.membership
    else { return }
    self.step(number, .changeMembership(ProposalID(rawValue: 0), to: target, expecting: status.membershipIndex))
  }

  // MARK: - Connections

  private func isConnected(_ sender: Int, to receiver: Int) -> Bool {
    self.machines[sender].connections[receiver] == self.machines[receiver].run
  }

  private mutating func connect(_ sender: Int, to receiver: Int) {
    guard !self.isConnected(sender, to: receiver), let last = self.machines[sender].replica?.last,
      self.machines[sender].connecting.insert(receiver).inserted
    else { return }
    // Some headers are so slow that they are stale when they arrive.
    self.after(self.random.next().isMultiple(of: 8) ? 200...900 : 1...5, on: sender) { world in
      world.machines[sender].connecting.remove(receiver)
      world.receiveHeader(last, from: sender, at: receiver)
    }
  }

  private mutating func receiveHeader(_ last: LogPosition, from sender: Int, at receiver: Int) {
    guard let membership = self.machines[receiver].replica?.membership else { return }
    let (id, run): (MemberID, UInt64) = (self.machines[sender].id, self.machines[sender].run)
    guard self.checksConnections,
      let position = self.machines[receiver].table.positions.refusal(of: id, endingAt: last, in: membership)
    else {
      self.machines[receiver].recorder.noteConnection(from: id, run: run, endingAt: last)
      self.machines[sender].connections[receiver] = self.machines[receiver].run
      return
    }
    self.after(1...50, on: sender) { world in
      world.call(sender) { $0.refused(forLacking: position, at: $1, into: &$2) }
      if world.machines[sender].replica?.isRolledBack == false {
        world.outcome.staleHeaderCount += 1
      } else if !world.machines[sender].wasRolledBack {
        world.fail(.falseAccusation)
      }
    }
  }

  private mutating func send(_ message: Message, from sender: Int, to member: MemberID) {
    guard let receiver = self.machines.firstIndex(where: { $0.id == member }), self.isConnected(sender, to: receiver)
    else { return }
    let id: MemberID = self.machines[sender].id
    self.after(1...3, on: receiver) { $0.step(receiver, .received(message, from: id)) }
  }

  // MARK: - The driver

  private mutating func step(_ number: Int, _ event: Event) { self.call(number) { $0.step(event, at: $1, into: &$2) } }

  private mutating func call(_ number: Int, _ body: (inout Replica, Instant, inout [Effect]) -> Void) {
    guard self.outcome.failure == nil, var replica = self.machines[number].replica.take() else { return }
    var effects: [Effect] = []
    body(&replica, Instant(nanoseconds: self.time), &effects)
    replica.flush(at: Instant(nanoseconds: self.time), into: &effects)
    self.machines[number].replica = replica
    for effect in effects { self.perform(effect, of: replica, number) }
    let wakeAt: UInt64 = max(replica.wakeAt.nanoseconds, self.time)
    guard wakeAt < self.machines[number].wakeAt else { return }
    self.machines[number].wakeAt = wakeAt
    self.queue.schedule(
      { world in
        guard world.machines[number].wakeAt == wakeAt else { return }
        world.machines[number].wakeAt = .max
        world.step(number, .wake)
      }, at: wakeAt)
  }

  private mutating func perform(_ effect: Effect, of replica: Replica, _ number: Int) {
    switch effect {
    case .send(let message, let member): self.send(message, from: number, to: member)
    case .persist(let write):
      self.machines[number].disk.begin(write, write.entries.map { Disk.Entry(header: $0, command: nil) })
      self.after(1...8, on: number) { world in
        if let id = world.machines[number].disk.finishOldest() { world.step(number, .persisted(id)) }
      }
    case .apply(let index): self.apply(through: index, of: replica, number)
    case .leadershipChanged(let leadership) where leadership.role == .leader:
      let former: MemberID? = self.leaders.updateValue(self.machines[number].id, forKey: leadership.term)
      if former != nil { self.fail(.secondLeader) }
      // A late winner of an earlier term can commit nothing.
      if let last = self.committed.last, leadership.term >= last.term, replica.term(at: last.index) != last.term {
        self.fail(.lostWrite)
      }
    default: break
    }
  }

  private mutating func apply(through index: LogIndex, of replica: Replica, _ number: Int) {
    while self.machines[number].applied < index {
      let next: LogIndex = self.machines[number].applied.next
      let position: LogPosition = LogPosition(index: next, term: replica.term(at: next) ?? .zero)
      self.machines[number].applied = next
      if next > self.machines[number].table.index, let table = self.tables[position] {
        self.machines[number].table = (next, table)
      }
      if next.rawValue > self.committed.count {
        self.committed.append(position)
      } else if self.committed[Int(next.rawValue) - 1] != position {
        // Until it is refused, a rolled-back member can apply replaced entries to the store that it will give up.
        if !self.machines[number].wasRolledBack || self.machines.count == 2 { self.fail(.lostWrite) }
      }
    }
  }
}
