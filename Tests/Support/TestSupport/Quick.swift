// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Shortens slow tests, so that `make test` and CI end in time. `BLOCKTREE_QUICK=0` and `make soak` turn it off.
package enum Quick {
  package static let isOn: Bool = !Soak.isOn && ProcessInfo.processInfo.environment["BLOCKTREE_QUICK"] != "0"

  /// Returns all cases, or `count` of them in a quick run. The seed of the run chooses these. They keep their order.
  package static func sample<Case>(_ count: Int, of cases: [Case]) -> [Case] {
    guard self.isOn else { return cases }
    var random: SeededRandom = SeededRandom(seed: Seeds.run)
    return cases.indices.shuffled(using: &random).prefix(count).sorted().map { cases[$0] }
  }
}
