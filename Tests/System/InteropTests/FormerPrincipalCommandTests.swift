// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Removes users and restores backups with the real programs, as owners and operators do.
@Suite("Removed users", .needsMake, .serialized, .timeLimit(.minutes(10)), .timed)
struct FormerPrincipalCommandTests {
  private let node: NodeUnderTest
  private var directory: String { self.node.scratch.path }
  private var store: String { "\(self.node.directory)/generation-1" }

  init() async throws { self.node = try await NodeUnderTest.initialized() }

  @Test("a removed user stays locked out after a restart and a restored backup, unless readmitted")
  func restored() async throws {
    var node = try await self.node.start()
    for name in ["ann", "zoe"] {
      try await self.succeed(["user", "add", "/\(name)", "--create-profile", self.profile(name)])
    }
    #expect(try await self.mayCall("zoe"))
    let backup = "\(self.directory)/backup"
    try await self.succeed(["cluster", "backup", backup])

    try await self.succeed(["user", "remove", "/zoe"])
    let again = try await self.call(["user", "add", "/zoe", "--create-profile", self.profile("new")])
    #expect(again.status == 1 && again.errors.contains("--replace"), "\(again)")
    #expect(!FileManager.default.fileExists(atPath: self.profile("new")))
    let meant = try await self.call(["user", "add", "/zoe", "--replace", "--create-profile", self.profile("new")])
    #expect(meant.status == 0 && meant.errors.contains("/zoe"), "\(meant)")
    #expect(try await self.mayCall("new"))
    try await self.succeed(["user", "remove", "/zoe"])
    try await node.stop()
    node = try await self.node.start()
    for name in ["zoe", "new"] { #expect(try await !self.mayCall(name), "\(name)") }
    #expect(try await self.mayCall("ann"))
    try await node.stop()

    // Lose the store, but not the other files of the process's directory.
    try FileManager.default.removeItem(atPath: self.store)
    var said = try await self.restore(["--backup", backup])
    #expect(said.contains("kept out") && said.contains("\n  /zoe  user, removed at "), "\(said)")
    #expect(!said.contains("/ann"), "\(said)")
    node = try await self.node.start()
    #expect(try await self.mayCall("ann"))
    #expect(try await !self.mayCall("zoe"))
    // The backup contained her credential file, which can still be removed.
    try await self.succeed(["user", "remove", "/zoe"])
    try await node.stop()

    // No list of removed users is left, so `restore` names all users of the backup, and the operator decides.
    try FileManager.default.removeItem(atPath: self.store)
    try FileManager.default.removeItem(atPath: "\(self.node.directory)/former-1")
    said = try await self.restore(["--backup", backup])
    #expect(said.contains("have access again") && said.contains("--except"), "\(said)")
    for name in ["ann", "owner", "zoe"] { #expect(said.contains("\n  /\(name)  user, issued at "), "\(said)") }
    try FileManager.default.removeItem(atPath: self.store)
    let unknown = try await Program.run(
      "btnode",
      ["restore", "--dir", self.node.directory, "--backup", backup, "--except", "/nobody"])
    #expect(unknown.status == 1 && unknown.errors.contains("/nobody"), "\(unknown)")
    #expect(!FileManager.default.fileExists(atPath: self.store))
    said = try await self.restore(["--backup", backup, "--except", "/zoe", "--except", "/ann"])
    #expect(said.contains("\n  /ann  user, removed at ") && said.contains("\n  /zoe  user, removed at "), "\(said)")
    // The first restore has learned nothing about removals, so this one names the remaining users again.
    #expect(said.contains("have access again") && said.contains("\n  /owner  user, issued at "), "\(said)")
    node = try await self.node.start()
    for name in ["ann", "zoe"] { #expect(try await !self.mayCall(name), "\(name)") }
    try await node.stop()

    try FileManager.default.removeItem(atPath: self.store)
    said = try await self.restore(["--backup", backup, "--readmit", "/ann"])
    #expect(said.contains("/zoe") && !said.contains("/ann"), "\(said)")
    node = try await self.node.start()
    #expect(try await self.mayCall("ann"))
    #expect(try await !self.mayCall("zoe"))
    try await node.stop()
  }

  @Test("a restore ends all links, and replaces the keys of the people and devices that it locks out")
  func restoredAccess() async throws {
    var node = try await self.node.start()
    try await Shell(directory: self.directory, profile: "\(self.node.directory)/profile").succeed(
      """
      for name in ann zoe; do btrpc user add /$name --create-profile $name; done
      for name in ann owner zoe; do btrpc user add /$name --device pc --create-profile $name@pc; done
      for name in ann ann@pc owner@pc zoe zoe@pc; do
        echo text | btrpc put - /of-$name
        btrpc grant /of-$name /$name --key
      done
      BLOCKTREE_LOGINS=$PWD/logins btrpc login add /ann
      link=$(btrpc --profile ann share link /of-ann --url https://localhost)
      btrpc cluster backup backup
      btrpc share unlink $link
      """)
    try await node.stop()

    // The owner's profile is lost too, so the owner gets new keys.
    let key = "\(self.directory)/root-key.pem"
    try FileManager.default.moveItem(atPath: "\(self.node.directory)/root-key.pem", toPath: key)
    try FileManager.default.removeItem(atPath: self.node.directory)
    let said = try await self.restore(
      ["--backup", "\(self.directory)/backup", "--root-key", key, "--except", "/zoe", "--except", "/ann@pc"])
    #expect(said.contains("links for outsiders have ended") && said.contains("members of shared folders"), "\(said)")
    node = try await self.node.start()
    try await Shell(directory: self.directory, profile: "\(self.node.directory)/profile").succeed(
      """
      [[ $(btrpc share links) != */of-ann* ]]
      btrpc --profile ann share link /of-ann --url https://localhost
      btrpc share links | grep /of-ann
      btrpc tasks --wait
      for name in ann@pc owner@pc zoe zoe@pc; do
        btrpc stat /of-$name >attributes
        (! grep -E '^readcap:|epoch 1$' attributes)
        test "$(btrpc cat /of-$name)" = text
      done
      btrpc stat /of-ann | grep '^readcap: */ann$'
      """)
    try await node.stop()
  }

  // MARK: Programs

  private var environment: [String: String] { ["BLOCKTREE_PROFILE": "\(self.node.directory)/profile"] }

  private func profile(_ name: String) -> String { "\(self.directory)/\(name)" }

  private func call(_ arguments: [String]) async throws -> Program.End {
    try await Program.run("btrpc", arguments, environment: self.environment)
  }

  private func succeed(_ arguments: [String]) async throws {
    try await Program.succeed("btrpc", arguments, environment: self.environment)
  }

  /// Whether a user can list the root directory. Fails if a refusal has another reason than the user's credential.
  private func mayCall(_ name: String) async throws -> Bool {
    let end = try await self.call(["--profile", self.profile(name), "ls", "/"])
    if end.status != 0 {
      let isRefused = ["refuses your credential", "CERTIFICATE_UNKNOWN"].contains { end.errors.contains($0) }
      #expect(isRefused, "\(end)")
    }
    return end.status == 0
  }

  private func restore(_ arguments: [String]) async throws -> String {
    try await Program.succeed("btnode", ["restore", "--dir", self.node.directory] + arguments).output
  }
}
