// SPDX-License-Identifier: Apache-2.0

import Foundation
package import Testing

/// The seeds of random tests. They all follow from the seed of the run, which `scripts/test` prints with each failure.
///
/// `BLOCKTREE_SEED` in the environment makes all tests use this seed alone, to repeat one case of a test.
/// `BLOCKTREE_SOAK=n` runs n times as many seeds as usual. Tests without a seed argument still run once.
/// A slow test also names a `quick` number of seeds, for ``Quick`` runs.
package enum Seeds {
  private static let variable = "BLOCKTREE_SEED"
  private static let environment = ProcessInfo.processInfo.environment

  static let wanted = Self.environment[Self.variable].flatMap { UInt64($0) }
  /// The seed of this run. CI and runs that are not quick draw a new one.
  static let run: UInt64 = Self.environment["BLOCKTREE_RUN_SEED"].flatMap { UInt64($0) } ?? 1
  private static let factor = Soak.factor ?? 1

  private static func count(_ usual: Int, quick: Int?) -> UInt64 {
    UInt64(Quick.isOn ? quick ?? usual : usual * max(1, self.factor))
  }

  /// The numbers from 1, which are the same in each run.
  package static func first(_ count: Int, quick: Int? = nil) -> [UInt64] {
    self.wanted.map { [$0] } ?? (1...self.count(count, quick: quick)).map { $0 }
  }

  /// The numbers from the seed of the run.
  package static func random(_ count: Int, quick: Int? = nil) -> [UInt64] {
    self.wanted.map { [$0] } ?? (0..<self.count(count, quick: quick)).map { self.run &+ $0 }
  }

  /// A comment for a failure: how to repeat only the case that failed.
  package static func again(_ seed: UInt64) -> Comment { "Again: this test with \(self.variable)=\(seed)" }
}
