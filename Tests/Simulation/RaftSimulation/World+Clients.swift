// SPDX-License-Identifier: Apache-2.0

import Linearizability
import Raft

/// A client's pending operation.
struct ClientOperation {
  var client: Int
  var key: Int
  var isRead: Bool
  /// The greatest log index that any client had seen when this operation began. The operation must not see an older
  /// state.
  var floor: LogIndex
}

// Each client runs one operation at a time, at any member.
extension World {
  private static let patience: UInt64 = 600_000_000

  mutating func scheduleClient(_ client: Int) {
    self.schedule(after: self.number(0...(2 * self.scenario.thinkTime))) { $0.act(client) }
  }

  private mutating func act(_ client: Int) {
    let key = Int.random(in: 0..<self.scenario.keys, using: &self.random)
    let isRead =
      Double.random(in: 0..<1, using: &self.random) < self.scenario.readPart || self.time < self.writesRestUntil
    let value = Int(self.nextNumber())
    var input = RegisterModel<Int>.Input.read
    if !isRead {
      if self.happens(perThousand: 300), let node = self.nodes.randomElement(using: &self.random) {
        input = .compareAndSet(expected: node.machine[key], new: value)
      } else {
        input = .write(value)
      }
    }
    // Writes usually go to a member that considers itself leader. Often several members do.
    var target = Int.random(in: 0..<self.nodes.count, using: &self.random)
    if !isRead || self.happens(perThousand: 500) {
      let leaders = self.nodes.indices.filter { self.nodes[$0].replica?.role == .leader }
      target = leaders.randomElement(using: &self.random) ?? target
    }
    let operation = self.history.invoke(input, on: "\(key)", by: client, at: self.time)
    self.operations[operation] = ClientOperation(
      client: client, key: key, isRead: isRead, floor: self.judge.seen)
    let life = self.nodes[target].life
    self.schedule(after: self.number(10_000...500_000)) { world in
      world.inLife(life, of: target) { $0.ask(target, operation, input) }
    }
    self.schedule(after: Self.patience) { world in
      guard world.operations[operation] != nil else { return }
      world.answer(operation, nil, at: nil)
    }
  }

  private mutating func ask(_ target: Int, _ operation: OperationID, _ input: RegisterModel<Int>.Input) {
    guard let asked = self.operations[operation] else { return }
    let number = self.nextNumber()
    let change: Command.Action
    switch input {
    case .read:
      self.nodes[target].reads[ReadID(number)] = operation
      return self.step(target, .read(ReadID(number)))
    case .write(let value): change = .write(value)
    case .compareAndSet(let expected, let new): change = .compareAndSet(from: expected ?? 0, to: new)
    }
    let command = Command(key: asked.key, action: change, number: number)
    guard self.accepts(command, target) else { return self.refuse(operation) }
    self.nodes[target].proposals[ProposalID(number)] = operation
    self.proposed[ProposalID(number)] = command
    let isLarge = !self.uplinks.isEmpty && !self.isHealing && self.happens(perThousand: 30)
    self.step(target, .propose(ProposalID(number), byteCount: Int(self.number(1...(isLarge ? 400_000 : 200)))))
  }

  /// Whether a member may propose a command. In a world with small disks, a leader first commits an entry of its own
  /// term. If it then has no space for the command, it asks another member to lead.
  private mutating func accepts(_ command: Command, _ number: Int) -> Bool {
    guard self.scenario.smallDisks > 0, let replica = self.nodes[number].replica, let start = replica.leadershipStart
    else { return true }
    guard replica.commit >= start else { return false }
    guard self.nodes[number].diskIsAlmostFull, command.needsSpace else { return true }
    if self.time >= self.nodes[number].keepsLeadingUntil {
      self.nodes[number].keepsLeadingUntil = self.time + 10_000_000_000
      self.step(number, .transferLeadership(to: nil))
    }
    return false
  }

  mutating func accepted(_ id: ProposalID, _ position: LogPosition, _ number: Int) {
    guard let command = self.proposed.removeValue(forKey: id) else { return }
    self.nodes[number].commands[position] = command
    if let operation = self.nodes[number].proposals.removeValue(forKey: id) {
      self.nodes[number].waiting[position] = operation
    }
  }

  mutating func rejected(_ id: ProposalID, _ rejection: ProposalRejection, _ number: Int) {
    self.proposed[id] = nil
    self.coverage.rejections += 1
    if let operation = self.nodes[number].proposals.removeValue(forKey: id) {
      self.refuse(operation)
    }
  }

  /// Ends a client's operation. `index` is the log index of the state that the answer rests on. A nil output means
  /// that the outcome is unknown.
  mutating func answer(_ id: OperationID, _ output: RegisterModel<Int>.Output?, at index: LogIndex?) {
    guard let operation = self.operations.removeValue(forKey: id) else { return }
    if let output { self.history.complete(id, with: output, at: self.time) } else { self.coverage.unknownOutcomes += 1 }
    if let index {
      // Linearizability by log index: an operation must see everything that clients had seen before it began.
      if index < operation.floor, self.scenario.judgesRecency {
        self.fail(.recency, "\(id) sees \(index.rawValue), after somebody saw \(operation.floor.rawValue)")
      }
      self.judge.clientSaw(index)
      if !operation.isRead { self.coverage.writesAnswered += 1 }
    }
    self.scheduleClient(operation.client)
  }

  /// Ends an operation that had no effect and never will.
  mutating func refuse(_ id: OperationID) {
    guard let operation = self.operations.removeValue(forKey: id) else { return }
    self.history.discard(id)
    self.scheduleClient(operation.client)
  }

  /// Checks that the clients' history is linearizable.
  mutating func checkHistory() {
    switch check(self.history, against: RegisterModel(initially: 0), stepsMax: 1_000_000) {
    case .linearizable: break
    case .violated(let explanation): self.fail(.linearizability, explanation.text)
    // The history has too much overlap and too many unknown outcomes. The log indexes were checked anyway.
    case .undecided: self.coverage.undecidedHistories += 1
    }
  }
}
