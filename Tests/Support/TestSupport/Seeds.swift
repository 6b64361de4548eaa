// SPDX-License-Identifier: Apache-2.0

import Foundation
package import Testing

/// The seeds of random tests.
///
/// `BLOCKTREE_SEED` in the environment makes all tests use this seed alone, to repeat a run that failed.
/// `BLOCKTREE_SOAK=n` runs n times as many seeds as usual. Tests without a seed argument still run once.
package enum Seeds {
  static let variable = "BLOCKTREE_SEED"

  static let wanted = ProcessInfo.processInfo.environment[Self.variable].flatMap { UInt64($0) }
  private static let factor = Soak.factor ?? 1

  /// The numbers from 1, which are the same in each run.
  package static func first(_ count: Int) -> [UInt64] {
    self.wanted.map { [$0] } ?? (1...UInt64(count * max(1, self.factor))).map { $0 }
  }

  /// Seeds that differ in each run.
  package static func random(_ count: Int) -> [UInt64] {
    let start = UInt64.random(in: 0..<1 << 32)
    return self.wanted.map { [$0] } ?? (0..<UInt64(count * max(1, self.factor))).map { start + $0 }
  }

  /// A comment for a failure: how to repeat the test.
  package static func again(_ seed: UInt64) -> Comment { "Again: this test with \(self.variable)=\(seed)" }
}
