// SPDX-License-Identifier: Apache-2.0

import Foundation
package import Testing

/// Selects the repetitions and long variants of tests. `make soak` turns them on with `BLOCKTREE_SOAK=n`.
package enum Soak {
  /// The factor for the number of seeds; nil in `make test`.
  static let factor: Int? = ProcessInfo.processInfo.environment["BLOCKTREE_SOAK"].flatMap { Int($0) }

  package static var isOn: Bool { self.factor != nil }
}

/// Chooses a size, a number of rounds or a list of cases: one for `make test`, and one for `make soak`.
package func usually<Value>(_ short: Value, soak long: Value) -> Value { Soak.isOn ? long : short }

extension Trait where Self == ConditionTrait {
  /// Marks a test or suite that only `make soak` runs.
  package static var soak: Self { .enabled(if: Soak.isOn, "Only 'make soak' runs it.") }
}
