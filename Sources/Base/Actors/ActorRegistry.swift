// SPDX-License-Identifier: Apache-2.0

/// The living actors of a runtime. Guarded by the runtime's lock.
struct ActorRegistry {
  private var cellsByNumber: [UInt64: ActorCell] = [:]
  private var lastNumber: UInt64 = 0
  private var isClosed = false
  /// Callers of `shutdown()`, which wait until no actor is left.
  private var shutdownWaiters: [EndWaiter] = []

  var count: Int { self.cellsByNumber.count }

  /// - Returns: a number that no actor of this runtime has had before.
  mutating func newNumber() -> UInt64 {
    self.lastNumber += 1
    return self.lastNumber
  }

  mutating func add(_ cell: ActorCell, countMax: Int) throws(SpawnError) {
    if self.isClosed { throw .shutDown }
    if self.cellsByNumber.count >= countMax { throw .tooManyActors }
    self.cellsByNumber[cell.number] = cell
  }

  /// - Returns: the callers of `shutdown()` to resume, if this was the last actor.
  mutating func removeTakingWaitersIfShutDown(_ number: UInt64) -> [EndWaiter] {
    self.cellsByNumber[number] = nil
    return self.takeWaitersIfShutDown()
  }

  func cell(_ number: UInt64) -> ActorCell? { self.cellsByNumber[number] }

  // MARK: The end

  /// Rejects new actors from now on.
  ///
  /// - Returns: all actors, and the callers of `shutdown()` to resume if no actor is left.
  mutating func beginShutdown(_ waiter: EndWaiter) -> (actors: [ActorCell], waitersToResume: [EndWaiter]) {
    self.isClosed = true
    self.shutdownWaiters.append(waiter)
    return (Array(self.cellsByNumber.values), self.takeWaitersIfShutDown())
  }

  private mutating func takeWaitersIfShutDown() -> [EndWaiter] {
    guard self.isClosed, self.cellsByNumber.isEmpty else { return [] }
    defer { self.shutdownWaiters = [] }
    return self.shutdownWaiters
  }
}
