// SPDX-License-Identifier: Apache-2.0

import CSimulatedSystem

/// The random numbers of the director, which follow from the world's seed.
struct WorldRandom: RandomNumberGenerator, Sendable {
  func next() -> UInt64 { simulated_random() }

  func chance(_ percent: Int) -> Bool { self.next() % 100 < UInt64(percent) }
  func number(_ range: ClosedRange<Int>) -> Int {
    var random = self
    return Int.random(in: range, using: &random)
  }
  func duration(_ range: ClosedRange<Int>) -> Duration { .milliseconds(self.number(range)) }
  func element<Elements: RandomAccessCollection>(of elements: Elements) -> Elements.Element {
    var random = self
    guard let element = elements.randomElement(using: &random) else { preconditionFailure("There is no element.") }
    return element
  }
}
