// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("Restores of an earlier backup in a folder")
struct LaterBackupTests {
  private let node: NodeUnderTest

  /// Moves the root key and the owner's profile, `me`, out of the node's directory.
  init() async throws {
    self.node = try await NodeUnderTest.initialized()
    try await self.run("mkdir stick; mv node/root-key.pem stick; mv node/profile me")
  }

  @discardableResult
  private func run(_ script: String) async throws -> String {
    try await Shell(directory: self.node.scratch.path, profile: self.node.scratch.path + "/me").succeed(script)
  }

  private func withRunningNode(_ script: String) async throws {
    let process = try await self.node.start()
    try await self.run(script)
    try await process.stop()
  }

  /// Restores the backup that the file `first` names, on a new machine.
  private func restore(_ options: String) async throws -> String {
    try await self.run(
      "rm -r node; btnode restore --dir node --backup $(< first) --root-key stick/root-key.pem \(options)")
  }

  @Test("users whom the newest readable backup has removed stay out, unless they are readmitted")
  func removals() async throws {
    try await self.withRunningNode(
      """
      for name in ann bob zoe; do btrpc user add /$name --create-profile $name; done
      btrpc backup create backups
      ls backups/*.backup > first
      btrpc user remove /bob
      btrpc user remove /zoe
      btrpc backup create backups
      head -c 40 $(< first) > backups/2999-01-02T00-00-00Z.backup
      """)
    let said = try await self.restore("--profile me --readmit /bob")
    #expect(said.contains("\n  /zoe  user, removed at ") && said.contains("--readmit"), "\(said)")
    #expect(said.contains("warning: the later backup 2999-01-02T00-00-00Z cannot be read"), "\(said)")
    try await self.withRunningNode(
      """
      for name in ann bob; do btrpc --profile $name ls /; done
      fails_with 'refuses your credential|CERTIFICATE_UNKNOWN' btrpc --profile zoe ls /
      rm backups/2999-*
      btrpc backup create backups
      """)
    // The newest backup now has the readmitted user.
    let again = try await self.restore("--profile me")
    #expect(again.contains("\n  /zoe  user, removed at ") && again.contains("\n  /bob  user, issued"), "\(again)")
  }

  @Test("a profile that the backup does not know is refused with a way out")
  func unknownProfile() async throws {
    try await self.withRunningNode("btrpc backup create backups; btrpc user add /ann --create-profile ann")
    try await self.run(
      "fails_with 'leave out --profile' btnode restore --dir new --from backups --root-key stick/root-key.pem --profile ann"
    )
  }

  @Test("each restore begins a later incarnation, and a replaced profile works again only if it is named")
  func incarnations() async throws {
    try await self.withRunningNode("btrpc backup create backups; ls backups/*.backup > first")
    #expect(try await self.restore("").contains("in incarnation 2"))
    try await self.withRunningNode("btrpc --profile node/profile backup create backups; cp -a me stick/profile")
    let unnamed = try await self.restore("")
    #expect(unnamed.contains("in incarnation 3") && unnamed.contains("is a new profile of /owner"), "\(unnamed)")
    let named = try await self.restore("--profile me")
    #expect(named.contains("in incarnation 3") && named.contains("profile of /owner was replaced after"), "\(named)")
    try await self.withRunningNode("btrpc mkdir /new")
    // Only the profile has seen the third incarnation.
    #expect(try await self.restore("--profile me").contains("in incarnation 4"))
  }
}
