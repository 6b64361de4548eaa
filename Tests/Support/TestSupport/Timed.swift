// SPDX-License-Identifier: Apache-2.0

import Foundation
package import Testing

/// Records how long each test without arguments takes, not counting the wait for its turn. swift-testing reports that
/// only for tests with arguments. `scripts/test` names the file, and prints the slowest tests.
package struct Timed: SuiteTrait, TestTrait, TestScoping {
  /// The file to which each test appends lines: the kind of time, seconds, and its name.
  private static let path: String? = ProcessInfo.processInfo.environment["BLOCKTREE_TEST_TIMES"]

  package var isRecursive: Bool { true }

  package func provideScope(
    for test: Test, testCase: Test.Case?, performing function: @concurrent @Sendable () async throws -> Void
  ) async throws {
    let start = ContinuousClock.now
    defer { if !test.isParameterized { Self.append("clock", (ContinuousClock.now - start) / .seconds(1), test.id) } }
    try await function()
  }

  /// Records the processor time of a program that a test has started.
  static func record(_ usage: rusage, for test: Test.ID) {
    let time: Duration = Duration(usage.ru_utime) + Duration(usage.ru_stime)
    Self.append("processor", time / .seconds(1), test)
  }

  private static func append(_ kind: String, _ seconds: Double, _ test: Test.ID) {
    guard let path = Self.path, let file = fopen(path, "ae") else { return }
    // The line is written at once, so that lines of other processes do not mix with it.
    fputs("\(kind) \(seconds) \(test)\n", file)
    fclose(file)
  }
}

extension Trait where Self == Timed {
  package static var timed: Self { Timed() }
}
