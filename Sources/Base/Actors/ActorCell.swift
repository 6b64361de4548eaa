// SPDX-License-Identifier: Apache-2.0

internal import Support

/// One actor, without its types: mailbox and turn. Subclasses add messages and state.
///
/// An idle actor has no task. The first message starts a task that holds the turn until the mailbox is empty.
@usableFromInline class ActorCell: @unchecked Sendable {
  // Unchecked: constants and a mutex. Fields of subclasses are guarded by the turn.
  let number: UInt64
  @usableFromInline let runtime: ActorRuntime
  let options: ActorOptions
  let state = Mutex(ActorCellState())

  init(number: UInt64, runtime: ActorRuntime, options: ActorOptions) {
    self.number = number
    self.runtime = runtime
    self.options = options
  }

  var address: ActorAddress { self.runtime.address(of: self.number) }

  /// Number of waiting messages, including the current one.
  var pendingMessageCount: Int { self.state.withLock { $0.pendingMessageCount } }

  var isEndingOrEnded: Bool { self.state.withLock { !$0.takesMessages } }

  // MARK: For subclasses. The caller must hold the turn.

  /// Ends the actor's own state.
  func dropState() {}
  func handle(_ envelope: Envelope) async throws {}

  // MARK: Messages

  /// Offers a message to the mailbox.
  func post(_ envelope: Envelope) -> OfferResult {
    let (result, taskNumber) = self.state.withLock { $0.admit(envelope, by: self.options) }
    if let taskNumber { self.startTurnTask(taskNumber) }
    return result
  }

  // MARK: The turn

  /// Starts the task that holds the turn from now on.
  private func startTurnTask(_ taskNumber: UInt32) {
    // Detached, so that handlers do not inherit the priority and the task-local values of the first sender.
    let task = Task.detached(executorPreference: self.runtime.executor) { await self.runStepsUntilIdle() }
    let isEnding = self.state.withLock { state in
      guard state.isTurnTaken, state.turnTaskNumber == taskNumber else { return false }
      state.cancellableTurnTask = task
      return state.phase == .ending
    }
    if isEnding { task.cancel() }
  }

  /// Performs the actor's steps until none is left, and yields regularly.
  private func runStepsUntilIdle() async {
    let countMax = self.runtime.limits.messageCountBeforeYield
    var count = 0
    while true {
      if count >= countMax {
        count = 0
        await Task.yield()
      }
      count += 1
      switch self.state.withLock({ $0.nextStep() }) {
      case .handle(let envelope):
        if let token = envelope.token, token.isAnsweredOrAbandoned { continue }
        do {
          try await self.handle(envelope)
        } catch {
          envelope.token?.setFallbackError(.failed)
          self.stop()
        }
      case .end:
        self.end()
        return
      case .idle: return
      }
    }
  }

  /// Runs `body` with the turn if the actor is idle, and returns its result; otherwise returns false.
  final func runIfIdle(_ body: () -> Bool) -> Bool {
    guard self.state.withLock({ $0.takeTurnIfIdle() }) else { return false }
    defer { self.releaseTurn() }
    return body()
  }

  private func releaseTurn() {
    if let taskNumber = self.state.withLock({ $0.handOverTurn() }) { self.startTurnTask(taskNumber) }
  }

  // MARK: The end

  /// Ends the actor after the current message, before all waiting ones. Returns at once.
  func stop() {
    let (task, taskNumber) = self.state.withLock { $0.stop() }
    task?.cancel()
    if let taskNumber { self.startTurnTask(taskNumber) }
  }

  /// Ends the actor. The caller must hold the turn.
  private func end() {
    var mailbox = self.state.withLock { $0.takeEnvelopes() }
    while let envelope = mailbox.popFirst() { envelope.token?.refuse(.stopped) }
    self.dropState()
    // Leave the registry first: a notified observer must not find the actor there.
    let waiters = self.runtime.registry.withLock { $0.removeTakingWaitersIfShutDown(self.number) }
    let observers = self.state.withLock { $0.end() }
    for observer in observers { observer.actorEnded() }
    for waiter in waiters { waiter.actorEnded() }
  }

  /// Notifies the observer when this actor ends, or at once if it has ended.
  func observe(_ observer: EndObserver) {
    if !self.state.withLock({ $0.addObserver(observer) }) { observer.actorEnded() }
  }

  func stopObserving(_ observer: EndObserver) { self.state.withLock { $0.removeObserver(observer) } }
}
