// SPDX-License-Identifier: Apache-2.0

package import Testing

/// Expects an error whose description contains one of the texts. Use it for errors that are not `Equatable`: if a test
/// accepted any error, a timeout would pass for a refusal.
package func expectError<Value>(
  _ texts: String..., sourceLocation: SourceLocation = #_sourceLocation, from body: () async throws -> Value
) async {
  do {
    _ = try await body()
    Issue.record("Expected an error with \(texts), but the call succeeded.", sourceLocation: sourceLocation)
  } catch {
    if texts.contains(where: { "\(error)".contains($0) }) { return }
    Issue.record("Expected an error with \(texts), but got: \(error)", sourceLocation: sourceLocation)
  }
}
