// SPDX-License-Identifier: Apache-2.0

/// An actor's phase, mailbox and next step. Only decides: the cell stores it under a lock and performs the steps.
///
/// The *turn* is exclusive. Its holder alone accesses the actor's own state, handles messages, and performs restart and
/// end. The turn is free while the actor is idle, or waits for the end of its children or for the pause before a
/// restart.
struct ActorCellState {
  enum Phase: UInt8, Sendable {
    /// Messages are handled. While the turn is free, the mailbox is empty.
    case running
    /// The actor has failed: its children end, a pause passes, a new state is made. Messages wait in the mailbox.
    case restarting
    /// No messages are accepted. The children end, then the actor.
    case ending
    case ended
  }

  /// Fields that few actors need at a time, allocated on demand.
  final class RareFields: @unchecked Sendable {
    // Unchecked: accessed only under the cell's lock. Only `ActorCell.end()` also accesses it without the lock, when
    // the actor has ended.
    var name: String?
    var waiting = EnvelopeQueue()
    var children: [UInt64: ActorCell] = [:]
    /// Notified of this actor's end.
    var observers: [ObjectIdentifier: EndObserver] = [:]
    /// This actor's watches on others.
    var watches: [ObjectIdentifier: Watch] = [:]
    var failure: ActorFailure?
    var endReason: EndReason?
    var isEscalated = false
    var restarts = RestartRecord()
    var restartDelay = Duration.zero
    var restartTimer: RestartTimer?
    /// Whether the pause before the restart is over.
    var isRestartDue = false
  }

  private(set) var phase = Phase.running
  /// True at first, because `spawn` holds the turn until it has made the actor's own state.
  private(set) var isTurnTaken = true
  /// The number of a task that holds the turn. It distinguishes a former task from the current one.
  typealias TurnTaskNumber = UInt32
  /// The number of the last task that got the turn.
  private(set) var turnTaskNumber: TurnTaskNumber = 0
  private(set) var mailbox = EnvelopeQueue()
  var cancellableTurnTask: Task<Void, Never>?
  private var allocatedRareFields: RareFields?

  var rareFields: RareFields? { self.allocatedRareFields }

  mutating func ensureRareFields() -> RareFields {
    if let rare = self.allocatedRareFields { return rare }
    let rare = RareFields()
    self.allocatedRareFields = rare
    return rare
  }

