// SPDX-License-Identifier: Apache-2.0

import Foundation
package import Testing

/// The seeds of random tests.
///
/// `BLOCKTREE_SEED` in the environment makes all tests use this seed alone, to repeat a run that failed.
/// `BLOCKTREE_SOAK=n` runs n times as many seeds as usual. Tests without a seed argument still run once.
/// A slow test also names a `quick` number of seeds, which `make test` selects with `BLOCKTREE_QUICK=1`.
package enum Seeds {
  static let variable = "BLOCKTREE_SEED"

  static let wanted = ProcessInfo.processInfo.environment[Self.variable].flatMap { UInt64($0) }
  private static let factor = Soak.factor ?? 1
  private static let isQuick = !Soak.isOn && ProcessInfo.processInfo.environment["BLOCKTREE_QUICK"] == "1"

  private static func count(_ usual: Int, quick: Int?) -> UInt64 {
    UInt64(self.isQuick ? quick ?? usual : usual * max(1, self.factor))
  }

  /// The numbers from 1, which are the same in each run.
  package static func first(_ count: Int, quick: Int? = nil) -> [UInt64] {
    self.wanted.map { [$0] } ?? (1...self.count(count, quick: quick)).map { $0 }
  }

  /// Seeds that differ in each run.
  package static func random(_ count: Int, quick: Int? = nil) -> [UInt64] {
    let start = UInt64.random(in: 0..<1 << 32)
    return self.wanted.map { [$0] } ?? (0..<self.count(count, quick: quick)).map { start + $0 }
  }

  /// A comment for a failure: how to repeat the test.
  package static func again(_ seed: UInt64) -> Comment { "Again: this test with \(self.variable)=\(seed)" }
}
