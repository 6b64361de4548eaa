// SPDX-License-Identifier: Apache-2.0

import CSimulatedSystem

/// The way from one machine to another, in this direction only.
struct NetworkLink: Hashable, Sendable, CustomStringConvertible {
  let from: String
  let to: String

  static let normalDelay = Duration.microseconds(100)

  /// All links from a member's machine to those of the other members.
  static func all(leaving member: Int) -> [NetworkLink] {
    let others = (0..<SimulatedCluster.memberCount).filter { $0 != member }.flatMap(SimulatedCluster.addresses(of:))
    return SimulatedCluster.addresses(of: member).flatMap { from in others.map { NetworkLink(from: from, to: $0) } }
  }

  /// All links from the machine of all people to the members.
  static let leavingPeople: [NetworkLink] = (0..<SimulatedCluster.memberCount).flatMap(SimulatedCluster.addresses(of:))
    .map { NetworkLink(from: SimulatedCluster.directorAddress, to: $0) }

  var reversed: NetworkLink { NetworkLink(from: self.to, to: self.from) }
  var description: String { "\(self.from) → \(self.to)" }

  /// While it is cut, bytes wait. Connections break after their timeouts.
  func setCut(_ isCut: Bool) { self.change { $0.is_cut = isCut } }

  /// Sets the delay for bytes that are sent from now on.
  ///
  /// - Parameter varies: whether bytes take up to 50 % longer.
  func setDelay(_ delay: Duration, varies: Bool = true) {
    self.change { link in
      link.delay = Int64(delay / .nanoseconds(1))
      link.variance = varies ? link.delay / 2 : 0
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
