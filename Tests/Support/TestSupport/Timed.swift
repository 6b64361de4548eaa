// SPDX-License-Identifier: Apache-2.0

import Foundation
package import Testing

/// Records how long each test without arguments takes, not counting the wait for its turn. swift-testing reports that
/// only for tests with arguments. `scripts/test` names the file, and prints the slowest tests.
package struct Timed: SuiteTrait, TestTrait, TestScoping {
  /// The environment variable with the path of the file. Each test appends a line: seconds, and its name.
  private static let variable = "BLOCKTREE_TEST_TIMES"

  package var isRecursive: Bool { true }

  package func provideScope(
    for test: Test, testCase: Test.Case?, performing function: @concurrent @Sendable () async throws -> Void
  ) async throws {
    guard let path = ProcessInfo.processInfo.environment[Self.variable], !test.isParameterized else {
      return try await function()
    }
    let start = ContinuousClock.now
    defer {
      let line = Data("\((ContinuousClock.now - start) / .seconds(1)) \(test.id)\n".utf8)
      // The line is written at once, so that lines of other processes do not mix with it.
      if let file = fopen(path, "a") {
        _ = line.withUnsafeBytes { fwrite($0.baseAddress, 1, $0.count, file) }
        fclose(file)
      }
    }
    try await function()
  }
}

extension Trait where Self == Timed {
  package static var timed: Self { Timed() }
}
