// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Runs the table of `Tests/System/Clients`. One run serves all clients, so that they share its clusters.
@Suite("The duties of a client", .needsMake, .needs("python", "grpc-go", "fuse"), .timeLimit(.minutes(45)), .timed)
struct ClientScenarioTests {
  @Test("the clients for Swift, Python and Go, and the local endpoint, pass all scenarios")
  func table() async throws {
    let python = Installed.python
    let go = Installed.path(".build/go/go-driver")
    try await Program.succeed(
      Installed.path("scripts/go"), ["build", "-o", go, Installed.path("Tests/System/Clients/drivers/go/main.go")])
    let drivers = [
      [try Program.path(of: "ClientDriver")], [python, Installed.path("Tests/System/Clients/drivers/python.py")], [go],
    ]
    let programs = try Built.programs
    let commands = drivers.map { words in words.map { "\"\($0)\"" }.joined(separator: " ") }
    let endpoint = ["--endpoint", "\"\(python)\" \"\(Installed.path("Tests/System/Clients/drivers/endpoint.py"))\""]
    let asMember = usually("refusals|names_once|all_sizes|kept|permanent|unchanged|locks|outage|offline", soak: ".")
    var random = SeededRandom()
    let sample = Quick.isOn ? ["--sample", "20", "\(random.next())"] : []
    let end = try await Program(
      python,
      [Installed.path("Tests/System/Clients/run.py"), "--programs", programs, "--member", asMember] + sample + endpoint
        + commands,
      environment: ["PYTHONDONTWRITEBYTECODE": "1", "GRPC_VERBOSITY": "NONE"]
    ).end(within: .seconds(40 * 60))
    let report = end.lines.filter { !$0.hasPrefix("ok ") }.joined(separator: "\n")
    print(report)
    #expect(end.status == 0, "\(report)\n\(end.errors.suffix(4_000))")
  }

  @Test(
    "the examples work at a site behind NAT, and a Ruby client's changes happen once through three killed leaders",
    .needs("grpc-ruby", "jq"))
  func examples() async throws {
    let programs = try Built.programs
    let script = Installed.path("Tests/System/Clients/examples.py")
    let end = try await Program(
      Installed.python, [script, programs, usually("400", soak: "1000"), Program.path(of: "hello")],
      environment: ["PYTHONDONTWRITEBYTECODE": "1"], isStoppable: true
    ).end(within: .seconds(10 * 60))
    #expect(end.status == 0, "\(end.errors.suffix(4_000))")
  }

  @Test("a service drops the object of a user's killed program, and hosts avoid a storage-only node")
  func actors() async throws {
    let end = try await Program(
      Installed.python, [Installed.path("Tests/System/Clients/actors.py"), try Built.programs],
      environment: ["PYTHONDONTWRITEBYTECODE": "1", "GRPC_VERBOSITY": "NONE"], isStoppable: true
    ).end(within: .seconds(10 * 60))
    #expect(end.status == 0, "\(end.errors.suffix(4_000))")
  }

  @Test("the local endpoint copes with a silent node and with waiting calls, and its locks exclude through failures")
  func stress() async throws {
    let programs = try Built.programs
    let script = Installed.path("Tests/System/Clients/stress.py")
    let end = try await Program(
      Installed.python, [script, programs, usually("short", soak: "long")],
      environment: ["PYTHONDONTWRITEBYTECODE": "1", "GRPC_VERBOSITY": "NONE"], isStoppable: true
    ).end(within: .seconds(10 * 60))
    #expect(end.status == 0, "\(end.errors.suffix(4_000))")
  }
}
