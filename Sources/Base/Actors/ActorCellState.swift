// SPDX-License-Identifier: Apache-2.0

/// An actor's phase, mailbox and next step. Only decides: the cell stores it under a lock and performs the steps.
///
/// The *turn* is exclusive. Its holder alone accesses the actor's own state, handles messages, and ends the actor.
struct ActorCellState {
  enum Phase: UInt8, Sendable {
    /// Messages are handled. While the turn is free, the mailbox is empty.
    case running
    /// No messages are accepted.
    case ending
    case ended
  }

  private(set) var phase = Phase.running
  private(set) var isTurnTaken: Bool = false
  /// The number of a task that holds the turn. It distinguishes a former task from the current one.
  typealias TurnTaskNumber = UInt32
  /// The number of the last task that got the turn.
  private(set) var turnTaskNumber: TurnTaskNumber = 0
  private(set) var mailbox = EnvelopeQueue()
  var cancellableTurnTask: Task<Void, Never>?
  private var observers: [ObjectIdentifier: EndObserver] = [:]

  var takesMessages: Bool { self.phase == .running }
  /// The number of messages to handle, for choosing between members of a group.
  var pendingMessageCount: Int { self.mailbox.count + (self.isTurnTaken ? 1 : 0) }

  // MARK: The turn

  /// Takes the turn if the actor is idle, so that a message would be handled at once.
  mutating func takeTurnIfIdle() -> Bool {
    guard !self.isTurnTaken, self.phase == .running else { return false }
    assert(self.mailbox.isEmpty)
    self.isTurnTaken = true
    return true
  }

  /// Takes the turn for a new task.
  ///
  /// - Returns: the task's number.
  mutating func takeTurnForTask() -> TurnTaskNumber {
    self.isTurnTaken = true
    self.turnTaskNumber &+= 1
    return self.turnTaskNumber
  }

  /// - Returns: the number of the task that must take over the turn; nil if nothing is left to do and the turn is free.
  mutating func handOverTurn() -> TurnTaskNumber? {
    switch self.phase {
    case .running where self.mailbox.isEmpty:
      self.isTurnTaken = false
      return nil
    case .ended: return nil
    default: return self.takeTurnForTask()
    }
  }

  private mutating func freeTurn() {
    self.isTurnTaken = false
    self.cancellableTurnTask = nil
  }

  enum Step {
    case handle(Envelope)
    case end
    /// Nothing to do: the turn is free.
    case idle
  }

  /// The next step. The caller must hold the turn.
  mutating func nextStep() -> Step {
    switch self.phase {
    case .running:
      guard let envelope = self.mailbox.popFirst() else {
        self.freeTurn()
        return .idle
      }
      return .handle(envelope)
    case .ending: return .end
    case .ended: return .idle
    }
  }

  // MARK: Messages

  /// Adds a message to the mailbox, or rejects it.
  ///
  /// - Returns: the result, and the number of the task to start, if the turn was free.
  mutating func admit(_ envelope: Envelope, by options: ActorOptions) -> (OfferResult, TurnTaskNumber?) {
    guard self.takesMessages else { return (.stopped, nil) }
    let excessMax: Int = envelope.token == nil ? 0 : options.waitingSenderCountMax
    guard self.mailbox.count - options.mailboxMessageCountMax < excessMax else { return (.full, nil) }
    self.mailbox.append(envelope)
    return (.accepted, self.isTurnTaken ? nil : self.takeTurnForTask())
  }

  // MARK: The end

  /// Begins the end of the actor, and rejects messages from now on.
  ///
  /// - Returns: the task of a handler that may be running, and the number of the task to start, if the turn was free.
  mutating func stop() -> (taskToCancel: Task<Void, Never>?, taskToStart: TurnTaskNumber?) {
    guard self.takesMessages else { return (nil, nil) }
    self.phase = .ending
    return (self.cancellableTurnTask, self.isTurnTaken ? nil : self.takeTurnForTask())
  }

  /// Removes and returns all messages that will not be handled.
  mutating func takeEnvelopes() -> EnvelopeQueue {
    defer { self.mailbox = EnvelopeQueue() }
    return self.mailbox
  }

  /// Marks the actor as ended, and returns the observers to notify.
  mutating func end() -> [EndObserver] {
    self.phase = .ended
    self.freeTurn()
    defer { self.observers = [:] }
    return Array(self.observers.values)
  }

  /// - Returns: false if the actor has ended already.
  mutating func addObserver(_ observer: EndObserver) -> Bool {
    guard self.phase != .ended else { return false }
    self.observers[ObjectIdentifier(observer)] = observer
    return true
  }

  mutating func removeObserver(_ observer: EndObserver) { self.observers[ObjectIdentifier(observer)] = nil }
}
