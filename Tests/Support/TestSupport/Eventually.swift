// SPDX-License-Identifier: Apache-2.0

package import Testing

/// Ends a test whose condition never came true. `eventually` has recorded the issue already.
package struct NeverCameTrue: Error {}

/// Waits until a condition holds, and fails the test after `patience`. Only a broken program needs that long: no test
/// may depend on how long it is.
package func eventually(
  _ what: Comment? = nil, within patience: Duration = .seconds(300), sourceLocation: SourceLocation = #_sourceLocation,
  _ condition: () async throws -> Bool
) async throws {
  let end = ContinuousClock.now + patience
  // Check less often as time goes on: each check may need a connection and CPU time that the awaited work needs, too.
  var pause = Duration.milliseconds(2)
  while try await !condition() {
    guard ContinuousClock.now < end else {
      Issue.record(what ?? "The condition never came true.", sourceLocation: sourceLocation)
      throw NeverCameTrue()
    }
    try await Task.sleep(for: pause)
    pause = min(pause * 2, .milliseconds(50))
  }
}
