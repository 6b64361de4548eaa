// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import BlocktreeClient

@Suite("The gate for calls", .timeLimit(.minutes(5)))
struct CallGateTests {
  @Test("A few calls pass at a time, and cancelled ones are dropped")
  func few() async throws {
    let gate = CallGate(countMax: 2)
    try await gate.enter()
    try await gate.enter()
    let impatient = Task { try await gate.enter() }
    impatient.cancel()
    await #expect(throws: CancellationError.self) { try await impatient.value }
    let passing = (0..<20).map { _ in
      Task {
        try await gate.enter()
        await Task.yield()
        gate.leave()
      }
    }
    gate.leave()
    for task in passing { try await task.value }
    // As many calls as before may pass.
    gate.leave()
    try await gate.enter()
    try await gate.enter()
  }
}
