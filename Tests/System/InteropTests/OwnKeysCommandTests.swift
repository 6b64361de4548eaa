// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Replaces the keys of a domain's owner, with the real programs.
@Suite("New keys for the owner", .needsMake, .serialized, .timeLimit(.minutes(10)), .timed)
struct OwnKeysCommandTests {
  private let node: NodeUnderTest
  private var former: String { "\(self.node.directory)/profile" }

  init() async throws { self.node = try await NodeUnderTest.initialized() }

  private func place(_ name: String) -> String { "\(self.node.scratch.path)/\(name)" }

  private func call(_ profile: String, _ arguments: [String]) async throws -> Program.End {
    try await Program.run("btrpc", arguments, environment: ["BLOCKTREE_PROFILE": profile])
  }

  private func succeed(_ profile: String, _ arguments: [String]) async throws -> String {
    try await Program.succeed("btrpc", arguments, environment: ["BLOCKTREE_PROFILE": profile]).output
  }

  @Test("the owner's new profile has the authority, the domain's key and all settings, and the former is locked out")
  func replaced() async throws {
    let process = try await self.node.start()
    let (new, newest) = (self.place("new"), self.place("newest"))
    _ = try await self.succeed(self.former, ["user", "add", "/ann", "--create-profile", self.place("ann")])
    _ = try await self.succeed(self.former, ["mkdir", "/private"])
    _ = try await self.succeed(self.former, ["chmod", "0700", "/private"])
    _ = try await self.succeed(self.former, ["chown", "/ann", "/private"])
    _ = try await self.succeed(self.place("ann"), ["mkdir", "/private/deep"])
    _ = try await self.succeed(self.former, ["profile", "dns", "example.org"])

    // Do this twice: the second replacement begins with the result of the first one.
    for (from, to) in [(self.former, new), (new, newest)] {
      let end = try await self.call(from, ["user", "add", "/owner", "--replace", "--create-profile", to])
      #expect(end.status == 0 && end.errors.contains("\(from) is locked out"), "\(end)")
      #expect(try await self.call(from, ["ls", "/"]).status == 1)
      let shown = try await self.succeed(to, ["profile", "show"])
      #expect(shown.contains(/(?m)^authority: +yes/) && shown.contains("example.org"), "\(shown)")
    }
    _ = try await self.succeed(newest, ["user", "add", "/bob", "--create-profile", self.place("bob")])
    // The key of the domain opens a directory that is closed by its mode.
    #expect(try await self.succeed(newest, ["ls", "/private"]) == "deep\n")
    #expect(try await self.succeed(newest, ["stat", "/"]).contains(/(?m)^readcap: .*\/owner/))
    try await process.stop()
  }

  @Test("the owner's keys cannot be replaced in ways that would lose the authority")
  func refused() async throws {
    let process = try await self.node.start()
    let other = self.place("other")
    try Data(try await self.succeed(self.former, ["profile", "request", other]).utf8).write(
      to: URL(filePath: self.place("other.request")))
    let request = ["--request", self.place("other.request")]
    for words in [
      ["user", "add", "/owner", "--replace"] + request, ["user", "invite", "/owner", "--replace"],
      ["node", "add", "/owner", "--replace", "--services", "sector"] + request,
      ["node", "invite", "/owner", "--replace"],
    ] {
      let end = try await self.call(self.former, words)
      #expect(end.status == 1 && end.errors.contains("--create-profile"), "\(words): \(end)")
    }
    let taken = try await self.call(self.former, ["user", "add", "/owner", "--replace", "--create-profile", other])
    #expect(taken.status == 1, "\(taken)")
    _ = try await self.succeed(self.former, ["user", "add", "/ann", "--create-profile", self.place("ann")])

    // With a new credential for the present keys, the profile keeps its authority.
    let own = try await self.succeed(self.former, ["profile", "request", self.former])
    try Data(own.utf8).write(to: URL(filePath: self.place("own.request")))
    let join = self.place("own.join")
    _ = try await self.succeed(
      self.former, ["user", "add", "/owner", "--replace", "--request", self.place("own.request"), "--output", join])
    _ = try await self.succeed(self.former, ["profile", "join", self.former, "--credential", join])
    _ = try await self.succeed(self.former, ["user", "add", "/bob", "--create-profile", self.place("bob")])
    try await process.stop()
  }
}
