// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// A process beside those of the root directory's cluster, which only some worlds have.
final class SpareProcess: Sendable {
  /// Names its directory and its output.
  let name: String
  /// The path of its credential.
  let path: String
  let services: [String]
  let address: String
  private let process = Mutex<SimulatedProcess?>(nil)

  init(_ name: String, at path: String, services: [String], address: String) {
    (self.name, self.path, self.services, self.address) = (name, path, services, address)
  }

  /// The process since its last start; nil if it never ran, or must not run any more.
  var running: SimulatedProcess? {
    get { self.process.withLock { $0 } }
    set { self.process.withLock { $0 = newValue } }
  }

  /// Whether it accepts connections.
  func isReady() throws -> Bool {
    if self.running?.hasEnded ?? true {
      throw SimulationError("\(self.name) has ended: \(try text(of: "\(self.name).err").suffix(2000))")
    }
    return try text(of: "\(self.name).out").hasPrefix("ready")
  }
}
