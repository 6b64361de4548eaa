// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The actors of one process: creates, finds and ends them.
///
/// The owner must call `shutdown()`: the runtime and its actors retain each other.
@usableFromInline package final class ActorRuntime: Sendable {
  /// The path of this process. This module does not interpret it.
  package let processPath: String
  /// Random at each start, so that addresses from an earlier start are not valid. Never zero.
  package let runID: UInt64
  package let limits: ActorLimits

  let clock: any ActorClock
  let executor: (any TaskExecutor)?
  let timers: TimerDriver
  let registry = Mutex(ActorRegistry())
  private let random: Mutex<ActorRandom>

  /// - Parameters:
  ///   - process: the process's path.
  ///   - incarnation: identifies this start of the process; nil for a random number.
  ///   - executor: runs handlers and timers; nil for Swift's global executor.
  ///   - seed: for random choices between members of a group; nil for a random one.
  package init(
    process: String, incarnation: UInt64? = nil, limits: ActorLimits = ActorLimits(),
    clock: any ActorClock = ContinuousActorClock(), executor: (any TaskExecutor)? = nil, seed: UInt64? = nil
  ) {
    self.processPath = process
    self.runID = incarnation ?? .random(in: 1 ... .max)
    self.limits = limits
    self.clock = clock
    self.executor = executor
    self.timers = TimerDriver(clock: clock, executor: executor)
    self.random = Mutex(ActorRandom(seed: seed ?? .random(in: 0 ... .max)))
  }

  func address(of number: UInt64) -> ActorAddress {
    ActorAddress(trusted: self.processPath, incarnation: self.runID, number: number)
  }

  /// A seed for another random number generator.
  func newSeed() -> UInt64 { self.random.withLock { $0.next() } }

  // MARK: Making actors

  /// Spawns an actor with the state that `make` returns.
  package func spawn<Behaviour: ActorBehaviour>(
    _ options: ActorOptions = .standard, make: @Sendable () -> sending Behaviour
  ) throws(SpawnError) -> ActorRef<Behaviour.Message> {
    let number = self.registry.withLock { $0.newNumber() }
    let cell = BehaviourCell(make(), number: number, runtime: self, options: options)
    // Swift cannot infer a typed `throws` through `withLock`, so the closure returns the error as a value.
    let refusal = self.registry.withLock { registry -> SpawnError? in
      do throws(SpawnError) {
        try registry.add(cell, countMax: self.limits.actorCountMax)
        return nil
      } catch {
        return error
      }
    }
    if let refusal { throw refusal }
    return ActorRef(cell: cell)
  }

  // MARK: Finding actors

  /// Number of actors, including those that are ending.
  package var actorCount: Int { self.registry.withLock { $0.count } }

  /// The living actor with that address.
  package func actor(at address: ActorAddress) -> AnyActorRef? {
    guard address.processPath == self.processPath, address.runID == self.runID else { return nil }
    return self.registry.withLock { $0.cell(address.number) }.map(AnyActorRef.init(cell:))
  }

  // MARK: The end

  /// Ends all actors, and returns when they have ended, so it waits for running handlers.
  /// Rejects new actors from its start on.
  package func shutdown() async {
    let waiter = EndWaiter()
    let (cells, waiters) = self.registry.withLock { $0.beginShutdown(waiter) }
    for cell in cells { cell.stop() }
    for waiter in waiters { waiter.actorEnded() }
    // Wait even if the caller is cancelled: a shutdown cannot be undone.
    await waiter.waitIgnoringCancellation()
    await self.timers.close()
  }
}

/// SplitMix64: the same seed gives the same sequence.
struct ActorRandom: RandomNumberGenerator, Sendable {
  private var state: UInt64

  init(seed: UInt64) { self.state = seed }

  mutating func next() -> UInt64 {
    self.state &+= 0x9e37_79b9_7f4a_7c15
    var mixed = self.state
    mixed = (mixed ^ (mixed >> 30)) &* 0xbf58_476d_1ce4_e5b9
    mixed = (mixed ^ (mixed >> 27)) &* 0x94d0_49bb_1331_11eb
    return mixed ^ (mixed >> 31)
  }
}
