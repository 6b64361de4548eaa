// SPDX-License-Identifier: Apache-2.0

import Foundation
import Linearizability
import TestSupport

/// A correct implementation of one object, independent of the models.
protocol Machine: Sendable {
  associatedtype M: Model
  init()
  /// Chooses the next input. `fresh` is a value that was never used before.
  func question(fresh: Int, _ random: inout SeededRandom) -> M.Input
  mutating func perform(_ input: M.Input) -> M.Output
}

struct RegisterMachine: Machine {
  typealias M = RegisterModel<Int>

  var value: Int?

  // Only a few values, so that many writes are equal and the check must try many orders.
  func question(fresh: Int, _ random: inout SeededRandom) -> M.Input {
    switch Int.random(in: 0..<10, using: &random) {
    case 0..<5: .read
    case 5..<8: .write(Int.random(in: 0..<4, using: &random))
    default: .compareAndSet(expected: random.chance(60) ? self.value : 1, new: Int.random(in: 0..<4, using: &random))
    }
  }

  mutating func perform(_ input: M.Input) -> M.Output {
    switch input {
    case .read: return .value(self.value)
    case .write(let value):
      self.value = value
      return .written
    case .compareAndSet(let expected, let new):
      let isSwapped = expected == self.value
      if isSwapped { self.value = new }
      return .swapped(isSwapped)
    }
  }
}

/// A register to which each value is written only once, as recommended for tests of real processes.
struct DistinctRegisterMachine: Machine {
  typealias M = RegisterModel<Int>

  private var register = RegisterMachine()

  func question(fresh: Int, _ random: inout SeededRandom) -> M.Input {
    switch self.register.question(fresh: fresh, &random) {
    case .read: .read
    case .write: .write(fresh)
    case .compareAndSet(let expected, _): .compareAndSet(expected: expected, new: fresh)
    }
  }

  mutating func perform(_ input: M.Input) -> M.Output { self.register.perform(input) }
}

struct VersionedMachine: Machine {
  typealias M = VersionedModel<Int>

  var value: Int?
  var version: UInt64 = 0

  func question(fresh: Int, _ random: inout SeededRandom) -> M.Input {
    switch Int.random(in: 0..<10, using: &random) {
    case 0..<4: .read
    case 4..<6: .write(fresh, ifVersion: nil)
    case 6..<9: .write(fresh, ifVersion: self.version)
    default: .write(fresh, ifVersion: self.version &- UInt64.random(in: 0...self.version, using: &random))
    }
  }

  mutating func perform(_ input: M.Input) -> M.Output {
    guard case .write(let value, let condition) = input else { return .value(self.value, version: self.version) }
    if let condition, condition != self.version { return .conflict(current: self.version) }
    self.value = value
    self.version += 1
    return .written(version: self.version)
  }
}

struct ListMachine: Machine {
  typealias M = ListModel<Int>

  var values: [Int] = []

  func question(fresh: Int, _ random: inout SeededRandom) -> M.Input {
    random.chance(50) ? .read : .append(fresh)
  }

  mutating func perform(_ input: M.Input) -> M.Output {
    guard case .append(let value) = input else { return .values(self.values) }
    self.values.append(value)
    return .appended
  }
}

struct SetMachine: Machine {
  typealias M = SetModel<Int>

  var elements: Set<Int> = []

  func question(fresh: Int, _ random: inout SeededRandom) -> M.Input {
    let element = Int.random(in: 0..<4, using: &random)
    return switch Int.random(in: 0..<4, using: &random) {
    case 0: .add(element)
    case 1: .remove(element)
    case 2: .contains(element)
    default: .list
    }
  }

  mutating func perform(_ input: M.Input) -> M.Output {
    switch input {
    case .add(let element): return .answer(self.elements.insert(element).inserted)
    case .remove(let element): return .answer(self.elements.remove(element) != nil)
    case .contains(let element): return .answer(self.elements.contains(element))
    case .list: return .elements(self.elements)
    }
  }
}

/// Parameters of a random history.
struct Shape {
  var operations: Int
  var clients: Int
  var keys = 1
  var unknownPercent = 5
  var durationMax: UInt64 = 20
  var pauseMax: UInt64 = 10
}

/// The times of one operation, before its input is chosen.
private struct Visit {
  var client: Int
  var key: Int
  var invoked: UInt64
  /// When the request reaches the object; nil if it is lost.
  var arrives: UInt64?
  var returned: UInt64?
  var order: UInt64 { self.arrives ?? self.invoked }
}

/// A history as correct objects and clients with random delays would record it: linearizable by construction.
func randomHistory<A: Machine>(
  of machine: A.Type, _ shape: Shape, _ random: inout SeededRandom
) -> History<A.M> {
  var visits: [Visit] = []
  var free = Array(repeating: UInt64(0), count: shape.clients)
  for index in 0..<shape.operations {
    let client = index % shape.clients
    let invoked = free[client] + UInt64.random(in: 0...shape.pauseMax, using: &random)
    let returned = invoked + UInt64.random(in: 0...shape.durationMax, using: &random)
    free[client] = returned
    var visit = Visit(
      client: client, key: Int.random(in: 0..<shape.keys, using: &random), invoked: invoked,
      arrives: UInt64.random(in: invoked...returned, using: &random), returned: returned)
    if random.chance(shape.unknownPercent) {
      visit.returned = nil
      let latest = invoked + 5 * shape.durationMax
      visit.arrives = random.chance(50) ? UInt64.random(in: invoked...latest, using: &random) : nil
    }
    visits.append(visit)
  }
  // Operations that arrive in the same tick overlap, so any order is correct.
  visits.sort { ($0.order, $0.client) < ($1.order, $1.client) }

  var machines = Array(repeating: A(), count: shape.keys)
  var recorded: [(visit: Visit, input: A.M.Input, output: A.M.Output?)] = []
  for (fresh, visit) in visits.enumerated() {
    let input = machines[visit.key].question(fresh: fresh, &random)
    let output = visit.arrives == nil ? nil : machines[visit.key].perform(input)
    recorded.append((visit, input, output))
  }
  recorded.shuffle(using: &random)  // The order of recording must not matter.
  var history = History<A.M>()
  for (visit, input, output) in recorded {
    let id = history.invoke(input, on: "key \(visit.key)", by: visit.client, at: visit.invoked)
    if let output, let returned = visit.returned { history.complete(id, with: output, at: returned) }
  }
  return history
}

/// Changes one operation of the history. The result is often, but not always, no longer linearizable.
func mutated<M: Model>(_ history: History<M>, _ random: inout SeededRandom) -> History<M> {
  let operations = history.operations
  let chosen = Int.random(in: 0..<operations.count, using: &random)
  let kind = Int.random(in: 0..<5, using: &random)
  let outputs = operations.compactMap(\.output)
  var mutated = History<M>()
  for (index, operation) in operations.enumerated() {
    var output = operation.output
    var invoked = operation.invoked
    var returned = operation.returned
    if index == chosen {
      switch kind {
      case 0...1: output = output == nil ? nil : outputs.randomElement(using: &random)  // Another operation's output.
      case 2: continue  // The operation is missing.
      case 3:  // The operation is later.
        let delay = UInt64.random(in: 0...60, using: &random)
        invoked += delay
        returned = returned.map { $0 + delay }
      default:  // The operation took no time.
        invoked = returned ?? invoked
      }
    }
    let id = mutated.invoke(operation.input, on: operation.key, by: operation.client, at: invoked)
    if let output, let returned { mutated.complete(id, with: output, at: returned) }
  }
  return mutated
}
