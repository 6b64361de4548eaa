// SPDX-License-Identifier: Apache-2.0

/// The living actors of a runtime. Guarded by the runtime's lock.
struct ActorRegistry {
  private var cellsByNumber: [UInt64: ActorCell] = [:]
  private var cellsByName: [String: ActorCell] = [:]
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

  mutating func add(_ cell: ActorCell, name: String?, countMax: Int) throws(SpawnError) {
    if self.isClosed { throw .shutDown }
    if self.cellsByNumber.count >= countMax { throw .tooManyActors }
    if let name {
      if self.cellsByName[name] != nil { throw .nameTaken }
      self.cellsByName[name] = cell
    }
    self.cellsByNumber[cell.number] = cell
  }

  /// - Returns: the callers of `shutdown()` to resume, if this was the last actor.
  mutating func removeTakingWaitersIfShutDown(_ number: UInt64, name: String?) -> [EndWaiter] {
    self.cellsByNumber[number] = nil
    if let name { self.cellsByName[name] = nil }
    return self.takeWaitersIfShutDown()
  }

  func cell(_ number: UInt64) -> ActorCell? { self.cellsByNumber[number] }
  func cell(named name: String) -> ActorCell? { self.cellsByName[name] }

  // MARK: The end

  /// Rejects new actors from now on.
  ///
  /// - Returns: the actors without a parent, and the callers of `shutdown()` to resume if no actor is left.
  mutating func beginShutdown(_ waiter: EndWaiter) -> (topActors: [ActorCell], waitersToResume: [EndWaiter]) {
    self.isClosed = true
    self.shutdownWaiters.append(waiter)
    return (self.cellsByNumber.values.filter { $0.parent == nil }, self.takeWaitersIfShutDown())
  }

  private mutating func takeWaitersIfShutDown() -> [EndWaiter] {
    guard self.isClosed, self.cellsByNumber.isEmpty else { return [] }
    defer { self.shutdownWaiters = [] }
    return self.shutdownWaiters
  }
}
