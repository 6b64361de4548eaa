// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import NIOCore
private import NIOPosix

/// Interleaves the long work of one thread with its sockets. Walks (``LongWork``), reads (``ReadStep``) and calls
/// (``CallTurn``) share one pause, because the event loop reads its sockets only while all of them wait.
///
/// Belongs to its thread.
final class WorkScheduler: @unchecked Sendable {
  private typealias Waiter = (step: ReadStep, continuation: UnsafeContinuation<ReadStep.Turn, Never>)

  /// NIO does not round timers. This only needs to outlast the loop's check for ready tasks.
  private static let pauseDuration: TimeAmount = .microseconds(50)
  private static let timerDelayCountMax: Int = 4
  private static let stepsPerPoolThread: Int = 2
  /// Steps that hang in a thread pool delay each turn by at most this time.
  private static let poolWaitMax: TimeAmount = .milliseconds(100)

  private static let ofThread: ThreadSpecificVariable<WorkScheduler> = ThreadSpecificVariable()

  /// The scheduler of the calling thread. Do not keep it across a suspension.
  static var current: WorkScheduler {
    let eventLoop: (any EventLoop)? = MultiThreadedEventLoopGroup.currentEventLoop
    if let known = self.ofThread.currentValue, known.eventLoop === eventLoop { return known }
    let scheduler: WorkScheduler = WorkScheduler(eventLoop)
    self.ofThread.currentValue = scheduler
    return scheduler
  }

  private let eventLoop: (any EventLoop)?
  private var slice: WorkSlice = WorkSlice(at: .now(), processorTime: WorkScheduler.processorTime())
  private var isPausing: Bool = false
  /// A loop that shuts down fails all timers, and crashes if tasks keep scheduling more. So nothing waits any more.
  private(set) var isShutDown: Bool = false
  private var pausedTasks: [UnsafeContinuation<Void, Never>] = []
  private var queue: TurnQueue<Waiter> = TurnQueue()
  private var hasScheduledTurn: Bool = false
  private var poolStepCount: Int = 0
  private var poolStepCountMax: Int = .max
  private var lastTurn: NIODeadline = .distantPast
  private var hasPoolTimer: Bool = false
  /// Nil on a thread without an event loop.
  private(set) var calls: CallScheduler?

  private init(_ eventLoop: (any EventLoop)?) {
    self.eventLoop = eventLoop
    self.calls = eventLoop.map { CallScheduler($0, pausingWith: self) }
  }

  var hasEventLoop: Bool { self.eventLoop != nil }

