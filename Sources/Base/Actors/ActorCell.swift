// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// One actor, without its types: mailbox, turn, parent and children. Subclasses add messages and state.
///
/// An idle actor has no task. The first message starts a task that holds the turn until the mailbox is empty. A
/// question to an idle actor with a synchronous handler does not need the task: the asker takes the turn and runs the
/// handler itself. These calls do not nest, because a synchronous handler cannot ask, and telling never runs a handler.
@usableFromInline class ActorCell: @unchecked Sendable {
  // Unchecked: constants and a mutex. Fields of subclasses are guarded by the turn.
  let number: UInt64
  @usableFromInline let runtime: ActorRuntime
  /// nil if only the runtime supervises the actor.
  let parent: ActorCell?
  let options: ActorOptions
  let state = Mutex(ActorCellState())

  init(number: UInt64, runtime: ActorRuntime, parent: ActorCell?, options: ActorOptions) {
    self.number = number
    self.runtime = runtime
    self.parent = parent
    self.options = options
  }

  var address: ActorAddress { self.runtime.address(of: self.number) }

  /// Number of waiting messages, including the current one.
  var pendingMessageCount: Int { self.state.withLock { $0.pendingMessageCount } }

  var isEndingOrEnded: Bool { self.state.withLock { !$0.takesMessages } }

  // MARK: For subclasses. The caller must hold the turn.

  /// Whether the handler is async.
  var isAsync: Bool { false }
  func makeState() throws {}
  /// Ends the actor's own state. Does nothing if there is none.
  func dropState(_ reason: EndReason) {}
  func handle(_ envelope: Envelope) throws {}
  func handleAsync(_ envelope: Envelope) async throws {}

  // MARK: Messages

  /// Offers a message to the mailbox.
  ///
  /// - Parameter waits: whether the message may wait for room when the mailbox is full.
  /// - Returns: why the message was rejected, or nil. The caller must tell its sender.
  func post(_ envelope: Envelope, waits: Bool) -> SendError? {
    let admission = self.state.withLock { $0.admit(envelope, waits: waits, by: self.options) }
    return self.perform(admission)
  }

  /// Adds the notice that a watched actor has ended to the mailbox. Does nothing if this actor has ended.
  func postEndNotice(_ envelope: Envelope) {
    let admission = self.state.withLock { $0.admitEndNotice(envelope) }
    _ = self.perform(admission)
  }

  private func perform(_ admission: ActorCellState.Admission) -> SendError? {
    switch admission {
    case .queued, .waiting: return nil
    case .queuedForNewTask(let burst):
      self.startTurnTask(burst)
      return nil
    case .refused(let error): return error
    }
  }

  // MARK: The turn

  /// Starts the task that holds the turn from now on.
  func startTurnTask(_ taskNumber: UInt32) {
    // Detached, so that handlers do not inherit the priority and the task-local values of the first sender.
    let task = Task.detached(executorPreference: self.runtime.executor) { await self.runStepsUntilIdle() }
    // Only an async handler can react to cancellation.
    guard self.isAsync else { return }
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
      case .handle(let envelope, let sender):
        sender?.resumeSender()
        guard self.isStillWanted(envelope) else { continue }
        do {
          if self.isAsync { try await self.handleAsync(envelope) } else { try self.handle(envelope) }
        } catch {
          self.recordHandlerError(error, at: envelope)
        }
      case .fail(let failure): self.handleFailure(failure)
      case .scheduleRestart(let pause):
        self.scheduleRestart(pause)
        return
      case .makeState: self.remakeState()
      case .end:
        self.end()
        return
      case .idle: return
      }
    }
  }

  /// Returns false if a message from the mailbox is obsolete: its sender has given up, or its watch was cancelled.
  private func isStillWanted(_ envelope: Envelope) -> Bool {
    if envelope.isCancelled { return false }
    switch envelope.kind {
    case .tell, .waiting: return true
    case .ask(let token): return !token.isAnsweredOrAbandoned
    case .notice(let watch):
      let isWanted = watch.finishUnlessCancelled()
      self.removeWatchOnOther(watch)
      return isWanted
    }
  }

  private func recordHandlerError(_ error: any Error, at envelope: Envelope) {
    if case .ask(let token) = envelope.kind { token.setFallbackError(.failed) }
    self.recordFailure(ActorFailure(error))
  }

  /// Records that a handler threw while its sender ran it.
  @usableFromInline final func recordHandlerError(_ error: any Error, at token: AnyReplyToken) {
    token.setFallbackError(.failed)
    self.recordFailure(ActorFailure(error))
  }

  func recordFailure(_ failure: ActorFailure) {
    if let burst = self.state.withLock({ $0.recordFailureAndClaimTurn(failure) }) { self.startTurnTask(burst) }
  }

  /// Takes the turn if the actor is idle, so that the sender can run the handler. Always false for async handlers.
  @usableFromInline final func takeTurnIfIdle() -> Bool {
    !self.isAsync && self.state.withLock { $0.takeTurnIfIdle() }
  }

  /// Runs `body` with the turn if the actor is idle, and returns its result; otherwise returns false.
  final func runIfIdle(_ body: () -> Bool) -> Bool {
    guard self.state.withLock({ $0.takeTurnIfIdle() }) else { return false }
    defer { self.releaseTurn() }
    return body()
  }

  /// Returns the turn that was taken to run one handler on the sender's thread, or to make the first state.
  @usableFromInline final func releaseTurn() {
    if let burst = self.state.withLock({ $0.handOverTurn() }) { self.startTurnTask(burst) }
  }
}
