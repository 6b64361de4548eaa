// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Glibc
import TestSupport
import Testing

/// Runs the commands by which machines and people join with a code, as users type them.
@Suite("Setting up a machine", .needsMake, .timeLimit(.minutes(15)), .timed)
struct JoinDomainCommandTests {
  private let scratch: Scratch
  private let host = NodeUnderTest.newHost()

  init() throws { self.scratch = try Scratch() }

  private func place(_ name: String) -> String { "\(self.scratch.path)/\(name)" }

  /// The environment of a person's programs, without the configuration of the user who runs the tests.
  private func home(_ name: String) -> [String: String] {
    ["HOME": self.place(name), "XDG_CONFIG_HOME": "", "XDG_DATA_HOME": "", "SUDO_USER": ""]
  }

  private func btnode(_ words: [String], home: String = "owner") async throws -> Program.End {
    try await Program.run("btnode", words, environment: self.home(home))
  }

  private func btrpc(_ words: [String], home: String = "owner") async throws -> Program.End {
    try await Program.run("btrpc", words, environment: self.home(home))
  }

  /// Creates a domain, and starts its process.
  private func begin() async throws -> Program {
    let made = try await self.btnode([
      "setup", "--root-key-to", self.place("root-key.pem"), "--dir", self.place("node1"), "--listen", "\(self.host):0",
    ])
    try #require(made.status == 0, "\(made)")
    return try await self.run("node1")
  }

  private func run(_ name: String) async throws -> Program {
    let process = try Program("btnode", ["run", "--dir", self.place(name)])
    try await process.ready()
    return process
  }

  /// Starts an invitation, and waits for its code.
  private func invite(_ words: [String]) async throws -> (Program, code: String) {
    let program = try Program("btrpc", words, environment: self.home("owner"))
    guard let code = try await program.line() else { throw TestError("no code: \(try await program.end())") }
    return (program, code)
  }

  @Test("a new domain's profile stays where it is if btrpc has another one, and the output says how to use it")
  func secondDomain() async throws {
    let usual = self.place("owner/.config/blocktree")
    try FileManager.default.createDirectory(atPath: usual, withIntermediateDirectories: true)
    let made = try await self.btnode([
      "setup", "--root-key-to", self.place("root-key.pem"), "--dir", self.place("node1"), "--listen", "\(self.host):0",
    ])
    #expect(made.status == 0 && made.output.contains("with the profile \(self.place("node1/profile"))"), "\(made)")
    #expect(made.output.contains("btrpc uses another profile by default, \(usual)"), "\(made)")
  }

