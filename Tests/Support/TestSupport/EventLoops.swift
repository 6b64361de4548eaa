// SPDX-License-Identifier: Apache-2.0

import Foundation

/// The number of event loops that tests give to nodes. The node's own default would depend on the machine.
package enum EventLoops {
  package static let variable = "BLOCKTREE_THREADS"
  package static let count = ProcessInfo.processInfo.environment[variable] ?? "1"

  /// Adds the number to a node's settings, unless they have one.
  package static func added(to environment: [String: String]) -> [String: String] {
    environment.merging([self.variable: self.count]) { own, _ in own }
  }
}