  var takesMessages: Bool { self.phase == .running || self.phase == .restarting }
  /// The number of messages to handle, for choosing between members of a group.
  var pendingMessageCount: Int {
    self.mailbox.count + (self.isTurnTaken ? 1 : 0) + (self.allocatedRareFields?.waiting.count ?? 0)
  }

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
    case .running where self.mailbox.isEmpty && self.allocatedRareFields?.failure == nil:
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
    /// Handle the message. Also resume the sender whose waiting message has moved into the mailbox.
    case handle(Envelope, SendWaiter.Decision?)
    case fail(ActorFailure)
    /// Wait, then make a new state.
    case scheduleRestart(Duration)
    case makeState
    case end
    /// Nothing to do: the turn is free.
    case idle
  }

  /// The next step. The caller must hold the turn.
  mutating func nextStep() -> Step {
    switch self.phase {
    case .running:
      if let rare = self.allocatedRareFields, let failure = rare.failure {
        rare.failure = nil
        return .fail(failure)
      }
      guard let envelope = self.mailbox.popFirst() else {
        self.freeTurn()
        return .idle
      }
      return .handle(envelope, self.admitWaiting())
    case .restarting:
      let rare = self.ensureRareFields()
      if rare.isRestartDue {
        rare.isRestartDue = false
        rare.restartTimer = nil
        // Change the phase before the state is made: making it may add children and watches, which only this phase
        // accepts.
        self.phase = .running
        return .makeState
      }
      self.freeTurn()
      return rare.children.isEmpty && rare.restartTimer == nil ? .scheduleRestart(rare.restartDelay) : .idle
    case .ending: return .end
    case .ended: return .idle
    }
  }

  // MARK: Messages

  enum Admission {
    case queued
    /// Queued. The turn is reserved for a new task with this number, which the caller must start.
    case queuedForNewTask(UInt32)
    /// The message waits for room in the mailbox, in order.
    case waiting
    case refused(SendError)
  }

  /// Adds a message to the mailbox, or rejects it.
  ///
  /// - Parameter waits: whether the message may wait for room when the mailbox is full.
  mutating func admit(_ envelope: Envelope, waits: Bool, by options: ActorOptions) -> Admission {
    guard self.takesMessages else { return .refused(.stopped) }
    if self.mailbox.count >= options.mailboxMessageCountMax {
      guard waits else { return .refused(.mailboxFull) }
      let rare = self.ensureRareFields()
      guard rare.waiting.count < options.waitingSenderCountMax else { return .refused(.mailboxFull) }
      rare.waiting.append(envelope)
      return .waiting
    }
    // The mailbox has room after all. The sender has not begun to wait yet.
    if case .waiting(let sender) = envelope.kind { _ = sender.setOutcome(.admitted) }
    return self.append(envelope)
  }

  /// Adds the notice that a watched actor has ended, even to a full mailbox. Each watch sends at most one.
  mutating func admitEndNotice(_ envelope: Envelope) -> Admission {
    guard self.takesMessages else { return .refused(.stopped) }
    return self.append(envelope)
  }

  private mutating func append(_ envelope: Envelope) -> Admission {
    self.mailbox.append(envelope)
    guard !self.isTurnTaken, self.phase == .running else { return .queued }
    return .queuedForNewTask(self.takeTurnForTask())
  }

  /// Moves the first waiting message into the mailbox after another one has left it. A message whose sender has given
  /// up moves, too, and is dropped later: releasing it here could call back into this lock.
  private mutating func admitWaiting() -> SendWaiter.Decision? {
    guard let rare = self.allocatedRareFields, let envelope = rare.waiting.popFirst() else { return nil }
    self.mailbox.append(envelope)
    guard case .waiting(let sender) = envelope.kind else { return nil }
    let decision = sender.setOutcome(.admitted)
    if decision == nil { envelope.isCancelled = true }
    return decision
  }

  // MARK: Failure and restart

  /// Stores a failure for the next step.
  ///
  /// - Returns: the number of the task to start, if the turn was free.
  mutating func recordFailureAndClaimTurn(_ failure: ActorFailure) -> TurnTaskNumber? {
    guard self.phase == .running else { return nil }
    let rare = self.ensureRareFields()
    if rare.failure == nil { rare.failure = failure }
    return self.isTurnTaken ? nil : self.takeTurnForTask()
  }

  /// Decides whether a failed actor restarts or ends. The caller must hold the turn.
  ///
  /// - Returns: true if the actor restarts.
  mutating func beginRestartIfAllowed(_ failure: ActorFailure, by supervision: Supervision, now: ActorTime) -> Bool {
    guard self.phase == .running else { return false }
    let rare = self.ensureRareFields()
    var escalates = false
    switch supervision {
    case .stop: break
    case .escalate: escalates = true
    case .restart(let policy):
      if let pause = rare.restarts.recordRestart(at: now, by: policy) {
        self.phase = .restarting
        rare.restartDelay = pause
        rare.isRestartDue = false
        rare.restartTimer = nil
        return true
      }
      escalates = policy.limitAction == .escalate
    }
    self.phase = .ending
    rare.endReason = .failed(failure)
    rare.isEscalated = escalates
    return false
  }

  /// Records that the pause before a restart has begun.
  ///
  /// - Returns: false if the actor no longer restarts, or if the pause has begun already.
  mutating func beginRestartPause(_ timer: RestartTimer) -> Bool {
    guard self.phase == .restarting, let rare = self.allocatedRareFields, rare.restartTimer == nil else { return false }
    rare.restartTimer = timer
    return true
  }

  /// Records that the pause before a restart is over.
  ///
  /// - Returns: the number of the task to start, if the turn was free.
  mutating func restartTimerFired(_ timer: RestartTimer) -> TurnTaskNumber? {
    guard self.phase == .restarting, let rare = self.allocatedRareFields, rare.restartTimer === timer else {
      return nil
    }
    rare.isRestartDue = true
    return self.isTurnTaken ? nil : self.takeTurnForTask()
  }

  // MARK: The end

  /// Begins the end of the actor, and rejects messages from now on.
  ///
  /// - Returns: the task of an async handler that may be running, and the number of the task to start, if the turn was
  ///   free.
  mutating func stop(_ reason: EndReason) -> (taskToCancel: Task<Void, Never>?, taskToStart: TurnTaskNumber?) {
    guard self.takesMessages else { return (nil, nil) }
    self.phase = .ending
    self.ensureRareFields().endReason = reason
    return (self.cancellableTurnTask, self.isTurnTaken ? nil : self.takeTurnForTask())
  }

  /// Removes and returns all messages that will not be handled.
  mutating func takeEnvelopes() -> (mailbox: EnvelopeQueue, waiting: EnvelopeQueue) {
    let envelopes = (self.mailbox, self.allocatedRareFields?.waiting ?? EnvelopeQueue())
    self.mailbox = EnvelopeQueue()
    self.allocatedRareFields?.waiting = EnvelopeQueue()
    return envelopes
  }

  /// Frees the turn if the ending actor still has children. The caller must hold the turn.
  ///
  /// - Returns: true if there are children; then the turn is free.
  mutating func freeTurnIfChildrenRemain() -> Bool {
    guard let rare = self.allocatedRareFields, !rare.children.isEmpty else { return false }
    self.freeTurn()
    return true
  }

  /// - Returns: false if the actor cannot have children now.
  mutating func addChild(_ child: ActorCell) -> Bool {
    guard self.phase == .running else { return false }
    self.ensureRareFields().children[child.number] = child
    return true
  }

  enum StepAfterLastChildEnd {
    case nothing
    case startTurnTask(UInt32)
    case scheduleRestart(Duration)
  }

  /// - Returns: the parent's next step, if it was waiting for its last child.
  mutating func removeChild(_ number: UInt64) -> StepAfterLastChildEnd {
    guard let rare = self.allocatedRareFields else { return .nothing }
    rare.children[number] = nil
    guard rare.children.isEmpty, !self.isTurnTaken else { return .nothing }
    switch self.phase {
    case .ending: return .startTurnTask(self.takeTurnForTask())
    case .restarting: return rare.restartTimer == nil ? .scheduleRestart(rare.restartDelay) : .nothing
    case .running, .ended: return .nothing
    }
  }

  /// Marks the actor as ended. The end reason remains available.
  mutating func end() -> RareFields {
    let rare = self.ensureRareFields()
    self.phase = .ended
    self.freeTurn()
    return rare
  }

  /// - Returns: the reason, if the actor has ended already.
  mutating func observe(_ observer: EndObserver) -> EndReason? {
    if self.phase == .ended { return self.allocatedRareFields?.endReason ?? .stopped }
    self.ensureRareFields().observers[ObjectIdentifier(observer)] = observer
    return nil
  }
}