  @Test("a new domain keeps replaced files for 30 days, and restores them")
  func versions() async throws {
    struct Version: Decodable {
      var id: String
      var size: Int
    }
    let process = try await self.begin()
    let letter = self.place("letter")
    for text in ["first", "another"] {
      try Data(text.utf8).write(to: URL(filePath: letter))
      let stored = try await self.btrpc(["put", letter, "/letter"])
      #expect(stored.status == 0, "\(stored)")
    }
    let versions = try await self.btrpc(["--json", "versions", "/letter"]).json([Version].self)
    #expect(versions.map(\.size) == [5])
    let restored = try await self.btrpc(["versions", "/letter", "--restore", try #require(versions.first).id])
    #expect(restored.status == 0 && restored.output.hasPrefix("restored /letter, as it was until "), "\(restored)")
    #expect(try await self.btrpc(["cat", "/letter"]).output == "first")
    #expect(try await self.btrpc(["--json", "versions", "/letter"]).json([Version].self).map(\.size) == [7])
    #expect(try await self.btrpc(["versions", "/letter", "--show", "last"]).output == "another")
    let undone = try await self.btrpc(["versions", "/letter", "--restore", "last"])
    #expect(undone.status == 0, "\(undone)")
    #expect(try await self.btrpc(["cat", "/letter"]).output == "another")
    let unknown = try await self.btrpc(["versions", "/letter", "--restore", "1"])
    #expect(unknown.status == 1 && unknown.errors.contains("this file has no version with the id 1"), "\(unknown)")
    #expect(try await self.btrpc(["stat", "/"]).output.contains("kept for 30d"))
    try await process.stop()
  }

  @Test("one command each sets up a domain, a machine that joins its cluster, and a person")
  func wholeWay() async throws {
    let first = try await self.begin()
    let stranger = try await self.btrpc(["--anonymous", "ls", "/"])
    #expect(stranger.status == 1 && stranger.errors.contains("ask the owner for access"), "\(stranger)")
    #expect(try await self.btrpc(["chmod", "o=rx", "/"]).status == 0)
    #expect(try await self.btrpc(["--anonymous", "ls", "/"]).status == 0)
    // btrpc finds the owner's profile by itself.
    let (machine, machineCode) = try await self.invite(["node", "invite", "/node2"])
    let joined = try await self.btnode(
      ["setup", "--code", machineCode.lowercased(), "--dir", self.place("node2"), "--listen", "\(self.host):0"])
    #expect(joined.status == 0 && joined.output.hasPrefix("joined as /node2, at \(self.host):"), "\(joined)")
    #expect(joined.output.contains("btnode run --dir \(self.place("node2"))\n"), "\(joined)")
    let end = try await machine.end()
    #expect(end.status == 0 && end.lines == [machineCode, "/node2 has joined"], "\(end)")
    let second = try await self.run("node2")
    try await eventually {
      let status = try await self.btrpc(["cluster", "status"])
      return status.status == 0 && status.output.contains("/node2") && status.output.contains("follower")
    }

    let (person, personCode) = try await self.invite(["user", "invite", "/ann"])
    let ann = try await self.btrpc(["setup", "--code", personCode], home: "ann")
    #expect(
      ann.status == 0 && ann.output == "joined as /ann, with the profile \(self.place("ann"))/.config/blocktree\n",
      "\(ann)")
    #expect(try await person.end().lines == [personCode, "/ann has joined"])
    #expect(try await self.btrpc(["ls", "/"], home: "ann").status == 0)
    #expect(try await self.btrpc(["ls", "-ld", "/ann-private"]).output.hasPrefix("drwx------  1  /ann  /  "))
    for process in [second, first] { try await process.stop() }
  }

  @Test("setup prints the commands that do the same by hand, and they work")
  func byHand() async throws {
    let process = try await self.begin()
    let (machine, code) = try await self.invite(["node", "invite", "/disk", "--services", "sector"])
    let joined = try await self.btnode([
      "setup", "--code", code, "--dir", self.place("disk"), "--listen", "\(self.host):0",
    ])
    let commands = joined.lines.compactMap { line in line.firstMatch(of: /: +(bt(node|rpc) (request|node|join) .*)/)
    }
    try #require(commands.count == 3, "\(joined)")
    #expect(try await machine.end().status == 0)
    let script = commands.map { String($0.1) }.joined(separator: "\n").replacing("/disk", with: "/disk2")
    let folder = try Built.programs
    let end = try await Program.run(
      "/bin/sh", ["-ec", "cd \(self.scratch.path)\nPATH='\(folder)':$PATH\n\(script)"], environment: self.home("owner"))
    #expect(end.status == 0 && end.output == "joined as /disk2\n", "\(script)\n\(end)")
    try await process.stop()
  }

  @Test("invitations are reported as JSON: one line with the code, and one with the guest who has joined")
  func json() async throws {
    let process = try await self.begin()
    struct Opened: Decodable {
      var code: String
      var path: String
      var seconds: Int
    }
    let (program, line) = try await self.invite(["--json", "user", "invite", "/ann", "--minutes", "2"])
    let opened = try JSONDecoder().decode(Opened.self, from: Data(line.utf8))
    #expect(opened.path == "/ann" && opened.seconds == 120)
    struct Joined: Decodable {
      var path: String
      var profile: String
    }
    let joined = try await self.btrpc(
      ["--json", "--profile", self.place("ann"), "setup", "--code", opened.code]).json(Joined.self)
    #expect(joined.path == "/ann" && joined.profile == self.place("ann"))
    #expect(try await program.end().lines.last == #"{"joined":"/ann","kind":"user"}"#)
    try await process.stop()
  }

  @Test("setup fails after the invitation was withdrawn by Ctrl-C, and leaves nothing behind")
  func withdrawn() async throws {
    let process = try await self.begin()
    let (program, code) = try await self.invite(["user", "invite", "/ann"])
    program.signal(SIGINT)
    #expect(try await program.end().status == -SIGINT)
    // The process notices the withdrawal a moment later.
    try await eventually {
      let end = try await self.btrpc(["setup", "--code", code], home: "ann")
      return end.status == 1 && end.errors.contains("this code is not valid")
    }
    #expect(!FileManager.default.fileExists(atPath: self.place("ann/.config/blocktree")))
    #expect(try await self.btrpc(["stat", "/ann"]).status == 1)
    try await process.stop()
  }

  @Test("setup refuses a code of the other kind, and names the right command")
  func kinds() async throws {
    let process = try await self.begin()
    let (machine, machineCode) = try await self.invite(["node", "invite", "/node2"])
    let wrong = try await self.btrpc(["setup", "--code", machineCode], home: "ann")
    #expect(wrong.status == 1 && wrong.errors.contains("use it with 'btnode setup'"), "\(wrong)")
    let (person, personCode) = try await self.invite(["user", "invite", "/ann"])
    let other = try await self.btnode(["setup", "--code", personCode, "--dir", self.place("node2")])
    #expect(other.status == 1 && other.errors.contains("use it with 'btrpc setup'"), "\(other)")
    // Both codes are still valid.
    #expect(machine.isRunning && person.isRunning)
    #expect(try await self.btrpc(["setup", "--code", personCode], home: "ann").status == 0)
    try await process.stop()
  }

  @Test("setup joins nothing when the given port is taken, and the code still works with another port")
  func takenPort() async throws {
    let process = try await self.begin()
    let taken = try #require(
      try Profile(contentsOf: self.place("owner/.config/blocktree")).startingPoints.first?.address)
    let (machine, code) = try await self.invite(["node", "invite", "/node2"])
    let setup = ["setup", "--code", code, "--dir", self.place("node2"), "--listen"]
    let refused = try await self.btnode(setup + ["\(taken)"])
    #expect(refused.status == 1 && refused.errors.contains("cannot listen on \(taken)"), "\(refused)")
    #expect(!FileManager.default.fileExists(atPath: self.place("node2")))
    #expect(machine.isRunning)
    let joined = try await self.btnode(setup + ["\(self.host):0"])
    #expect(joined.status == 0, "\(joined)")
    #expect(try await machine.end().status == 0)
    try await process.stop()
  }