  private static func processorTime() -> TimeAmount {
    var time: timespec = timespec()
    guard clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time) == 0 else { return NIODeadline.now() - .distantPast }
    return .seconds(Int64(time.tv_sec)) + .nanoseconds(Int64(time.tv_nsec))
  }

  // MARK: Pauses

  func mustPause() -> Bool {
    !self.isShutDown && (self.isPausing || self.slice.isOver(at: .now(), processorTime: Self.processorTime))
  }

  func beginSlice() { self.slice = WorkSlice(at: .now(), processorTime: Self.processorTime()) }

  /// Resumes the task after the next pause.
  func pause(_ task: UnsafeContinuation<Void, Never>) {
    guard let eventLoop else { return task.resume() }
    self.pausedTasks.append(task)
    self.beginPause(on: eventLoop)
  }

  private func beginPause(on eventLoop: any EventLoop) {
    if !exchange(&self.isPausing, with: true) { self.startPauseTimer(on: eventLoop, delayCount: 0) }
  }

  /// A timer that expires while tasks run counts as one more ready task, and no socket is read. So the timer starts
  /// only after the tasks that are ready have run.
  private func startPauseTimer(on eventLoop: any EventLoop, delayCount: Int) {
    let start: NIODeadline = .now()
    eventLoop.execute {
      if NIODeadline.now() - start > Self.pauseDuration, delayCount < Self.timerDelayCountMax {
        return self.startPauseTimer(on: eventLoop, delayCount: delayCount + 1)
      }
      self.schedule(at: .now() + Self.pauseDuration, on: eventLoop) { self.endPause() }
    }
  }

  func schedule(at deadline: NIODeadline, on eventLoop: any EventLoop, _ body: @escaping @Sendable () -> Void) {
    eventLoop.scheduleTask(deadline: deadline, body).futureResult.whenFailure { _ in
      self.isShutDown = true
      body()
    }
  }

  private func endPause() {
    self.isPausing = false
    self.beginSlice()
    // One read and each walk run in every slice. The first walk can use up the slice, so the walks rotate.
    self.giveTurn()
    let tasks: [UnsafeContinuation<Void, Never>] = exchange(&self.pausedTasks, with: [])
    for task in tasks.dropFirst() { task.resume() }
    tasks.first?.resume()
    self.calls?.endPause()
  }

  /// Returns whether waiting calls must wait for the end of a pause. Begins one if their slice is over.
  func pauseCalls(isSliceOver: Bool) -> Bool {
    guard let eventLoop, !self.isShutDown, self.isPausing || isSliceOver else { return false }
    self.beginPause(on: eventLoop)
    return true
  }

  // MARK: Reads

  private var isPoolFull: Bool { !self.isShutDown && self.poolStepCount >= self.poolStepCountMax }

  func turnIfFree(for step: ReadStep) -> ReadStep.Turn? {
    guard self.hasEventLoop, !self.isShutDown else { return ReadStep.Turn(scheduler: nil) }
    guard self.queue.isEmpty, !self.isPoolFull, !(step.computesOnEventLoop && self.mustPause()) else { return nil }
    return self.begin(step)
  }

  func enqueue(_ step: ReadStep, _ continuation: UnsafeContinuation<ReadStep.Turn, Never>) {
    guard self.hasEventLoop else { return continuation.resume(returning: ReadStep.Turn(scheduler: nil)) }
    self.queue.add((step, continuation), of: step.principal, hasBegun: step.hasBegun)
    self.scheduleTurn()
  }

  /// Can be called on any thread.
  func endPoolStep() {
    guard let eventLoop else { return }
    guard eventLoop.inEventLoop else { return eventLoop.execute { self.endPoolStep() } }
    self.poolStepCount -= 1
    self.scheduleTurn()
  }

  private func begin(_ step: ReadStep) -> ReadStep.Turn {
    self.lastTurn = .now()
    guard let threadCount = step.poolThreadCount else { return ReadStep.Turn(scheduler: nil) }
    self.poolStepCount += 1
    self.poolStepCountMax = Self.stepsPerPoolThread * threadCount
    return ReadStep.Turn(scheduler: self)
  }

  /// Chooses the next read after the present one has suspended, so that the present one can queue for its next step.
  private func scheduleTurn() {
    guard let eventLoop, !self.queue.isEmpty, !exchange(&self.hasScheduledTurn, with: true) else { return }
    eventLoop.execute {
      self.hasScheduledTurn = false
      if self.mustPause() { self.beginPause(on: eventLoop) } else { self.giveTurn() }
    }
  }

  private func giveTurn() {
    guard let eventLoop, !self.queue.isEmpty else { return }
    let now: NIODeadline = .now()
    for waiter in self.queue.removeAbandoned(at: now, where: { $0.step.abandonment?.isAbandoned == true }) {
      waiter.continuation.resume(returning: ReadStep.Turn(scheduler: nil))
    }
    // More steps would only move the backlog to the pool, which knows no principals and drops nothing.
    if self.isPoolFull, now < self.lastTurn + Self.poolWaitMax {
      guard !exchange(&self.hasPoolTimer, with: true) else { return }
      return self.schedule(at: self.lastTurn + Self.poolWaitMax, on: eventLoop) {
        self.hasPoolTimer = false
        self.scheduleTurn()
      }
    }
    // During a shutdown, all waiters run in one round of the loop.
    while let waiter = self.queue.popNext(at: now) {
      waiter.continuation.resume(returning: self.begin(waiter.step))
      guard self.isShutDown else { break }
    }
    self.scheduleTurn()
  }
}

/// The time for which a thread may compute before its long work must pause.
///
/// It counts processor time, because the wall clock cannot tell a long step from an idle thread.
struct WorkSlice {
  private static let duration: TimeAmount = .milliseconds(2)

  private let processorTimeAtEnd: TimeAmount
  /// Reading the processor time needs a system call, which is skipped until the slice can be over.
  private var earliestEnd: NIODeadline

  init(at now: NIODeadline, processorTime: TimeAmount) {
    self.processorTimeAtEnd = processorTime + Self.duration
    self.earliestEnd = now + Self.duration
  }

  mutating func isOver(at now: NIODeadline, processorTime: () -> TimeAmount) -> Bool {
    guard now >= self.earliestEnd else { return false }
    let rest: TimeAmount = self.processorTimeAtEnd - processorTime()
    guard rest > .zero else { return true }
    self.earliestEnd = now + rest
    return false
  }
}
