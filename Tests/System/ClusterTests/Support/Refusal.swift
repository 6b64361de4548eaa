// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import TestSupport
import Testing

/// Waits until an operation fails with the expected error. On a busy machine, it may time out first, and is tried
/// again. Any other outcome fails the test.
func eventuallyRefused(
  _ what: Comment, _ isMeant: (BlocktreeError) -> Bool, sourceLocation: SourceLocation = #_sourceLocation,
  _ body: () async throws -> Void
) async throws {
  try await eventually(what, sourceLocation: sourceLocation) {
    let error = await #expect(throws: BlocktreeError.self, sourceLocation: sourceLocation) { try await body() }
    guard let error, !isMeant(error) else { return true }
    #expect(error.code == .deadlineExceeded, "\(error)", sourceLocation: sourceLocation)
    return error.code != .deadlineExceeded
  }
}
