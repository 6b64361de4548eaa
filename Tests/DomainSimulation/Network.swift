// SPDX-License-Identifier: Apache-2.0

import CSimulatedSystem

/// The way from one machine to another, in this direction only.
struct NetworkLink: Hashable, Sendable, CustomStringConvertible {
  let from: String
  let to: String

  static let normalDelay = Duration.microseconds(100)

  var description: String { "\(self.from) → \(self.to)" }

  /// While it is cut, bytes wait. Connections break after their timeouts.
  func setCut(_ isCut: Bool) { self.change { $0.is_cut = isCut } }

  func setDelay(_ delay: Duration) {
    self.change { link in
      link.delay = Int64(delay / .nanoseconds(1))
      link.variance = link.delay / 2
    }
  }

  /// Resets one connection between the two machines, if there is any.
  func reset() -> Bool { simulated_reset(self.from, self.to) }

  private func change(_ body: (inout simulated_link) -> Void) {
    var link = simulated_get_link(self.from, self.to)
    body(&link)
    simulated_set_link(self.from, self.to, link)
  }
}
