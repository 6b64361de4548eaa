// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization
package import Testing

/// Skips a test or suite if this machine lacks a tool or privilege. `scripts/has` defines the names, and probes them.
package struct Requirements: SuiteTrait, TestTrait {
  let names: [String]

  private static let probes: Mutex<[String: Task<String?, any Error>]> = Mutex([:])

  package var isRecursive: Bool { true }

  package func prepare(for test: Test) async throws {
    for name in self.names {
      if let reason = try await Self.obstacle(to: name) {
        try await ConditionTrait.disabled("\(reason)").prepare(for: test)
      }
    }
  }

  /// The reason why a requirement is not met, or nil if it is. Throws if the probe itself fails.
  package static func obstacle(to name: String) async throws -> String? {
    let probe: Task<String?, any Error> = self.probes.withLock { probes in
      let probe: Task<String?, any Error> = probes[name] ?? Task { try await Self.probe(name) }
      probes[name] = probe
      return probe
    }
    return try await probe.value
  }

  private static func probe(_ name: String) async throws -> String? {
    let end: Program.End = try await Program.run(
      Installed.path("scripts/has"), [name],
      environment: ["BLOCKTREE_PYTHON": Installed.python, "BLOCKTREE_PROGRAMS": Built.selectedPrograms ?? ""])
    if end.status == 0 { return nil }
    guard end.status == 1, let reason = end.lines.first else { throw TestError("scripts/has \(name): \(end)") }
    return reason
  }
}

extension Trait where Self == Requirements {
  package static func needs(_ names: String...) -> Self { Requirements(names: names) }
}

extension Trait where Self == ConditionTrait {
  /// Skips a test in plain `swift test`, whose programs are not optimized and ignore injected limits.
  package static var needsMake: Self {
    #if INJECTED_LIMITS
      .enabled(if: true)
    #else
      .disabled("Needs the optimized build of 'make test' and 'make test-system'.")
    #endif
  }
}
