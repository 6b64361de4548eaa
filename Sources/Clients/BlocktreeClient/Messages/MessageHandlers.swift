// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
private import Support
internal import Transport

private import struct Synchronization.Atomic
private import protocol Synchronization.AtomicRepresentable

/// The tasks in which a program handles messages, each one message at a time.
///
/// When a stream ends, tasks that handle calls are cancelled, because their answers could not be delivered any more.
/// Tasks that handle messages without a reply continue, because the senders were told that the program has received
/// them. They count towards the limit of the next stream.
final class MessageHandlers: Sendable {
  private final class Worker: Sendable {
    enum Phase: UInt8, AtomicRepresentable {
      /// Waits for a message, or handles a call.
      case interruptible
      /// Handles a message without a reply.
      case handlingSentMessage
      /// The stream has ended.
      case ended
    }

    private let phase = Atomic(Phase.interruptible)

    /// - Returns: false if the stream has ended.
    func beginSentMessage() -> Bool { self.change(.interruptible, to: .handlingSentMessage) }

    /// - Returns: false if the stream has ended.
    func endSentMessage() -> Bool { self.change(.handlingSentMessage, to: .interruptible) }

    private func change(_ phase: Phase, to next: Phase) -> Bool {
      self.phase.compareExchange(expected: phase, desired: next, ordering: .acquiringAndReleasing).exchanged
    }

    /// Notes that the stream has ended.
    ///
    /// - Returns: whether to cancel the task.
    func endStream() -> Bool { self.phase.exchange(.ended, ordering: .acquiringAndReleasing) == .interruptible }
  }

  private struct State {
    var tasks: [ObjectIdentifier: (worker: Worker, task: Task<Void, Never>)] = [:]
    /// Takes the answers to the calls of the present stream; nil if there is none.
    var replies: Outbox<FastCallReply>?
  }

  let inbox: MessageInbox
  private let countMax: Int
  private let handle: @Sendable (FastMessage) async -> FastCallReply.Answer?
  /// The caller's preference, which only child tasks inherit.
  private let executor: (any TaskExecutor)?
  private let state = Mutex(State())

  /// - Parameters:
  ///   - countMax: how many messages are handled at the same time, at least 1.
  ///   - handle: handles a message, and returns the answer to a call.
  init(
    of inbox: MessageInbox, countMax: Int, _ handle: @escaping @Sendable (FastMessage) async -> FastCallReply.Answer?
  ) {
    self.inbox = inbox
    self.countMax = countMax
    self.handle = handle
    self.executor = withUnsafeCurrentTask { $0?.unownedTaskExecutor?.asTaskExecutor() }
  }

  /// Begins to handle the messages of a stream.
  func begin(_ replies: Outbox<FastCallReply>) {
    self.state.withLock { state in
      state.replies = replies
      self.addWorkers(to: &state)
    }
  }

  private func addWorkers(to state: inout State) {
    guard let replies = state.replies else { return }
    while state.tasks.count < self.countMax {
      let worker = Worker()
      let task = Task(executorPreference: self.executor) { await self.run(worker, replies) }
      state.tasks[ObjectIdentifier(worker)] = (worker, task)
    }
  }

  private func run(_ worker: Worker, _ replies: Outbox<FastCallReply>) async {
    var hasOutlivedStream = false
    // A cancelled task leaves the other messages in the inbox.
    while !hasOutlivedStream, !Task.isCancelled, let message = await self.inbox.next() {
      if message.call != 0 {
        guard let answer = await self.handle(message) else { continue }
        replies.putIgnoringLimits(FastCallReply(call: message.call, answer), byteCount: answer.byteCount + 64)
      } else if worker.beginSentMessage() {
        _ = await self.handle(message)
        self.inbox.finishSentMessage()
        hasOutlivedStream = !worker.endSentMessage()
      } else {
        // This task is being cancelled.
        self.inbox.putBack(message)
        break
      }
    }
    self.state.withLock { state in
      state.tasks[ObjectIdentifier(worker)] = nil
      if hasOutlivedStream { self.addWorkers(to: &state) }
    }
  }

  /// Notes that the stream has ended. Returns when its calls are not handled any more.
  func endStream() async {
    let tasks = self.state.withLock { state in
      state.replies = nil
      return state.tasks.values.filter { $0.worker.endStream() }.map(\.task)
    }
    for task in tasks { task.cancel() }
    self.inbox.end()
    for task in tasks { await task.value }
  }

  /// Waits until no message is being handled.
  ///
  /// - Parameter gracePeriod: how long the handlers may continue after the caller is cancelled. Then they are
  ///   cancelled, too, because a handler may wait for that.
  func finish(gracePeriod: Duration = .seconds(10)) async {
    let tasks = self.state.withLock { $0.tasks.values.map(\.task) }
    let timer = Mutex<Task<Void, any Error>?>(nil)
    await withTaskCancellationHandler {
      for task in tasks { await task.value }
    } onCancel: {
      let started = Task {
        try await Task.sleep(for: gracePeriod)
        for task in tasks { task.cancel() }
      }
      timer.withLock { $0 = started }
    }
    timer.withLock { $0 }?.cancel()
  }

  /// Handles the messages that are still in the inbox, even if the caller is cancelled. Call this last.
  func handleRemainingMessages() async {
    self.inbox.finish()
    self.begin(Outbox(countMax: 1))
    for task in self.state.withLock({ $0.tasks.values.map(\.task) }) { await task.value }
  }
}

extension FastCallReply.Answer {
  fileprivate var byteCount: Int { if case .payload(let payload) = self { payload.data.count } else { 0 } }
}
