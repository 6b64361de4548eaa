// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("Which nodes get private calls", .needsMake, .needs("python", "grpc-go"), .timeLimit(.minutes(15)), .timed)
struct NodeProofTests {
  /// Built once, because the tests run in parallel.
  private static let goDriver = Task<String, any Error> {
    let program = Installed.path(".build/go/go-proof-driver")
    try await Program.succeed(
      Installed.path("scripts/go"), ["build", "-o", program, Installed.path("Tests/System/Clients/drivers/go/main.go")])
    return program
  }

  private func run(_ name: String, _ scenario: String) async throws {
    let python = Installed.python
    let swift = try Program.path(of: "ClientDriver")
    let go = try await Self.goDriver.value
    let drivers: [[String]] = [
      [swift], [go], [python, Installed.path("Tests/System/Clients/drivers/python.py")],
      [python, Installed.path("Tests/System/Clients/drivers/endpoint.py")],
    ]
    let commands = drivers.map { words in words.map { "\"\($0)\"" }.joined(separator: " ") }
    let programs = try Built.programs
    let end = try await Program(
      python, [Installed.path("Tests/System/Clients/\(name)"), programs, scenario] + commands,
      environment: ["PYTHONDONTWRITEBYTECODE": "1", "GRPC_VERBOSITY": "NONE"], isStoppable: true
    ).end(within: .seconds(10 * 60))
    #expect(end.status == 0, "\(scenario): \(end.lines)\n\(end.errors.suffix(8_000))")
  }

  @Test("no client sends a private call to a node with a storage-only, revoked or foreign key", .needs("fuse"))
  func clients() async throws { try await self.run("private_calls.py", "clients") }

  @Test("a site sends no private call to a node with a storage-only, revoked or foreign key")
  func site() async throws { try await self.run("private_calls.py", "site") }

  @Test("a client that calls every ten seconds leaves a removed node's image within 70 seconds")
  func runningClients() async throws { try await self.run("private_calls.py", "running_clients") }

  @Test(
    "no client is locked out of a working cluster", .needs("gcc"),
    arguments: Quick.sample(
      2,
      of: [
        "lone_node", "off_for_a_year", "site_without_uplink", "clocks_a_month_apart", "read_only_profile",
        "profile_of_1_5",
      ]))
  func lockouts(_ scenario: String) async throws { try await self.run("lockouts.py", scenario) }
}
