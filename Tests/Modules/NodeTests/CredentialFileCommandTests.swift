// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("File commands that meet a credential", .timeLimit(.minutes(15)), .timed)
struct CredentialFileCommandTests {
  private func succeed(_ script: String) async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(script)
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("put, cp and mv say that the path is a user")
  func refusals() async throws {
    try await self.succeed(
      """
      btrpc user add /bob --create-profile profile
      mkdir -p photos t; echo 1 > small; seq 99999 > large; echo 1 > t/bob; btrpc put small /
      for arguments in 'put -r photos /bob' 'put small /bob' 'put large /bob' 'put t/bob /' 'cp /small /bob' \\
        'mv /small /bob' 'mv /bob /other'; do
        fails_with '/bob is a user.*not an ordinary file' btrpc $arguments
      done
      btrpc --profile profile ls /
      btrpc mkdir /staff; btrpc user add /staff/ann --create-profile ann
      fails_with 'contains a user' btrpc mv /staff /team
      """)
  }

  @Test("rm and the plain call keep a user, and name the command")
  func removal() async throws {
    try await self.succeed(
      """
      btrpc mkdir /staff; echo 1 | btrpc put - /staff/note
      btrpc user add /staff/a --create-profile a
      for arguments in /staff/a '-f /staff/a' '--permanent /staff/a' '-r /staff' '-r --permanent /staff'; do
        fails_with "/staff/a is a user.*'btrpc user remove'" btrpc rm $arguments
      done
      fails_with 'btrpc user remove' btrpc rpc FilesystemService/Remove '{"path": "/staff/a"}'
      test "$(btrpc ls /staff)" = a
      btrpc --profile a ls /
      btrpc rpc FilesystemService/Remove '{"path": "/staff/a", "kind": "REMOVE_KIND_CREDENTIAL"}'
      btrpc rm -r /staff
      """)
  }
}
