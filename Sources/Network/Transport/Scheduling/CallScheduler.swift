// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import Trust

/// Decides when the calls of one event loop begin, so that a flood delays other users and renewals only briefly.
///
/// - The loop begins calls for 2 ms, and then reads its sockets again. It is never idle in between, so the wall clock
///   is enough. A session only starts tasks, so they must run before the clock is read again.
/// - The later steps of running calls take no turns. So each principal may have only 512 running operations, or 32
///   once one is 200 ms old, and its further calls are *held*. Old operations stop counting while the loop keeps up:
///   they must be waiting for something else, perhaps for a held call.
///
/// Belongs to its event loop.
final class CallScheduler: @unchecked Sendable {
  private typealias Waiter = (turn: CallTurn, begin: () -> Void)

  /// Operations that count for their principal.
  struct Running: Sendable {
    fileprivate let scheduler: CallScheduler
    fileprivate let principal: TreePath?
    fileprivate let number: Int

    /// Call this once, on any thread.
    func end() {
      let eventLoop: any EventLoop = self.scheduler.eventLoop
      if eventLoop.inEventLoop { self.scheduler.end(self) } else { eventLoop.execute { self.scheduler.end(self) } }
    }
  }

  private struct Load {
    var batches: [Int: (count: Int, start: NIODeadline)] = [:]
    var count: Int = 0
  }

  static let runningCountMax: Int = 512
  private static let sliceDuration: TimeAmount = .milliseconds(2)
  private static let checkInterval: TimeAmount = .milliseconds(100)
  /// The loop keeps up if a timer is at most this late.
  private static let latenessMax: TimeAmount = .milliseconds(20)

  private let eventLoop: any EventLoop
  private unowned let work: WorkScheduler
  /// Nil until a call begins in this round of the loop.
  private var sliceEnd: NIODeadline?
  /// Whether the loop has gone from its sockets to its tasks. The next read then belongs to a new round.
  private var hasRunTasks: Bool = false
  /// The operations whose tasks may not have run yet.
  private var startedCount: Int = 0
  private var queue: TurnQueue<Waiter> = TurnQueue()
  private var hasScheduledTurn: Bool = false
  private var loads: [TreePath?: Load] = [:]
  private var lastNumber: Int = 0
  private var held: [TreePath?: [Waiter]] = [:]
  private var hasTimer: Bool = false
  /// After a turn so long that it has delayed renewals, turns are smaller until this time.
  private var smallTurnsEnd: NIODeadline = .distantPast

  var operationCountMax: Int { .now() < self.smallTurnsEnd ? 4 : CallTurn.operationCountMax }

  init(_ eventLoop: any EventLoop, pausingWith work: WorkScheduler) { (self.eventLoop, self.work) = (eventLoop, work) }

  /// Ends the slice of an earlier round, so that calls wait only if one round has too many.
  func noteSocketRead() { if self.hasRunTasks { (self.sliceEnd, self.startedCount) = (nil, 0) } }

  func endPause() {
    self.sliceEnd = nil
    self.giveTurn()
  }

  /// Returns false if the call must wait.
  func beginIfFree(_ turn: CallTurn) -> Bool {
    if self.work.isShutDown { return true }
    guard self.queue.isEmpty, self.startedCount < CallTurn.operationCountMax, !self.isSliceOver,
      self.loads.isEmpty || !self.isFull(turn.principal)
    else { return false }
    if self.sliceEnd == nil { self.beginSlice() }
    return true
  }

  /// Runs `begin` in the call's turn, or when the call is abandoned.
  func enqueue(_ turn: CallTurn, _ begin: @escaping () -> Void) {
    self.queue.add((turn, begin), of: turn.principal, hasBegun: false)
    self.scheduleTurn()
  }

  private var isSliceOver: Bool { self.sliceEnd.map { .now() >= $0 } ?? false }

  private func beginSlice() {
    (self.sliceEnd, self.hasRunTasks) = (.now() + Self.sliceDuration, false)
    self.eventLoop.execute { self.hasRunTasks = true }
  }

  /// Chooses the next call after the present one and its child tasks have run, so that their time counts.
  private func scheduleTurn() {
    guard !self.queue.isEmpty, !exchange(&self.hasScheduledTurn, with: true) else { return }
    self.eventLoop.execute { [start = NIODeadline.now()] in
      self.eventLoop.execute {
        if .now() > start + .milliseconds(500) { self.smallTurnsEnd = .now() + .seconds(10) }
        self.hasScheduledTurn = false
        if !self.work.pauseCalls(isSliceOver: self.isSliceOver) { self.giveTurn() }
      }
    }
  }

  private func giveTurn() {
    self.startedCount = 0
    guard !self.queue.isEmpty else { return }
    if self.sliceEnd == nil { self.beginSlice() }
    let now: NIODeadline = .now()
    let abandoned: [Waiter] = self.queue.removeAbandoned(at: now) { $0.turn.abandonment?.isAbandoned == true }
    for call in abandoned { call.begin() }
    // Several begin, because a read can use up each slice. During a shutdown, all run in one round of the loop.
    var rest: Int = self.operationCountMax / 4
    while let call = self.queue.popNext(at: now) {
      guard self.work.isShutDown || !self.isFull(call.turn.principal) else {
        self.held[call.turn.principal, default: []].append(call)
        continue
      }
      call.begin()
      rest -= 1
      guard self.work.isShutDown || rest > 0 && self.startedCount < self.operationCountMax else { break }
    }
    self.scheduleTurn()
    self.checkLoadsLater()
  }

  // MARK: Running operations

  private func isFull(_ principal: TreePath?) -> Bool {
    guard let load = self.loads[principal], load.count >= self.operationCountMax else { return false }
    // On a busy machine, far fewer operations take seconds.
    let overdue: NIODeadline = .now() - Self.checkInterval - Self.checkInterval
    return load.count >= Self.runningCountMax || load.batches.values.contains { $0.start <= overdue }
  }

  func noteRunning(_ count: Int, of principal: TreePath?) -> Running {
    self.startedCount += count
    self.lastNumber += 1
    self.loads[principal, default: Load()].batches[self.lastNumber] = (count, .now())
    self.loads[principal]?.count += count
    return Running(scheduler: self, principal: principal, number: self.lastNumber)
  }

  private func end(_ running: Running) {
    guard let batch = self.loads[running.principal]?.batches.removeValue(forKey: running.number) else { return }
    self.loads[running.principal]?.count -= batch.count
    let count: Int = self.loads[running.principal]?.count ?? 0
    if count == 0 { self.loads[running.principal] = nil }
    // Wait for room for several, because all held calls pass the queue again.
    guard !self.held.isEmpty, count <= Self.runningCountMax * 3 / 4, !self.isFull(running.principal) else { return }
    for call in self.held.removeValue(forKey: running.principal) ?? [] { self.enqueue(call.turn, call.begin) }
  }

  private func checkLoadsLater() {
    guard !self.held.isEmpty, !exchange(&self.hasTimer, with: true) else { return }
    let start: NIODeadline = .now()
    self.work.schedule(at: start + Self.checkInterval, on: self.eventLoop) {
      self.hasTimer = false
      guard self.work.isShutDown || .now() < start + Self.checkInterval + Self.latenessMax else {
        return self.checkLoadsLater()
      }
      let oldest: NIODeadline = self.work.isShutDown ? .distantFuture : start - Self.checkInterval
      for principal in self.held.keys {
        for (number, batch) in self.loads[principal]?.batches ?? [:] where batch.start <= oldest {
          self.end(Running(scheduler: self, principal: principal, number: number))
        }
      }
      self.checkLoadsLater()
    }
  }
}
