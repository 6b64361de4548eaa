// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Failure, restart and end. Methods that need the actor's turn say so.
extension ActorCell {
  // MARK: Restart

  /// Handles a failure. The caller must hold the turn.
  func handleFailure(_ failure: ActorFailure) {
    let now = self.runtime.clock.now
    let begins = self.state.withLock { $0.beginRestartIfAllowed(failure, by: self.options.supervision, now: now) }
    guard begins else { return }
    self.cancelWatchesAndDropState(.failed(failure))
    self.stopChildren()
  }

  /// Ends the state together with its watches. The watches go first, so that the next
  /// state gets no notice that it did not ask for.
  private func cancelWatchesAndDropState(_ reason: EndReason) {
    let watches = self.state.withLock { state -> [Watch] in
      guard let rare = state.rareFields else { return [] }
      let watches = Array(rare.watches.values)
      rare.watches = [:]
      return watches
    }
    for watch in watches { watch.cancel() }
    self.dropState(reason)
  }

  private func stopChildren() {
    let children = self.state.withLock { state in state.rareFields.map { Array($0.children.values) } ?? [] }
    for child in children { child.stop(.parentEnded) }
  }

  /// Waits before the new state is made. Messages stay queued during the pause. The turn is free, so that a stop can
  /// end the actor at once.
  func scheduleRestart(_ pause: Duration) {
    let timer = RestartTimer(self)
    guard self.state.withLock({ $0.beginRestartPause(timer) }) else { return }
    if pause <= .zero {
      timer.fire()
    } else {
      self.runtime.timers.arm(timer, at: self.runtime.clock.now.advanced(by: pause))
    }
  }

  fileprivate func restartTimerFired(_ timer: RestartTimer) {
    if let burst = self.state.withLock({ $0.restartTimerFired(timer) }) { self.startTurnTask(burst) }
  }

  /// Makes the state anew at a restart. The caller must hold the turn.
  func remakeState() {
    do { try self.makeState() } catch { self.recordFailure(ActorFailure(error)) }
  }

  // MARK: End

  /// Ends the actor after the current message, before all waiting ones. Returns at once.
  func stop(_ reason: EndReason) {
    let (task, burst) = self.state.withLock { $0.stop(reason) }
    task?.cancel()
    if let burst { self.startTurnTask(burst) }
  }

  /// Ends the actor. The caller must hold the turn. If children are left, another task continues after their end.
  func end() {
    var (mailbox, waiting) = self.state.withLock { $0.takeEnvelopes() }
    while let envelope = mailbox.popFirst() { self.discard(envelope) }
    while let envelope = waiting.popFirst() { self.discard(envelope) }
    self.stopChildren()
    if self.state.withLock({ $0.freeTurnIfChildrenRemain() }) { return }

    let reason = self.state.withLock { $0.rareFields?.endReason } ?? .stopped
    self.cancelWatchesAndDropState(reason)
    // Since the stop, `phase` has rejected new watches and children, so the actor has none left.
    let rare = self.state.withLock { $0.end() }
    if let timer = rare.restartTimer { self.runtime.timers.disarm(timer) }
    // Free the name before notifying the observers, so that they can give it to a successor.
    let waiters = self.runtime.registry.withLock { $0.removeTakingWaitersIfShutDown(self.number, name: rare.name) }
    let observers = Array(rare.observers.values)
    rare.observers = [:]
    for observer in observers { observer.actorEnded(reason) }
    if let parent = self.parent {
      // Record the failure first, so that a parent that restarts because of it handles no message before.
      if rare.isEscalated, case .failed(let failure) = reason { parent.recordFailure(failure) }
      parent.childHasEnded(self.number)
    }
    for waiter in waiters { waiter.actorEnded(reason) }
  }

  fileprivate func childHasEnded(_ number: UInt64) {
    switch self.state.withLock({ $0.removeChild(number) }) {
    case .nothing: break
    case .startTurnTask(let burst): self.startTurnTask(burst)
    case .scheduleRestart(let pause): self.scheduleRestart(pause)
    }
  }

  /// Reports a message that will not be handled: to its sender if it waits, otherwise as a dead letter.
  private func discard(_ envelope: Envelope) {
    switch envelope.kind {
    case .tell:
      self.runtime.deadLetters.add(to: self.address, typeName: envelope.typeName, reason: .stopped)
    case .waiting(let sender):
      if let decision = sender.setOutcome(.refused(.stopped)) {
        decision.resumeSender()
      } else if !envelope.isCancelled {
        // The message had been admitted, and its sender has continued.
        self.runtime.deadLetters.add(to: self.address, typeName: envelope.typeName, reason: .stopped)
      }
    case .ask(let token): token.refuse(.stopped)
    case .notice: break
    }
  }

  // MARK: Watches

  /// Notifies the observer when this actor ends, or at once if it has ended.
  func observe(_ observer: EndObserver) {
    if let reason = self.state.withLock({ $0.observe(observer) }) { observer.actorEnded(reason) }
  }

  func stopObserving(_ observer: EndObserver) {
    self.state.withLock { state in
      // After the end, `end()` notifies the observers without the lock, so the list must not change.
      if state.phase != .ended { state.rareFields?.observers[ObjectIdentifier(observer)] = nil }
    }
  }

  /// Stores a watch that this actor has on another one.
  func addWatchOnOther(_ watch: Watch) throws(WatchError) {
    let error = self.state.withLock { state -> WatchError? in
      guard state.phase == .running else { return .watcherEnded }
      let rare = state.ensureRareFields()
      guard rare.watches.count < self.runtime.limits.watchCountPerWatcherMax else { return .tooManyWatches }
      rare.watches[ObjectIdentifier(watch)] = watch
      return nil
    }
    if let error { throw error }
  }

  func removeWatchOnOther(_ watch: Watch) {
    self.state.withLock { $0.rareFields?.watches[ObjectIdentifier(watch)] = nil }
  }
}

/// The timer of the pause before a restart.
final class RestartTimer: TimerEntry, @unchecked Sendable {
  // Unchecked: it adds only a constant.
  private let cell: ActorCell

  init(_ cell: ActorCell) { self.cell = cell }

  override func fire() { self.cell.restartTimerFired(self) }
}
