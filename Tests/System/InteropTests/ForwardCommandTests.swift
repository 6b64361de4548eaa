// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import TestSupport
import Testing

/// Connects stock clients to a process that cannot be dialled: no server listens at its published address.
@Suite("btrpc forward", .needsMake, .needs("python"), .serialized, .scene(), .timeLimit(.minutes(15)), .timed)
struct ForwardCommandTests {
  /// The output of `btrpc --json forward`.
  private struct Port: Decodable {
    let process: String
    let address: String
    let host: String
    let port: Int
    let tlsName: String

    var environment: [String: String] {
      ["BLOCKTREE_FORWARD_ADDRESS": self.address, "BLOCKTREE_FORWARD_TLS_NAME": self.tlsName]
    }
  }

  private let scene: Scene
  private var profile: String { "\(self.scene.directory)/node/profile" }

  init() throws { self.scene = try Scene.current }

  private func forward(_ arguments: String...) throws -> Program {
    try Program(
      "btrpc", ["--profile", self.profile, "forward"] + arguments, environment: self.scene.pythonEnvironment)
  }

  /// Creates a process that has joined a directory. It does not run.
  private func join(_ path: String, in directory: String) async throws -> NodeUnderTest {
    let node = try NodeUnderTest()
    let host = NodeUnderTest.newHost()
    try await Shell(directory: node.scratch.path, profile: self.profile).succeed(
      """
      btrpc mkdir \(directory)
      btnode request --dir node --listen \(host):0 --advertise \(host):1 > request
      btrpc node add \(path) --services sector,filesystem --request request > package
      btnode join --dir node --credential package
      """)
    return node
  }

  /// Stores a file through the port with grpcio, and reads it back.
  private func transfer(_ port: Port, to path: String, mebibytes: Int) async throws -> Program.End {
    try await Program.run(
      Installed.python, ["\(Installed.clients)/python/forwarded.py", self.profile, path, "\(mebibytes)"],
      environment: self.scene.pythonEnvironment.merging(port.environment) { _, new in new })
  }

  @Test("stock clients reach a process behind a relay, even after that process has restarted")
  func hidden() async throws {
    let node = try await self.join("/site/nas1", in: "/site")
    var process = try await node.start()
    let program = try self.forward("/site/nas1", "--json")
    let line = try #require(try await program.line(), "\(program.errors)")
    let port = try JSONDecoder().decode(Port.self, from: Data(line.utf8))
    #expect(try port.tlsName == self.scene.dnsName("/site/nas1"))
    #expect(port.process == "/site/nas1" && port.host == "127.0.0.1" && port.address == "127.0.0.1:\(port.port)")

    // Only this process serves the directory, and taking the directory over may take a moment.
    var end: Program.End?
    try await eventually("a file is stored and read") {
      end = try await self.transfer(port, to: "/site/first", mebibytes: 1)
      return end?.status == 0
    }
    #expect(end?.output == "/owner has stored /site/first\n")
    try await withThrowingTaskGroup(of: Program.End.self) { group in
      for number in 0..<3 {
        group.addTask { try await self.transfer(port, to: "/site/large\(number)", mebibytes: 24) }
      }
      for try await end in group { #expect(end.status == 0, "\(end)") }
    }
    let service = try await Program.run(
      Installed.python, ["\(Installed.clients)/python/forwarded_service.py", self.profile, "/site/nas1"],
      environment: self.scene.pythonEnvironment.merging(port.environment) { _, new in new })
    #expect(service.status == 0 && service.output == "HELLO\n", "\(service)")

    try await process.stop()
    process = try await node.start()
    try await eventually("the process is found again") {
      try await self.transfer(port, to: "/site/second", mebibytes: 1).status == 0
    }

    program.signal(SIGTERM)
    let last = try await program.end()
    #expect(last.status == 0, "\(last)")
    #expect(try await self.transfer(port, to: "/site/third", mebibytes: 1).status != 0)
    try await process.stop()
  }

  @Test("'btrpc forward' runs a command with the port in its environment, and ends with its status")
  func command() async throws {
    let script = "\(Installed.clients)/python/forwarded.py"
    let end = try await self.forward(
      "/node1", "--", Installed.python, script, self.profile, "/forwarded", "8"
    ).end()
    #expect(end.status == 0 && end.output == "/owner has stored /forwarded\n", "\(end)")
    #expect(try await self.forward("/node1", "--", "sh", "-c", "exit 7").end().status == 7)
  }

  @Test("'btrpc forward' reports failures at once, and opens no port")
  func failures() async throws {
    let stopped = try await self.join("/other/nas2", in: "/other")
    let missing = try await self.forward("/other/nas9").end()
    #expect(missing.status == 1 && missing.output.isEmpty, "\(missing)")
    #expect(missing.errors.contains("the node /other/nas9 does not exist"), "\(missing)")
    let unreachable = try await self.forward("/other/nas2").end()
    #expect(unreachable.status == 1 && unreachable.output.isEmpty, "\(unreachable)")
    #expect(unreachable.errors.contains("cannot reach /other/nas2"), "\(unreachable)")
    withExtendedLifetime(stopped) {}

    let host = NodeUnderTest.newHost()
    let first = try self.forward("/node1", "--bind", host, "--json")
    let line = try #require(try await first.line(), "\(first.errors)")
    let port = try JSONDecoder().decode(Port.self, from: Data(line.utf8))
    let second = try await self.forward("/node1", "--bind", host, "--port", "\(port.port)").end()
    #expect(second.status == 1 && second.errors.contains("cannot listen at \(host), port \(port.port)"), "\(second)")
    first.signal(SIGINT)
    #expect(try await first.end().status == 0)
  }
}