  @Test("setup and invitations refuse mistyped codes, taken names and missing directories at once")
  func refusals() async throws {
    let process = try await self.begin()
    let (person, code) = try await self.invite(["user", "invite", "/ann"])
    let last = code.firstIndex(of: "@") ?? code.endIndex
    let mistyped =
      code[..<code.index(before: last)] + (code[code.index(before: last)] == "7" ? "8" : "7") + code[last...]
    for (program, words) in [
      ("btrpc", ["setup", "--code", String(mistyped)]), ("btnode", ["setup", "--code", String(mistyped)]),
      ("btrpc", ["setup"]), ("btnode", ["setup"]), ("btnode", ["setup", "--new", "--code", code]),
      ("btnode", ["setup", "--code", code, "--name", "node5"]),
      ("btrpc", ["user", "invite", "/bob", "--minutes", "0"]),
    ] {
      let end = try await Program.run(program, words, environment: self.home("ann"))
      #expect(end.status == 64 && end.output.isEmpty, "\(words): \(end)")
    }
    for (path, text) in [("/node1", "the name is taken"), ("/people/ann", "'btrpc mkdir -p' creates it")] {
      let end = try await self.btrpc(["node", "invite", path])
      #expect(end.status == 1 && end.output.isEmpty && end.errors.contains(text), "\(end)")
    }
    // A profile exists already, and its owner would lose it.
    let occupied = try await self.btrpc(["setup", "--code", code])
    #expect(
      occupied.status == 1 && occupied.errors.contains("exists already: you have joined as /owner"), "\(occupied)")
    #expect(person.isRunning)
    try await process.stop()
  }
}
