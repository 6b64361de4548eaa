// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import TestSupport
import Testing

@Suite("btnode", .needsMake, .serialized, .timeLimit(.minutes(15)), .timed)
struct NodeCommandTests {
  private let scratch: Scratch
  private var directory: String { self.scratch.path }

  init() throws { self.scratch = try Scratch() }

  private func btnode(_ line: String, environment: [String: String] = [:]) async throws -> Program.End {
    let words = line.split(separator: " ").map { String($0).replacing("DIR", with: self.directory) }
    return try await Program.run("btnode", words, environment: environment)
  }

  @Test("btnode answers wrong usage with status 64, and makes nothing")
  func wrongUsage() async throws {
    for line in [
      "nonsense", "init --dir DIR/new", "init --dir DIR/new --listen nowhere",
      "init --dir DIR/new --listen 127.0.0.1:0 --sector-size 5000",
      "init --dir DIR/new --listen 127.0.0.1:0 --name a/b", "init --dir DIR/new --listen 127.0.0.1:0 --user node1",
      "init --dir DIR/new --listen 127.0.0.1:0 --trash-days 3651", "request --dir DIR/new",
      "run --dir DIR/new --log-level loud",
    ] {
      let end = try await self.btnode(line)
      #expect(end.status == 64 && end.output.isEmpty && end.errors.contains("Usage: "), "\(line): \(end)")
    }
    #expect(try FileManager.default.contentsOfDirectory(atPath: self.directory) == [])
  }

  @Test("btnode escapes control characters in a node's name, so that 'ready' is one line")
  func oddName() async throws {
    try await Shell(directory: self.directory, profile: "\(self.directory)/node/profile").succeed(
      #"""
      btnode init --dir node --listen 127.0.0.1:0 --root-key-to key.pem --name $'a\e[1m\nb' > made
      btnode run --dir node > ready &
      until test -s ready; do kill -0 $!; sleep 0.05; done
      kill $!; wait $!
      grep --fixed-strings '/a\u{1b}[1m\nb 127.0.0.1:' ready
      (! grep $'\e' made)
      """#)
  }

  @Test("btnode names the option that is wrong, or the setting of the environment")
  func settings() async throws {
    let made = try await self.btnode("init --dir DIR/node --listen 127.0.0.1:0 --root-key-to DIR/key.pem")
    try #require(made.status == 0, "\(made.errors)")
    for (option, value) in [("--threads", 0), ("--grace", -1)] {
      let end = try await self.btnode("run --dir DIR/node \(option)=\(value)")
      #expect(end.status == 64 && end.errors.hasPrefix("Error: \(option) must be from "), "\(end)")
    }
    let end = try await self.btnode("run --dir DIR/node --grace 1", environment: ["BLOCKTREE_THREADS": "0"])
    #expect(end.status == 1 && end.errors == "btnode: the setting threads must be from 1 to 64\n", "\(end)")
  }

  @Test("a domain from init has a trash, and admits anonymous callers only with --public", arguments: [false, true])
  func defaults(isPublic: Bool) async throws {
    let node = try NodeUnderTest()
    let words = ["init", "--dir", node.directory, "--listen", "\(NodeUnderTest.newHost()):0"]
    let key = ["--root-key-to", "\(node.scratch.path)/key.pem"]
    try await Program.succeed("btnode", words + key + (isPublic ? ["--public"] : []))
    let process = try await node.start()
    defer { process.killAll() }
    let shell = Shell(directory: node.scratch.path, profile: "\(node.directory)/profile")
    try await shell.succeed("echo text | btrpc put - /note && btrpc rm /note && btrpc trash restore /note")
    let end = try await shell.run("btrpc --anonymous cat /note")
    #expect(end.status == (isPublic ? 0 : 1), "\(end)")
  }

  @Test("btnode fails with status 1 and one line that says what to do")
  func failures() async throws {
    for (line, text) in [
      ("run --dir DIR/new", "make one with 'btnode init' or 'btnode request'"),
      ("init --dir DIR --listen 127.0.0.1:0", "choose another directory"),
    ] {
      try "taken".write(toFile: "\(self.directory)/file", atomically: true, encoding: .utf8)
      let end = try await self.btnode(line)
      #expect(end.status == 1 && end.output.isEmpty && end.errors.contains(text), "\(end)")
      #expect(end.errors.hasPrefix("btnode: ") && end.errors.firstIndex(of: "\n") == end.errors.indices.last, "\(end)")
    }
  }

  // MARK: The self-check

  private func demo() throws -> Program {
    try Program(
      "btnode", ["demo", "--source", Installed.schema], environment: ["TMPDIR": self.directory])
  }

  @Test("the self-check shows all of its steps, and leaves nothing behind")
  func tour() async throws {
    // The self-check stores 50 MB three times. Even on a slow machine, only a run that hangs takes this long.
    let end = try await self.demo().end(within: .seconds(840))
    #expect(end.status == 0 && end.errors.isEmpty, "\(end.output)\(end.errors)")
    let steps = end.output.split(separator: "\n").compactMap { line in
      line.firstMatch(of: /^([0-9]+)\. (.*)$/).map { "\($0.1) \($0.2.prefix(12))" }
    }
    #expect(
      steps == [
        "1 Make a domai", "2 Start the no", "3 Store a dire", "4 Read everyth", "5 Mount them, ", "6 Search the d",
        "7 Kill the lea", "8 Connect with", "9 Give a direc", "10 Block all co", "11 Change one b", "12 Stop the nod",
      ])
    let canMount = try await Requirements.obstacle(to: "mounts") == nil
    let saysWhyNot = end.output.contains("\n   not on this machine: ")
    #expect(end.output.contains("\n   the domain has the edited text\n") || (!canMount && saysWhyNot), "\(end.output)")
    #expect(end.output.split(separator: "refused: ").count == 5, "\(end.output)")
    #expect(end.output.contains("All of this took ") && !end.output.contains("$ "))
    try self.scratch.expectNothingLeft()
  }

  @Test("an interrupted self-check leaves nothing behind", arguments: [SIGINT, SIGTERM])
  func interrupted(signal: Int32) async throws {
    let program = try self.demo()
    while let line = try await program.line(), !line.contains("ready ") {}
    program.signal(signal)
    let end = try await program.end()
    #expect(end.status == 1 && end.errors.contains("interrupted"), "\(end)")
    try self.scratch.expectNothingLeft()
  }
}
