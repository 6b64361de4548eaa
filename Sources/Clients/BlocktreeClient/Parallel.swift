// SPDX-License-Identifier: Apache-2.0

/// Performs an operation for many elements, several at a time.
package enum Parallel {
  /// On the first error, cancels the running operations, waits for them, and throws the error.
  package static func forEach<Element: Sendable>(
    _ elements: [Element], limit: Int, _ body: @escaping @Sendable (Element) async throws -> Void
  ) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      for (index, element) in elements.enumerated() {
        if index >= limit { try await group.next() }
        group.addTask { try await body(element) }
      }
      try await group.waitForAll()
    }
  }
}
