// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import TestSupport
package import Testing

/// Repeats idempotent work while it fails because nodes do not serve yet, or have not reconnected after a restart.
/// Throws any other error.
@discardableResult
package func retryingOutages<Value>(
  _ what: Comment, sourceLocation: SourceLocation = #_sourceLocation, _ body: () async throws -> Value
) async throws -> Value {
  var values: [Value] = []
  try await eventually(what, sourceLocation: sourceLocation) {
    do {
      values = [try await body()]
    } catch let error as BlocktreeError where error.code == .unavailable || error.reason == .busy {
      return false
    }
    return true
  }
  return values[0]
}
