// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Runs the tests of `Sources/Clients/go`, which start clusters of their own, with the built programs.
@Suite("The Go package", .needsMake, .timeLimit(.minutes(15)), .timed)
struct GoPackageTests {
  private static let package = "example.org/blocktree"

  @Test("the Go package passes all its tests", .needs("grpc-go"))
  func tests() async throws {
    // `make lint` runs vet.
    let end = try await Self.go("test", "-vet=off", "-count=1", "-timeout=14m", "-v", Self.package)
    // A skipped test proves nothing.
    let results = end.lines.filter { $0.hasPrefix("--- ") }
    #expect(
      end.status == 0 && !results.isEmpty && results.allSatisfy { $0.hasPrefix("--- PASS: ") },
      "\(end.output)\(end.errors)")
  }

  @Test("the Go programs in the manual are those that are tested", arguments: ["letter", "shout"])
  func manual(example: String) throws {
    func text(_ path: String) throws -> String {
      try String(contentsOf: Built.package.appending(path: path), encoding: .utf8)
    }
    let program = try text("Sources/Clients/go/examples/\(example)/main.go")
    // Skip the license.
    let shown = try #require(program.range(of: "package main\n")).lowerBound
    #expect(try text("docs/go.md").contains("```go\n\(program[shown...])```"))
  }

  private static func go(_ arguments: String...) async throws -> Program.End {
    let programs = try Built.programs
    let path = "\(programs):/usr/local/bin:/usr/bin:/bin"
    return try await Program(
      Installed.path("scripts/go"), arguments, environment: ["PATH": path]
    ).end(within: .seconds(14 * 60))
  }
}
