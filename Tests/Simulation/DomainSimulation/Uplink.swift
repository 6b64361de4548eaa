// SPDX-License-Identifier: Apache-2.0

import CSimulatedSystem

/// The line from a machine to all other machines. Its connections share one rate and one queue.
struct Uplink: Sendable {
  struct Line: Sendable, CustomStringConvertible {
    let megabitsPerSecond: Int
    let queue: Duration

    static let homes: [Line] = [
      Line(megabitsPerSecond: 2, queue: .seconds(1)), Line(megabitsPerSecond: 10, queue: .milliseconds(500)),
      Line(megabitsPerSecond: 2, queue: .milliseconds(30)),
    ]

    var bytesPerSecond: Int { self.megabitsPerSecond * 125_000 }
    var description: String { "\(self.megabitsPerSecond) Mbit/s with a queue of \(self.queue)" }
  }

  /// The first address of the machine.
  let address: String

  static let members: [Uplink] = SimulatedCluster.addresses.map { Uplink(address: $0) }
  static let people: Uplink = Uplink(address: SimulatedCluster.directorAddress)

  var sentByteCount: Int { Int(simulated_sent_bytes(self.address)) }

  /// - Parameter line: nil for no limit.
  func limit(to line: Line?) {
    simulated_set_uplink(
      self.address, UInt64(line?.bytesPerSecond ?? 0), Int64((line?.queue ?? .zero) / .nanoseconds(1)))
  }
}
